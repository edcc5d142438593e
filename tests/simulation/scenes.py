"""Scenes for the planted bugs that random faults hardly ever show.

A scene knows nothing of its bug. It fails by the judges of every run, which `Stage.unserved` and
`says` ask, or by what a user would see. The seed decides all that the scene does not.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.simulation import truth
from tests.simulation.acts_cluster import begin_trouble
from tests.simulation.faults import Fault
from tests.simulation.region_ports import current_invocation
from tests.simulation.stage import Stage, says, scene
from tests.simulation.world import run

Play = Callable[[int], None]
SCENES: dict[str, Play] = {}
"""By the name of a bug."""

DOWN = "the service is down for too long"


def shows(*bugs: str) -> Callable[[Play], Play]:
    """Has a scene played for these bugs, instead of random faults."""

    def add(play: Play) -> Play:
        SCENES.update(dict.fromkeys(bugs, play))
        return play

    return add


# Commits and moves.


@shows("disassociated_first")
def planned_move(seed: int) -> None:
    stage = Stage(seed)
    stage.standby()
    stage.unserved(10)
    assert all(landing.after for landing in stage.ec2.journal), "the address was with nobody"


@shows("a_group_parts")
def pause_between_two_grants(seed: int) -> None:
    stage = Stage(seed, group=True)
    stage.cluster.pacemaker.stop(stage.active.peer)
    stage.until_granted()
    stage.world.operator_pause(stage.cluster)
    assert stage.unserved(30) <= 15, DOWN


@shows("commit_without_reports")
def holder_answers_at_the_last_moment(seed: int) -> None:
    """DynamoDB is slow, so that the answer may come between a decision and its commit."""
    stage = Stage(seed)
    stage.world.weather.begin("dynamodb_slow", 1.0)
    stage.cut()
    stage.mute()
    stage.unserved(4)
    stage.mute(-1)
    stage.unserved(10)


@shows("order_overtakes_a_call")
def order_back_during_a_slow_call(seed: int) -> None:
    """The old holder still runs the service, so its claim is there at once."""
    stage = Stage(seed)
    stage.world.region.move_seconds = (5.5, 5.5)
    stage.cut()
    stage.mute()
    stage.until_granted()
    stage.mute(-1)
    stage.unserved(2)
    stage.world.region.move_seconds = (0.5, 0.5)
    stage.world.operator_failover(stage.cluster, stage.active, force=True)
    stage.unserved(10)


def _there_and_back(stage: Stage, *, throttled_calls: int) -> None:
    (other,) = stage.others
    stage.standby()
    stage.until(lambda: stage.serves(other))
    stage.ec2.refusing = throttled_calls
    stage.standby(-1)
    stage.cluster.pacemaker.stop(other.peer)
    stage.unserved(30)


@shows("resumed_by_a_look")
def move_back_while_ec2_describes_the_old_place(seed: int) -> None:
    _there_and_back(Stage(seed, metadata_lag_seconds=14.0), throttled_calls=1)


@shows("settle_without_term", "settle_overwrites")
def function_wakes_up_during_the_next_move(seed: int) -> None:
    stage = Stage(seed)

    def stall(_landing: object) -> None:
        stage.ec2.told = lambda _landing: None
        if caller := current_invocation():
            caller.fate, caller.fate_at = "invocation_stall_after", caller.calls

    stage.ec2.told = stall
    stage.world.region.calm_from = stage.world.loop.now + 20  # no stall lasts longer
    _there_and_back(stage, throttled_calls=8)


# What a holder says, and when.


@shows("split_brain_is_told_each_time")
def split_brain(seed: int) -> None:
    stage = Stage(seed)
    stage.cut()
    stage.unserved(20)
    history = stage.world.region.store.history.values()
    assert sum(line.rule in ("R072", "R999") for line in history) <= 1, "the history repeats itself"


@shows("any_report_is_an_answer")
def holder_no_longer_names_the_resource(seed: int) -> None:
    stage = Stage(seed)
    stage.active.watched = ("nothing",)
    stage.active.restart_agent(cleanly=True)
    stage.unserved(3)
    stage.standby()
    assert stage.unserved(30) <= 15, DOWN


@shows("late_word_is_an_answer")
def reports_of_a_dead_holder_trickle_in(seed: int) -> None:
    stage = Stage(seed)
    words = stage.world.region.hold(stage.active.instance_id)
    stage.unserved(130)
    stage.active.cut_power()
    down = 0.0
    for word in words[:10]:
        stage.world.region.invoke(word)
        down += stage.unserved(2)
    assert down <= 10, DOWN


@shows("forgotten_node_leaves_no_trace")
def outdated_report_arrives_after_its_node_was_removed(seed: int) -> None:
    stage = Stage(seed)
    (node,), region = stage.others, stage.world.region
    outdated = stage.world.watch.heard[node.instance_id].report
    stage.unserved(15)
    node.cut_power()
    stage.world.operator_removes(stage.cluster, node)
    stage.unserved(2)
    region.deliver_twin(outdated)
    stage.unserved(2)
    snapshot = region.store.read(node.cluster_id)
    known = snapshot.nodes.get(node.instance_id) if snapshot else None
    assert not (known and known.report), "the arbiter accepted an outdated report"


@shows("new_holder_has_a_way")
def cut_while_a_move_keeps_the_holder_from_aws(seed: int) -> None:
    died = Fault("holder_dies", 40.0, 70.0, 0, 0, 0.9)
    cut = Fault("partition", 44.0, 30.0, 0, 2, 0.2)
    violations = run(scene(seed, 112.0, died, cut, public_ways=True)).violations
    assert not violations, violations[0]


# Nodes that cannot read their Pacemaker. Its last view stands for 30 s.


@shows("no_reading_is_a_release")
def blind_holder_is_cut_off(seed: int) -> None:
    stage = Stage(seed)
    begin_trouble(stage.active, "crm_mon", "fails")
    stage.unserved(40)
    stage.cut()
    stage.unserved(10)


@shows("no_claim_without_a_reading")
def blind_standby_takes_over(seed: int) -> None:
    stage = Stage(seed)
    begin_trouble(stage.others[0], "crm_mon", "fails")
    stage.unserved(40)
    stage.active.cut_power()
    assert stage.unserved(20) <= 10, DOWN


@shows("offline_goes_on_to_stand")
def standby_comes_back_blind(seed: int) -> None:
    stage = Stage(seed)
    (other,), pacemaker = stage.others, stage.cluster.pacemaker
    pacemaker.stop(other.peer)
    stage.unserved(2)
    begin_trouble(other, "crm_mon", "not_connected")
    pacemaker.start(other.peer)
    stage.unserved(4)
    stage.standby()
    assert stage.unserved(20) <= 10, DOWN


@shows("old_view_releases")
def service_without_our_agent_restarts_unseen(seed: int) -> None:
    stage = Stage(seed, addresses=2, plain=True)
    stage.cluster.pacemaker.disable("web")
    stage.unserved(3)
    begin_trouble(stage.active, "crm_mon", "fails")
    stage.cluster.pacemaker.enable("web")
    stage.unserved(10)
    stage.cut()
    stage.unserved(10)


@shows("old_failure_outlives_a_start")
def refused_node_takes_over_blind(seed: int) -> None:
    """The last that it saw is its failed start. Then the old holder wants the address back."""
    stage = Stage(seed)
    (other,), unmanaged = stage.others, stage.cluster.pacemaker.configuration.unmanaged
    stage.cut()
    stage.until(lambda: other.peer.resources["eip"].busy)
    unmanaged["eip"] += 1  # or the failed copy is stopped before the agent looks
    stage.unserved(5)
    begin_trouble(other, "crm_mon", "fails")
    unmanaged.clear()
    stage.standby()
    stage.unserved(2)
    stage.cluster.pacemaker.clean_up(other.peer, "eip", other.name)
    stage.unserved(5)
    stage.standby(-1)
    stage.unserved(10)


# Nodes that cannot read the state.


@shows("order_followed_unread")
def table_fails_after_an_order_was_read(seed: int) -> None:
    """The target is held up for some seconds, and EventBridge still takes its reports."""
    stage = Stage(seed, second_way=False)
    (target,) = stage.others
    readable = begin_trouble(target, "crm_mon", "fails")
    stage.world.operator_failover(stage.cluster, target, force=False)
    stage.unserved(6)
    stage.world.weather.begin("dynamodb_error", 1.0)
    stage.unserved(6)
    readable()
    assert stage.unserved(15) == 0, "a healthy service was stopped"


@shows("late_metadata_is_believed_at_once", "any_grant_serves_without_its_address")
def address_leaves_while_a_mute_holder_restarts(seed: int) -> None:
    """Its metadata service goes on to show the address for some seconds."""
    stage = Stage(seed)
    stage.mute()
    stage.cluster.pacemaker.disable("eip")
    stage.unserved(3)
    stage.cluster.pacemaker.enable("eip")
    stage.unserved(1)
    stage.cut()
    stage.unserved(15)
    assert not all(truth.runs(n, "eip") for n in stage.cluster.nodes), "the service runs twice"


@shows("terms_of_before_an_outage_count")
def person_moves_the_address_in_an_outage(seed: int) -> None:
    """n3, cut off meanwhile, knows of the first term only; the state knows of n2's second one."""
    by_hand = scene(
        *(seed, 112.0),
        Fault("cut_aws", 35.0, 50.0, 0, 2, 0.5),
        Fault("holder_dies", 42.0, 60.0, 0, 0, 0.9),
        Fault("dynamodb_outage", 50.0, 38.0, 0, 0, 0.99),
        Fault("holder_dies", 51.5, 60.0, 0, 0, 0.9),
        Fault("drift", 62.0, 0.0, 0, 2, 0.9),
    )
    assert says(by_hand, "c1/n3: start eip -> 0"), DOWN
    assert not says(by_hand, "c1/n3: stop eip -> 0"), "a healthy service was stopped"
