"""Gate AccessLadder: nobody has more access here than upstream, or than the tier allows.

The "ladder" is the rule that access shrinks toward production: whoever may only view UAT must not be able to edit
production. "Upstream" are the environments that a release passes before this one. A "holding" is the level that one
RBAC binding gives one subject, and a "program" is a service account with cluster-wide rights, such as an ingress
controller's.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import abridged
from lockflight.api.deployer import MANAGED_BY_LABEL
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.next_steps import NextStep
from lockflight.api.reasons import Reason
from lockflight.policy.common.gate_steps import platform_repairs
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.gate import Gate
from lockflight.policy.gates.unknown import not_read, unreadable
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.targets.access.ladder import (
    HIGHEST_LEVEL,
    Ladder,
    highest_levels,
    operations_subjects,
    restricted_holdings,
    unlisted_programs,
)
from lockflight.policy.targets.access.rbac import Holding, RbacSubject

ACCESS_ABOVE_CEILING = Reason("AccessAboveCeiling", "Too much access")
ACCESS_ABOVE_UPSTREAM = Reason("AccessAboveUpstream", "More access than upstream")
PROGRAM_NOT_DECLARED = Reason("ProgramNotDeclared", "Unlisted program has access")

_MAX_LISTED: Final = 8


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/accessladder.md."""
    tier, ladder, recheck_at = inputs.effective.spec.tier, inputs.observed.ladder, now + RECHECK_INTERVAL
    if HIGHEST_LEVEL[tier] is AccessLevel.ADMIN and not inputs.effective.promotes_from:
        return not_applicable(f"tier {tier} does not limit access, and no environment is upstream")
    if inputs.removes_without_namespace and inputs.observed.plan is not None:
        return not_applicable("the target namespace no longer exists")
    if ladder is None:
        return not_read(inputs, "access to the target namespace has not been read yet", retry_at=recheck_at)
    if isinstance(ladder, PlanProblem):
        return unreadable(inputs, "cannot read who has access to the target namespace", ladder, recheck_at)
    name = inputs.effective.name
    namespace = inputs.environment.target_namespace(inputs.release.spec.application)
    operators = operations_subjects(inputs.effective.spec.access or ())
    if releasing_operators := _releasing_operators(ladder, operators):
        return waiting(
            reasons.OPERATIONS_MAY_RELEASE,
            f"{_first_few(releasing_operators)} with purpose Operations may also create Releases in "
            f"{inputs.stack}, but those who operate an environment must not decide what runs there: remove "
            "purpose Operations from spec.access, or the right to create Releases; if that comes from cluster-admin, "
            "use purpose Administration",
            _repair(inputs, f"separate operating {name} from creating releases"),
            retry_at=recheck_at,
        )
    programs = [each for each in ladder.target if each.subject in ladder.programs and each.cluster_wide]
    if undeclared := _undeclared_programs(inputs, programs, operators):
        return waiting(
            PROGRAM_NOT_DECLARED,
            f"{_first_few(undeclared)}, but is not listed in spec.programs of {name}",
            _repair(inputs, f"reduce its rights, or add it to spec.programs of {name}", " --draft"),
            retry_at=recheck_at,
        )
    holdings = tuple(restricted_holdings(ladder, namespace_in(namespace), operators))
    above_limit = [_describe(each, inputs.stack) for each in holdings if each.level.rank > HIGHEST_LEVEL[tier].rank]
    if above_limit:
        return waiting(
            ACCESS_ABOVE_CEILING,
            f"{_first_few(above_limit)} in {namespace}, but tier {tier} allows at most {HIGHEST_LEVEL[tier]}: remove "
            "the binding, or list those who operate the environment in spec.access with purpose Operations, or "
            "Administration if they have cluster-admin",
            _repair(inputs, f"remove the excess permissions in {name}"),
            retry_at=recheck_at,
        )
    if above_upstream := list(_above_upstream(ladder, holdings)):
        return waiting(
            ACCESS_ABOVE_UPSTREAM,
            f"{_first_few(above_upstream)}: access must not grow toward production; remove the binding in {namespace}, "
            "or grant the same access upstream",
            _repair(inputs, f"remove the excess permissions in {name}, or grant them upstream"),
            retry_at=recheck_at,
        )
    program_count = len({each.subject for each in programs})
    return passed(
        f"{len(highest_levels(holdings))} subject(s) have access, none above {HIGHEST_LEVEL[tier]} or above upstream"
        + (f"; {program_count} program(s) of the cluster are not checked" if program_count else "")
    )


def _repair(inputs: GateInput, what: str, options: str = "") -> NextStep:
    """Return a step for the platform team, with the command that shows who has which access."""
    request = inputs.request
    return platform_repairs(request, what, f"lockflight -n {request.stack} env access {request.environment}{options}")


def _releasing_operators(ladder: Ladder, operators: Sequence[RbacSubject]) -> list[str]:
    releasers = ladder.releasers - ladder.programs
    return [str(subject) for subject in (*operators, *sorted(ladder.exempt)) if subject in releasers]


def _undeclared_programs(inputs: GateInput, programs: Sequence[Holding], operators: Sequence[RbacSubject]) -> list[str]:
    """The programs with more access than the tier allows, if the environment has a list that lacks them."""
    spec = inputs.effective.spec
    if spec.programs is None:
        return []
    ceiling = HIGHEST_LEVEL[spec.tier]
    powerful = [each for each in programs if each.level.rank > ceiling.rank and each.subject not in operators]
    unlisted = unlisted_programs(powerful, spec.programs)
    return [f"{each.subject} has {each.level} through {each.binding}" for each in unlisted]


def _describe(row: Holding, stack: str) -> str:
    """Who has which access; for a service account with cluster-wide rights, also why it is checked."""
    usable_by_people = row.subject.kind == "ServiceAccount" and row.may_be_program
    comes_back = row.from_argo_cds_operator and not row.of_tool
    return (
        f"{row.subject}{f', which people of {stack} can use,' if usable_by_people else ''} has {row.level} through "
        f"{row.binding}{f' (for the label {MANAGED_BY_LABEL} of the namespace)' if comes_back else ''}"
    )


def _above_upstream(ladder: Ladder, holdings: Sequence[Holding]) -> Iterator[str]:
    """Describe who has more access here than in every upstream environment."""
    if not ladder.upstream:
        return
    upstream_levels = highest_levels(row for rows in ladder.upstream.values() for row in rows)
    upstream_names = ", ".join(sorted(ladder.upstream))
    for row in holdings:
        level = upstream_levels.get(row.subject)
        if level is None or level.rank < row.level.rank:
            yield f"{row.subject} has {row.level} through {row.binding}, but {level or 'no access'} in {upstream_names}"


def _first_few(texts: Sequence[str]) -> str:
    return abridged(texts, _MAX_LISTED, "; ")


GATE: Final = Gate(
    reasons.ACCESS_LADDER,
    evaluate,
    guards_adoptions=False,
    asks_for=lambda _spec: ("access no broader than upstream", "the platform team"),
)
