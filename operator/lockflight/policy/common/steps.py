"""Creates next steps, which tell people who has to do what for a release to go on, and their kubectl commands.

Words in capitals, such as RISK, are placeholders that the reader replaces.
"""

import json
import shlex
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from lockflight.api.common import API_VERSION
from lockflight.api.next_steps import NextStep, StepAction, StepObject
from lockflight.policy.common.commands import step_option

if TYPE_CHECKING:
    from lockflight.api.models import Living

# Parts of a change's spec that its requester fills in.
ASSESSMENT: Final[Mapping[str, object]] = {"risk": {"assessment": "RISK"}}
SECURITY_IMPACT: Final[Mapping[str, object]] = {"impact": {"security": "IMPACT"}}
SCHEDULE: Final[Mapping[str, object]] = {"schedule": {"start": "START", "end": "END"}}
AS_NORMAL_CHANGE: Final[Mapping[str, object]] = {"type": "Normal", "standardChangeRef": None, **ASSESSMENT}


def name_of(obj: Living | StepObject) -> StepObject:
    """Kind, namespace, and name of an object."""
    if isinstance(obj, StepObject):
        return obj
    return _ANY_STEP.object.with_fields(kind=obj.kind, namespace=obj.metadata.namespace, name=obj.metadata.name)


_ANY_STEP: Final = NextStep.model_construct(
    action=StepAction.WAIT, what="", object=StepObject.model_construct(kind="", namespace="", name="")
)
"""Copying it is several times as fast as looking up the default of each field."""


def step(action: StepAction, who: str | None, what: str, on: Living | StepObject, **more: Any) -> NextStep:
    """A step whose texts and lists may be longer than a status has room for. ``more`` are its other fields."""
    return _ANY_STEP.with_fields(action=action, who=who, what=what, object=name_of(on), **more)


def under_way(what: str, on: Living | StepObject, why: str | None = None) -> NextStep:
    """Return a step that says that nobody has to act while ``what`` goes on."""
    return step(StepAction.UNDER_WAY, None, what, on, why=why)


def add_command(message: str, steps: Iterable[NextStep]) -> str:
    """The message, followed by the first of the steps that has a command."""
    first = next((each for each in steps if each.command), None)
    return message if first is None else f"{message}; {first.what}: {first.command}"


def patch_spec(obj: Living | StepObject, spec: Mapping[str, object]) -> str:
    """The kubectl command that sets these fields of a spec. None removes one."""
    target = name_of(obj)
    kind = f"{target.kind.lower()}.lockflight.dev"
    return f"kubectl patch {kind} {target.name} -n {target.namespace} --type=merge -p {_quoted({'spec': spec})}"


def create_object(kind: str, namespace: str, name_prefix: str, spec: Mapping[str, object], *, name: str = "") -> str:
    """The kubectl command that creates an object. Without a ``name``, it gets a generated one."""
    metadata = ({"name": name} if name else {"generateName": f"{name_prefix}-"}) | {"namespace": namespace}
    manifest = {"apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec}
    return f"echo {_quoted(manifest)} | kubectl create -f -"


def create_change(stack: str, release: str, environment: str, more: Mapping[str, object], *, name: str = "") -> str:
    """The kubectl command that raises a normal change, with ``more`` in its spec."""
    subject = {"releaseRef": {"name": release}, "environments": [environment]}
    spec = {"type": "Normal", "title": "TITLE", "reason": "WHY", **subject, **ASSESSMENT, **SECURITY_IMPACT, **more}
    return create_object("ChangeRequest", stack, f"{release}-{environment}", spec, name=name)


def create_promotion(stack: str, release: str, environment: str, more: Mapping[str, object]) -> str:
    """The kubectl command that creates a promotion, with ``more`` in its spec."""
    spec = {"releaseRef": {"name": release}, "environmentRef": {"name": environment}, **more}
    return create_object("Promotion", stack, f"{release}-{environment}", spec)


def rollback_plan(strategy: str) -> dict[str, object]:
    """Return the ``rollbackPlan`` of a change's spec. A strategy that people carry out needs their steps."""
    steps = {"steps": ["HOW"]} if step_option(strategy) else {}
    return {"rollbackPlan": {"strategy": strategy, **steps}}


def _quoted(value: Mapping[str, object]) -> str:
    return shlex.quote(json.dumps(value, separators=(",", ":")))
