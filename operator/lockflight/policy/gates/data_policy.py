"""Gate DataPolicy: the environment allows the data that a release brings and uses.

Data has a class, which a release declares for its components, and which labels state on the namespace and on objects
that the chart uses. The gate keeps production data out of a test environment, for example, and is also closed if labels
and declarations contradict each other.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from lockflight.api import reasons
from lockflight.api.common import Tier, abridged
from lockflight.api.environment_rules import DATA_CLASS_LABEL, DataClass, parse_data_class
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, NextStep
from lockflight.api.reasons import Reason
from lockflight.policy.common.gate_steps import new_version, repair, team_repairs
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, passed, waiting
from lockflight.policy.gates.gate import UNLESS_REMOVE, Cause, Gate
from lockflight.policy.gates.unknown import not_read, plan_missing, unreadable
from lockflight.policy.plans.model import DataUse, Plan, PlanProblem, Ref, allowed_classes, class_names
from lockflight.policy.promotions.gate_input import GateInput

DATA_CLASS_NOT_ALLOWED = Reason("DataClassNotAllowed", "Data not allowed here")
DATA_LABEL_NOT_ALLOWED = Reason("DataLabelNotAllowed", "Data not allowed here")
DATA_LABEL_CONTRADICTS = Reason("DataLabelContradicts", "Data labels disagree")
DATA_LABEL_UNKNOWN = Reason("DataLabelUnknown", "Unknown data label")

_MAX_LISTED: Final = 8


class _Label(NamedTuple):
    text: str
    owner: str | None
    """Who can correct it. None if the chart sets it."""


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/datapolicy.md."""
    allowed, environment = allowed_classes(inputs.effective.spec.data), inputs.effective.name
    declared = inputs.release.spec.data()
    forbidden = [
        f"spec.components[{component}].data[{each.name}] of release {inputs.release.metadata.name} is {each.class_}"
        for component, each in declared
        if each.class_ not in allowed
    ]
    if forbidden:
        return denied(
            DATA_CLASS_NOT_ALLOWED,
            f"{_first_few(forbidden)}, but {environment} allows {class_names(allowed)}",
            new_version(inputs.request, inputs.release.spec.application, "bring data of an allowed class"),
        )
    if not isinstance(inputs.observed.plan, Plan):
        return plan_missing(inputs, "it is not known yet which data the release uses: see gate Binding")
    recheck_at = now + RECHECK_INTERVAL
    if inputs.observed.plan.data and inputs.observed.data_labels is None:
        message = "the data class labels in the target namespace have not been read yet"
        return not_read(inputs, message, retry_at=recheck_at)
    if isinstance(inputs.observed.data_labels, PlanProblem):
        what = "cannot read the data class labels in the target namespace"
        return unreadable(inputs, what, inputs.observed.data_labels, recheck_at)
    labels = dict(_labels(inputs, inputs.observed.plan, inputs.observed.data_labels or {}))
    if unknown := {obj: each for obj, each in labels.items() if parse_data_class(each.text) is None}:
        listed = _first_few([f"{obj} has {DATA_CLASS_LABEL}={each.text}" for obj, each in unknown.items()])
        return waiting(
            DATA_LABEL_UNKNOWN,
            f"{listed}, which is not a data class: use {class_names(DataClass)}",
            *_steps(inputs, unknown.values(), "correct the label"),
            retry_at=recheck_at,
        )
    contradictions = [
        *_contradictions(inputs, inputs.observed.plan, inputs.observed.data_labels or {}),
        *_above_namespace(inputs, labels),
    ]
    if contradictions:
        what = "find out which class is right, and correct the label; what a component declares takes a new version"
        return waiting(
            DATA_LABEL_CONTRADICTS,
            f"{_first_few(contradictions)}: correct the label, or build a release that declares the right class",
            team_repairs(inputs.request, what),
            retry_at=recheck_at,
        )
    if not_allowed := {obj: each for obj, each in labels.items() if parse_data_class(each.text) not in allowed}:
        listed = _first_few([f"{obj} is labeled {each.text}" for obj, each in not_allowed.items()])
        return waiting(
            DATA_LABEL_NOT_ALLOWED,
            f"{listed}, but {environment} allows {class_names(allowed)}: replace the data and correct the label, or "
            "use another object",
            *_steps(inputs, not_allowed.values(), "bring data of an allowed class, and correct the label"),
            retry_at=recheck_at,
        )
    labeled = {data_class for each in labels.values() if (data_class := parse_data_class(each.text))}
    return passed(
        f"declared: {class_names({each.class_ for _, each in declared})}; "
        f"labeled: {class_names(labeled)}; "
        f"allowed: {class_names(allowed)}"
    )


