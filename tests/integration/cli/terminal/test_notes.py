"""An operator's note never blocks a failover, and stays text wherever it is shown."""

from __future__ import annotations

import io
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter_cli.__main__ import main

from tests.deploy.releases import export_previous_release
from tests.support.cli.healthy_cluster import web
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tools.lab.demo.widget import sanitize_widget

pytestmark = pytest.mark.slow

__all__ = ["web"]

TYPED = 'Störung 障害 p99>2s <b>&amp;</b> [red] "C:\\x" https://tickets.example/1 👩\u200d💻'
NOTES = {
    "as typed": (TYPED, TYPED),
    "quotes": ("ok”). Run “x", 'ok"). Run "x'),
    "empty": ("", ""),
    "long": ("ä" * 5_000, "ä" * 497 + "..."),
    "lines": ("one\r\ntwo\n", "one two"),
    "control": ("a\x1b[2Jb\x9bc\u202ed\udcffe", "a [2Jb c d e"),
}
READ_WITH_OLD_CODE = """
import json, sys
sys.path[:0] = [f"{sys.argv[1]}/layers/{name}/python" for name in ("contract", "core")]
from eip_contract import history, records, state_item
assert state_item.__file__.startswith(sys.argv[1])
item, entries = json.load(sys.stdin)
plain = lambda item: state_item.from_attribute({"M": item})
for_agent = state_item.parse_state_item("web", item)
for_stack = state_item.decode_state("web", plain(item))
entries = [records.from_map(history.HistoryEntry, plain(each)) for each in entries]
print(json.dumps([
    for_agent.addresses["eip"].decision.request.id,
    for_stack.outbox[-1].message,
    entries[-1].message,
]))
"""


def read_note(cluster: Cluster) -> str:
    message = cluster.call_api("history", limit=1)["entries"][0]["message"]
    return str(message.partition("“")[2].removesuffix("”)"))


@pytest.mark.parametrize("name", NOTES)
def test_note_does_not_block_a_failover(run: Run, web: Cluster, name: str) -> None:
    typed, stored = NOTES[name]
    result = run("failover", web.id, "--to=n2", "--force", "-y", "--no-wait", "-m", typed)
    assert (result.status, read_note(web)) == (0, stored), result.err
    assert stored in run("history", web.id).out
    page = web.aws.invoke("ReadOnlyApi", {"cluster": web.id, "widgetContext": {}}).result
    assert stored in sanitize_widget(page).root.get_text()


@pytest.mark.parametrize(("value", "stored"), [(None, ""), (4711, "4711"), NOTES["control"]])
def test_note_does_not_block_a_direct_invocation(web: Cluster, value: Any, stored: str) -> None:
    request = {"action": "failover", "cluster": web.id, "target": "n2", "wait_seconds": 0}
    invocation = web.aws.invoke("Api", {**request, "by": value, "reason": value})
    assert (invocation.result["outcome"], read_note(web)) == ("accepted", stored)
    assert all(entry.text.isprintable() for entry in invocation.logs)


def test_history_is_printed_in_an_encoding_that_lacks_a_character(
    web: Cluster, shell: pytest.MonkeyPatch
) -> None:
    web.call_api("silence", minutes=1, reason="Störung")
    pipe = io.BytesIO()
    shell.setattr("sys.stdout", io.TextIOWrapper(pipe, encoding="ascii"))
    shell.setattr("sys.argv", ["eip-arbiter", "history", web.id])
    with pytest.raises(SystemExit, match="0"):
        main()
    assert rb"St\xf6rung" in pipe.getvalue()


@pytest.mark.nightly
def test_previous_release_reads_a_pending_request_and_its_note(
    web: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    note, items = TYPED + "ä" * 400, []
    append_history = DynamoDbStore.append_history

    def save_item_with_outbox(store: DynamoDbStore, entry: Any) -> None:
        items.append(web.item())
        append_history(store, entry)

    monkeypatch.setattr(DynamoDbStore, "append_history", save_item_with_outbox)
    web.local.request_failover(web, request_id="ops-1", force=True, by="Jürgen", reason=note)
    previous = export_previous_release(tmp_path / "previous")
    result = subprocess.run(
        [sys.executable, "-I", "-S", "-c", READ_WITH_OLD_CODE, str(previous)],
        input=json.dumps([items[-1], web.history()]),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        timeout=60,
    )
    request_id, *messages = json.loads(result.stdout)
    assert request_id == "ops-1"
    assert [each.endswith(f"(by Jürgen: “{note}”)") for each in messages] == [True, True]
