"""Updates the emulator's stack, and follows the changelog's steps for earlier releases."""

import subprocess

from tests import ROOT
from tests.deploy.releases import clone_working_tree
from tests.docs.pages import read_blocks
from tests.support.aws_cli import run_as_operator
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.translate import translate


def update_stack(aws, parameters=None, source=ROOT, on_step=None, *, validates_policies=True):
    """Update the stack to a checkout. After a `TemplateError`, the update has been rolled back."""
    stack = Stack(translate(source / "template.yaml", parameters), aws.context, former=aws.stack)
    stack.on_step, stack.validates_policies = on_step or stack.on_step, validates_policies
    stack.deploy()
    aws.stack = stack
    return stack


def find_changelog_block(text):
    (block,) = (each.text for each in read_blocks("../CHANGELOG.md") if text in each.text)
    return block


def delete_function_policy(aws, home):
    """Follow the changelog's step for an update that fails because the function has a policy."""
    script = find_changelog_block("delete-resource-policy")
    assert script.endswith("\nsam deploy\n")
    run_as_operator(aws, script.removesuffix("sam deploy\n"), home)


def prepare_rollback(folder):
    """Return a clone in which the changelog's command has restored the previous release's code."""
    clone = clone_working_tree(folder)
    restore, *others = find_changelog_block("git restore").splitlines()
    assert others == ["sam build && sam deploy", "git restore layers"]
    subprocess.run(["bash", "-ec", restore], cwd=clone, check=True, timeout=60)
    return clone
