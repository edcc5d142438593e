"""What cannot be asked, or is not shown, is no answer, and says why."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.scheduler import build_unknown_placements
from eip_agent.system import CommandError
from support.agent.cibs import cib
from support.agent.offline_cluster import EIP, Files


def test_a_command_that_fails_is_no_answer_and_says_so_in_its_own_words(files: Files) -> None:
    files.commands.install("cibadmin", "echo 'Call failed (-13): Permission denied' >&2; exit 4")
    settings = files.settings("n2", ("eip", "web"))
    why = r"^cibadmin: exit status 4: Call failed \(-13\): Permission denied$"
    with pytest.raises(CommandError, match=why):
        Cib.copy_live(settings, str(files.scratch))


def test_a_missing_command_is_no_answer(files: Files) -> None:
    files.commands.hide("cibadmin")
    settings = files.settings("n2", ("eip",))
    with pytest.raises(CommandError, match=r"^cibadmin: cannot be run: No such file or directory$"):
        Cib.copy_live(settings, str(files.scratch))


def test_a_cib_that_is_not_shown_as_a_whole_is_not_simulated(files: Files) -> None:
    """ACLs that let somebody read all that is asked for, but not the element around it."""
    whole = cib(EIP)
    attributes = whole[len("<cib") : whole.index(">")]
    with pytest.raises(CommandError, match=r"^cibadmin shows no cib as a whole: ACLs hide a part"):
        files.ask(whole, hidden=attributes)


def test_a_cib_of_which_acls_hide_a_part_is_not_simulated(files: Files) -> None:
    with pytest.raises(CommandError, match=r"^cibadmin shows no constraints: ACLs hide them$"):
        files.ask(cib(EIP), hidden="<constraints></constraints>")


def test_a_reason_fits_a_report() -> None:
    why = build_unknown_placements(["eip"], OSError("\x1b" + "x" * 500))["eip"].reason
    assert why.startswith("?xxx")
    assert len(why) == 120
