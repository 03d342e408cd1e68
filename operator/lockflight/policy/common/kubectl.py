"""Builds the commands that messages print for people to approve something, or to add another entry to a status.

Decisions are entries in an object's status, so each has a ``kubectl patch`` form beside the ``lockflight`` one.
"""

import json
import shlex
from collections.abc import Mapping

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import Living, Rule
from lockflight.api.next_steps import StepObject
from lockflight.policy.common.steps import name_of


def append_command(obj: Living | StepObject, entries: str, value: Mapping[str, object]) -> str:
    """Return the kubectl command that appends ``value`` to the list ``entries`` in the status of ``obj``."""
    patch = json.dumps([{"op": "add", "path": f"/status/{entries}/-", "value": value}], separators=(",", ":"))
    target = name_of(obj)
    name, namespace, short = target.name, target.namespace, BY_NAME[obj.kind].short
    return f"kubectl patch {short} {name} -n {namespace} --subresource=status --type=json -p {shlex.quote(patch)}"


# The commands that approve a change or a rule. Each names a generation and a plan, and approves no other.


def approve_command(obj: ChangeRequest | Rule, options: str, digest: str | None = None) -> str:
    """The command that shows the object, and asks. ``digest`` is its plan, if its status does not have that yet."""
    return shlex.join(("lockflight", "-n", obj.metadata.namespace)) + f" {approve_arguments(obj, options, digest)}"


def approve_arguments(obj: ChangeRequest | Rule, options: str, digest: str | None = None) -> str:
    """Return ``approve_command`` without "lockflight -n …", for callers that add their own namespace and cluster."""
    plan = digest or obj.status.plan_digest
    return approve_edit_arguments(obj, options) + (f" --plan {plan}" if plan else "")


def approve_edit_arguments(obj: ChangeRequest | Rule, options: str = "") -> str:
    """Return those arguments without a plan, for an object that has just been written and has none yet."""
    meta, short = obj.metadata, BY_NAME[obj.kind].short
    what = f"approve {meta.name}" if isinstance(obj, ChangeRequest) else f"rule approve {short}/{meta.name}"
    return " ".join(filter(None, (what, options, f"--generation {meta.generation}")))


def edit_command(rule: Rule) -> str:
    """The command that edits a rule."""
    return f"kubectl -n {rule.metadata.namespace} edit {BY_NAME[rule.kind].short} {rule.metadata.name}"


def reject_command(rule: Rule) -> str:
    """The command that rejects the waiting edit of a rule."""
    meta = rule.metadata
    return f"lockflight -n {meta.namespace} rule reject {BY_NAME[rule.kind].short}/{meta.name} --comment WHY"


def confirm_command(change: ChangeRequest, role: str) -> str:
    """The command that confirms the conditions that were set in this role, which is an approval, too."""
    meta, plan = change.metadata, change.status.plan_digest
    command = f"lockflight -n {meta.namespace} confirm {meta.name} --role {role} --generation {meta.generation}"
    return command + (f" --plan {plan}" if plan else "")


def how_to_approve(obj: ChangeRequest | Rule, role: str, digest: str | None, **more: object) -> str:
    """The kubectl command that approves the plan ``digest``. ``more`` are further fields of the entry."""
    version = {"generation": obj.metadata.generation, "planDigest": digest}
    return append_command(obj, "approvals", {"role": role, "decision": "Approved", **more, **version})
