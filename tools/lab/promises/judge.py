"""A promise held against what came: the only judgement of promise rounds."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Promise:
    """What was said before the fault.

    `serves`: whether the holder ran the resource at all. `not_ready`: the metric; `to`, `why_not`
    and `plan`: of the verb `plan`; `well`, `doctor`: of the verb `doctor`. `asked`: the standby
    that was asked for its own doctor's word, if one was; `failover`: the worst level of that one's
    checks on a failover; `failures`: its checks that failed.
    """

    holder: str
    serves: bool
    not_ready: int
    to: str | None
    why_not: tuple[str, ...]
    plan: str
    well: bool
    doctor: str
    asked: str = ""
    failover: str = ""
    failures: tuple[str, ...] = ()


@dataclass(frozen=True)
class Came:
    """Which node served after the fault, None if none did, and after how many seconds."""

    node: str | None
    seconds: float


def judge(promise: Promise, came: Came, fault: str, *, twisted: bool = True) -> tuple[str, ...]:
    """What was promised and did not come true, each in a sentence; its first word is its kind.

    `twisted`: whether anything at all was done to the cluster.
    """
    if not promise.serves:
        well = "green: nobody served before the fault, and the doctor said that all is well"
        return (well,) if promise.well else ()
    found = _false_greens(promise) if came.node is None else []
    # A planned stop may work where a failure does not.
    if came.node is not None and fault != "stop":
        found += _false_reds(promise, came.node)
        if not promise.not_ready and promise.to != came.node:
            found.append(f"green: the plan was {promise.plan!r}, and {came.node} served")
    if not twisted and promise.failures:
        found.append(
            f"red: all is well, and on a standby the agent's doctor fails: {promise.failures}"
        )
    return tuple(found)


def _false_greens(promise: Promise) -> list[str]:
    said = {
        "the reconciler saw nothing wrong": promise.not_ready == 0,
        f"the doctor said {promise.doctor!r}": promise.well,
        f"the plan was {promise.plan!r}": not promise.why_not,
        "the agent's doctor on a standby was sure of it": promise.failover == "ok",
    }
    return [f"green: {what}, and nobody served" for what, green in said.items() if green]


def _false_reds(promise: Promise, node: str) -> list[str]:
    why = "; ".join(promise.why_not) or promise.doctor
    said = {
        f"the reconciler was not ready ({why})": promise.not_ready > 0,
        f"the plan was {promise.plan!r}": promise.to is None,
        "its own doctor denied it": promise.failover == "failure" and promise.asked == node,
    }
    return [f"red: {what}, but {node} served" for what, red in said.items() if red]
