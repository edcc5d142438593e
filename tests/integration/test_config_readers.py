"""Every reader of a configuration file gets the same settings, or names the same cause."""

from __future__ import annotations

import base64
import re
import runpy
import subprocess
import sys
from types import SimpleNamespace

import pytest
from eip_agent.config import SettingsError, build_settings, load_settings
from eip_arbiter_cli.client.errors import CommandError
from eip_arbiter_cli.provision import installer
from eip_arbiter_cli.terminal.config_file import read_config

from tests import ROOT
from tests.deploy.releases import COMMITS, export_previous_release
from tests.support.config_files import CLEAN, MALFORMED, ORDINARY, install_agent

CLI_FILE = "[eip-arbiter]\ncluster = web\nstack = a#b\nregion = eu-west-1\n"
ASSIGNMENTS = [line.replace(" = ", "=") for line in CLEAN.splitlines()[1:]]
PASSWORD = "proxy = http://me:s3@cret@proxy.example:3128\n"


class RefusalError(Exception):
    """A program has exited with a message."""


@pytest.fixture(scope="module")
def install():
    return SimpleNamespace(**runpy.run_path(str(ROOT / "node_agent/packaging/install.py")))


def read_with_agent(content, folder):
    (folder / "file").write_bytes(content)
    return load_settings(str(folder / "file"), {})


def read_with_role(content, _folder):
    command = sys.executable, "-B", ROOT / "roles/eip_agent/files/read_cluster_id.py"
    result = subprocess.run(
        command, input=base64.b64encode(content), capture_output=True, check=False
    )
    if result.returncode:
        raise RefusalError(result.stderr.decode())
    return result.stdout.decode()


def remove_agent(content, folder, project=ROOT):
    """Run the script of `remove-node` for the cluster web, and return its output."""
    install_agent(folder, content, project)
    (folder / "uninstall").write_text("#!/bin/sh\necho removed")
    (folder / "uninstall").chmod(0o755)
    script = re.sub("/(etc|usr/lib)/eip-agent", str(folder), installer._UNINSTALL_SCRIPT)  # noqa: SLF001
    result = subprocess.run(
        ["sh", "-c", f"cluster=web; {script}"], capture_output=True, text=True, check=False
    )
    if result.returncode:
        raise RefusalError(result.stdout + result.stderr)
    return result.stdout.strip()


@pytest.mark.parametrize("name", ORDINARY)
def test_agent_reads_an_ordinary_file(name, tmp_path):
    settings = read_with_agent(ORDINARY[name](CLEAN), tmp_path)
    assert settings == read_with_agent(CLEAN.encode(), tmp_path)
    assert (settings.cluster_id, settings.state_dir, settings.fallback) == ("web", "/a#b", "on")


@pytest.mark.parametrize("name", ORDINARY)
def test_installer_reads_and_edits_an_ordinary_file(name, install):
    content = ORDINARY[name](CLEAN)
    assert install.apply_settings(content, ASSIGNMENTS, reset=True) == content
    changes = ["cluster_id=web", "bus=new", "table=table", "resources=a b"]
    edited = install.apply_settings(content, changes, reset=True)
    expected = "\n".join(["[agent]", *changes]).encode()
    assert build_settings("", edited, {}) == build_settings("", expected, {})
    comments = rb"(?<!a)[#;] [^\r\n]*"
    assert re.findall(comments, edited) == re.findall(comments, content)


@pytest.mark.slow
@pytest.mark.parametrize("name", ORDINARY)
def test_role_and_remove_node_read_an_ordinary_file(name, tmp_path):
    content = ORDINARY[name](CLEAN)
    assert (read_with_role(content, tmp_path), remove_agent(content, tmp_path)) == (
        "web",
        "removed",
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(ORDINARY.keys() - {"CR", "values on the next line"}))
def test_runbook_deletes_the_line_with_the_table(name):
    (script,) = re.findall(r"sed -i '(.*)' /etc/eip-agent/", (ROOT / "docs/runbook.md").read_text())
    edited = subprocess.check_output(["sed", script], input=ORDINARY[name](CLEAN))
    with pytest.raises(SettingsError, match=r"^file: table: required [^;]*$"):
        build_settings("file", edited, {})


