"""Lists the controls of the process document, and builds the table that says how each is enforced.

A control is a numbered requirement that auditors check, such as that a release passes all tiers. Each has a function in
``judgments.py``, which says for one environment whether a breach is prevented, detected, or not checked.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api.common import Tier
from lockflight.insight.common.document import BREACH, Block, Heading, table, text
from lockflight.insight.rules.strategy import judgments
from lockflight.insight.rules.strategy.judgments import Breach, Judge, Judgment
from lockflight.insight.rules.strategy.places import Place
from lockflight.insight.rules.strategy.words import series

_INTEGRATION: Final = (Tier.INTEGRATION,)
_SYSTEM_TEST: Final = (Tier.SYSTEM_TEST,)
_UAT: Final = (Tier.UAT,)
_PRODUCTION: Final = (Tier.PRODUCTION,)
_SHARED: Final = (*_INTEGRATION, *_SYSTEM_TEST, *_UAT, *_PRODUCTION)


@dataclass(frozen=True, slots=True)
class Control:
    """A sentence of the reference model, and who judges it for the environments of which tiers."""

    sentence: str
    judge: Judge
    tiers: Sequence[Tier] = _PRODUCTION


# Auditors cite the numbers, so none may be given to another sentence.
CONTROLS: Final[Mapping[str, Control]] = {
    "1.1": Control("Releases go through integration, system test, and UAT to production.", judgments.order),
    "1.2": Control("Configuration is stored as code.", judgments.configuration_as_code),
    "1.3": Control("Environments differ by configuration, not by manual tweaks.", judgments.no_manual_changes, _SHARED),
    "1.4": Control("Access becomes stricter toward production.", judgments.stricter_access, _SHARED[1:]),
    "1.5": Control("Only anonymized or synthetic data is used outside production.", judgments.no_production_data),
    "2.1": Control("Feature branches are merged through pull requests.", judgments.pull_requests),
    "2.2": Control("Releases come from develop or main.", judgments.branches),
    "2.3": Control("An automated pipeline builds releases from that source.", judgments.built_by_pipeline),
    "2.4": Control("The pipeline runs static analysis.", judgments.pipeline_test("static-analysis")),
    "2.5": Control("The pipeline runs unit tests.", judgments.pipeline_test("unit-tests")),
    "2.6": Control(
        "The pipeline runs integration tests, where feasible.", judgments.pipeline_test("integration-tests")
    ),
    "2.7": Control("Artifacts are versioned, and pushed to a registry.", judgments.versioned_artifacts),
    "2.8": Control(
        "Integration verifies services end to end.", judgments.check_in_environment("end-to-end", "e2e"), _INTEGRATION
    ),
    "2.9": Control("Integration runs the regression pack.", judgments.check_in_environment("regression"), _INTEGRATION),
    "2.10": Control("System test runs a full regression.", judgments.check_in_environment("regression"), _SYSTEM_TEST),
    "2.11": Control(
        "System test runs performance tests.", judgments.check_in_environment("performance", "load-test"), _SYSTEM_TEST
    ),
    "2.12": Control(
        "System test runs security scans.",
        judgments.check_in_environment("security", "pen-test", or_scan=True),
        _SYSTEM_TEST,
    ),
    "2.13": Control("System test takes only tagged builds.", judgments.tagged, _SYSTEM_TEST),
    "2.14": Control(
        "System test takes only builds that passed integration.", judgments.passed_integration, _SYSTEM_TEST
    ),
    "2.15": Control("UAT follows only a sign-off in system test.", judgments.signed_off_in(Tier.SYSTEM_TEST), _UAT),
    "2.16": Control("Business users and client testers use UAT.", judgments.used_by_business, _UAT),
    "2.17": Control(
        "The change advisory board, or an equivalent, approves production.", judgments.approved_in_some_way
    ),
    "2.18": Control(
        "A rollback plan is documented.",
        judgments.with_change("Every change needs one. Lockflight checks an automatic plan, but not written steps."),
    ),
    "2.19": Control("Each environment has its own stage, with inputs and outputs.", judgments.own_stage),
    "3.1": Control("Production releases follow a cadence of sprints, such as every four weeks.", judgments.on_trains),
    "3.2": Control("The cadence rises only once platform and tests are mature.", judgments.faster_only_when_stable),
    "3.3": Control("A cut-off date closes the scope.", judgments.cut_off),
    "3.4": Control("Production is frozen before critical dates.", judgments.freezes),
    "3.5": Control("Hotfixes follow rules.", judgments.hotfixes),
    "3.6": Control("Features stay in lower environments until a candidate is due for UAT.", judgments.on_trains, _UAT),
    "3.7": Control("Production follows only a sign-off in UAT.", judgments.signed_off_in(Tier.UAT)),
    "4.1": Control("Standard changes follow pre-approved patterns.", judgments.standard_patterns),
    "4.2": Control("Standard changes run within agreed windows, after a short lead time.", judgments.standard_windows),
    "4.3": Control("The CAB reviews normal changes.", judgments.approved_by_board),
    "4.4": Control(
        "Normal changes have a risk assessment and a rollback plan.",
        judgments.with_change("A normal change needs both. The approvers judge what they say."),
    ),
    "4.5": Control("Emergency changes are for incidents of severity 1.", judgments.only_for_incidents),
    "4.6": Control("Emergency changes are reviewed after their implementation.", judgments.reviewed_afterward),
    "4.7": Control(
        "Pipelines and governance documents reflect these types.",
        judgments.with_change("Every deployment needs a change of one type. This document comes from the same rules."),
    ),
    "5.1": Control("Nobody approves their own change.", judgments.four_eyes),
    "5.2": Control("The rules change only with approval.", judgments.approved_rules, _SHARED),
    "5.3": Control("Emergency access is limited, and reviewed.", judgments.emergency_access),
    "5.4": Control("The audit trail is not altered.", judgments.audit_trail),
}
_GROUPS: Final = {
    "1": "Controls of environments",
    "2": "Controls of the promotion flow",
    "3": "Controls of the cadence",
    "4": "Controls of change types",
    "5": "Controls that protect the others",
}
_MEANINGS: Final = {
    Breach.PREVENTED: "Lockflight or the API server refuses it, on facts that it has checked itself.",
    Breach.DETECTED: "It can happen, but Lockflight records or reports it.",
    Breach.DECLARED: "It rests on somebody's word. Lockflight requires the statement, but cannot tell if it is true.",
    Breach.NOT_CHECKED: "Nothing in Lockflight stops or reports it.",
    Breach.UNKNOWN: "It depends on something that could not be read or confirmed.",
}

_Where = dict[str, list[str]]
"""The names of environments, by stack."""


def describe_controls(places: Sequence[Place]) -> Iterator[Block]:
    """A row for each control, or several if environments differ."""
    stacks = list(dict.fromkeys(each.stage.stack for each in places))
    rows = [row for number, control in CONTROLS.items() for row in _rows(number, control, places, stacks)]
    yield text(
        "Controls 1.1 to 4.7 are the sentences of the reference model of a regulated release process. Each row says "
        "what becomes of a breach under these rules, and in this installation."
    )
    numbers = {each: list(dict.fromkeys(row[0] for row in rows if row[2] is each)) for each in Breach}
    legend = ((each, meaning, numbers[each] or "none") for each, meaning in _MEANINGS.items())
    yield table((BREACH, "Meaning", "Controls"), legend, "")
    yield text(
        "Gates judge what Lockflight deploys. Wherever 1.3 is not prevented, whoever may write there can go around "
        "them. A rollback returns to what ran there before, and an adoption takes over what already runs, so neither "
        "passes the tests again."
    )
    yield text(
        "Cluster administrators can remove all of these protections: the guard, the policies that protect decisions "
        "and audit records, and Lockflight itself. Lockflight tests its policies every minute, and closes UAT and "
        "production while one is missing or changed. Whoever replaces it also replaces that test, so only the "
        "cluster's own audit log, and checkpoints of the audit trail that are kept elsewhere, show what they did."
    )
    for group, title in _GROUPS.items():
        yield Heading(text=title)
        yield table(("No.", "Control", BREACH, "How"), (row for row in rows if row[0].startswith(f"{group}.")), "")


def _rows(
    number: str, control: Control, places: Sequence[Place], stacks: Sequence[str]
) -> Iterator[tuple[str, str, Breach, str]]:
    found: dict[Judgment, _Where] = {}
    for place in places:
        if place.spec.tier in control.tiers and not place.spec.retired:
            where = found.setdefault(control.judge(place), {})
            where.setdefault(place.stage.stack, []).append(place.stage.effective.name)
    if others := [stack for stack in stacks if not any(stack in where for where in found.values())]:
        how = f"There is no environment of tier {series(control.tiers, 'or')}."
        found[Judgment(Breach.NOT_CHECKED, how)] = {stack: [] for stack in others}
    for judgment, where in found.items():
        is_everywhere = len(found) == 1 and len(control.tiers) == 1
        prefix = "" if is_everywhere or not (names := _named(where, stacks)) else f"In {names}: "
        yield number, control.sentence, judgment.breach, prefix + judgment.how


def _named(where: _Where, stacks: Sequence[str]) -> str:
    """Such as "uat and production of cards"."""
    by_names: dict[str, list[str]] = {}
    for stack, names in where.items():
        by_names.setdefault(series(names), []).append(stack)
    return "; ".join(
        " of ".join(filter(None, (names, series(own) if len(own) < len(stacks) else "")))
        for names, own in by_names.items()
    )