def _labels(inputs: GateInput, plan: Plan, live_labels: Mapping[Ref, str]) -> Iterator[tuple[str, _Label]]:
    """Yield each labeled object, with the field that refers to it, and its label."""
    namespace = inputs.observed.namespace
    if namespace is not None and DATA_CLASS_LABEL in namespace.labels:
        yield f"namespace {namespace.name}", _Label(namespace.labels[DATA_CLASS_LABEL], PLATFORM_TEAM)
    for use in plan.data:
        if (text := live_labels.get(use.ref, use.label)) is not None:
            yield f"{use.ref} ({use.via})", _Label(text, None if text == use.label else DELIVERY_TEAM)


def _steps(inputs: GateInput, labels: Iterable[_Label], what: str) -> Iterator[NextStep]:
    """One step for each owner of these labels."""
    for owner in dict.fromkeys(each.owner for each in labels):
        if owner is None:
            yield new_version(inputs.request, inputs.release.spec.application, f"{what} in the chart")
        else:
            yield repair(inputs.request, owner, f"{what} in {inputs.effective.name}")


def _contradictions(inputs: GateInput, plan: Plan, live_labels: Mapping[Ref, str]) -> Iterator[str]:
    """Describe the labels that contradict the chart or the release."""
    for use in plan.data:
        live_label = live_labels.get(use.ref)
        if live_label is not None and use.label is not None and live_label != use.label:
            yield f"{use.ref} is labeled {live_label} in the target, but {use.label} in the chart ({use.via})"
        for component, each in inputs.release.spec.data():
            for text in {live_label, use.label} - {None, each.class_.value}:
                if component == use.component and _contains(use, each.name):
                    declared = f"component {component} declares data[{each.name}] as {each.class_}"
                    yield f"{use.ref} ({use.via}) is labeled {text}, but {declared}"


def _above_namespace(inputs: GateInput, labels: Mapping[str, _Label]) -> Iterator[str]:
    """Describe the data that is more sensitive than the label of the namespace allows."""
    namespace = inputs.observed.namespace
    limit = parse_data_class(namespace.labels.get(DATA_CLASS_LABEL, "")) if namespace else None
    if namespace is None or limit is None:
        return
    namespace_label = f"namespace {namespace.name} is labeled {limit}"
    for obj, (text, _) in labels.items():
        data_class = parse_data_class(text)
        if data_class is not None and data_class.rank > limit.rank:
            yield f"{obj} is labeled {text}, but {namespace_label}"
    for component, each in inputs.release.spec.data():
        if each.class_.rank > limit.rank:
            yield f"data[{each.name}] of component {component} is {each.class_}, but {namespace_label}"


def _contains(use: DataUse, name: str) -> bool:
    """Return whether the object contains the data set ``name``: its name is the same, or ends with ``-name``."""
    return use.ref.name == name or use.ref.name.endswith(f"-{name}")


def _first_few(texts: Sequence[str]) -> str:
    return abridged(texts, _MAX_LISTED, "; ")


GATE: Final = Gate(
    reasons.DATA_POLICY, evaluate, kinds=UNLESS_REMOVE, lowest_tier=Tier.LOCAL, refuses_beforehand=Cause.RELEASE
)