@pytest.mark.parametrize("name", ORDINARY)
def test_cli_reads_an_ordinary_file(name, tmp_path, monkeypatch):
    monkeypatch.setenv("EIP_ARBITER_CONFIG", str(tmp_path / "file"))
    (tmp_path / "file").write_bytes(ORDINARY[name](CLI_FILE))
    assert read_config() == {"cluster": "web", "stack": "a#b", "region": "eu-west-1"}


@pytest.mark.parametrize("name", MALFORMED)
def test_cli_names_the_fault_of_a_malformed_file(name, tmp_path, monkeypatch):
    change, cause = MALFORMED[name]
    monkeypatch.setenv("EIP_ARBITER_CONFIG", str(tmp_path / "file"))
    (tmp_path / "file").write_bytes(change(CLI_FILE))
    with pytest.raises(CommandError, match=re.escape(cause)):
        read_config()


@pytest.mark.slow
@pytest.mark.parametrize("name", MALFORMED)
def test_readers_name_the_fault_of_a_malformed_file_without_a_password(
    name, tmp_path, install, monkeypatch
):
    change, cause = MALFORMED[name]
    messages = []
    for read in (read_with_agent, read_with_role, remove_agent):
        with pytest.raises((SettingsError, RefusalError)) as caught:
            read(change(CLEAN + PASSWORD), tmp_path)
        messages.append(str(caught.value))
    monkeypatch.setitem(install.find_syntax_error.__globals__, "CONFIG_PATH", tmp_path / "file")
    messages.append(install.find_syntax_error())
    assert [(cause in each, "cret" in each) for each in messages] == [(True, False)] * 4, messages


@pytest.mark.parametrize(
    ("text", "name", "value"),
    [
        ("resources = a\n  b,\n\n  # c\n\tc\n", "resources", ("a", "b", "c")),
        ("proxy =\n  http://proxy:1\n", "proxy", "http://proxy:1"),
        ("run_dir = /a;b#c%d=e\n", "run_dir", "/a;b#c%d=e"),
        ("[DEFAULT]\nnode_name = N1\n", "node_name", "N1"),
        ("function_url = None\n", "function_url", ""),
    ],
)
def test_unusual_value_keeps_its_meaning(text, name, value):
    assert getattr(build_settings("", (CLEAN + text).encode(), {}), name) == value


@pytest.mark.parametrize(
    "text",
    [
        CLEAN + PASSWORD,
        CLEAN + "proxy = me:s3 'cret@proxy:1",
        PASSWORD,
        CLEAN + "s3cret@p",
        CLEAN + "proxy = http://me:s3cret #1@proxy:1",
        CLEAN + "proxy = http://proxy:1:me:s3cret",
    ],
)
def test_agent_does_not_repeat_a_password(text, tmp_path):
    with pytest.raises(SettingsError) as caught:
        read_with_agent(text.encode(), tmp_path)
    assert not re.search("s3|cret", str(caught.value).replace(str(tmp_path), ""))


@pytest.mark.parametrize("assignment", [PASSWORD.strip(), PASSWORD.strip().replace(" ", "")])
def test_installer_does_not_repeat_a_password(assignment, install):
    with pytest.raises(SystemExit, match=r"proxy\.example|proxy: the value") as caught:
        install.apply_settings(CLEAN.encode(), [assignment], reset=False)
    assert "cret" not in str(caught.value)


def test_setting_on_the_line_of_the_section_is_not_dropped(tmp_path):
    with pytest.raises(SettingsError, match=r"the line \[agent\] is missing before line"):
        read_with_agent(CLEAN.replace("[agent]", "[agent] fallback = on").encode(), tmp_path)


def test_installer_refuses_a_value_that_would_become_a_comment(install):
    with pytest.raises(SystemExit, match="cannot write state_dir"):
        install.apply_settings(CLEAN.encode(), ["state_dir=/a #b"], reset=False)


@pytest.mark.nightly
@pytest.mark.parametrize("version", COMMITS)
def test_remove_node_works_with_the_previous_agent(tmp_path, version):
    old = export_previous_release(tmp_path / "old", version)
    for name in ("clean", "CRLF", "tabs", "upper-case names", "colons"):
        assert remove_agent(ORDINARY[name](CLEAN), tmp_path, old) == "removed"
    other = CLEAN.replace("web", "db").encode()
    assert remove_agent(other, tmp_path, old) == "The agent belongs to db, and was kept."
    with pytest.raises(RefusalError, match=r"first: .*proxy: the value is not"):
        remove_agent((CLEAN + PASSWORD).encode(), tmp_path, old)
