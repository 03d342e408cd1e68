"""Checks and records a person's decision, such as an approval, a sign-off, or a review, for commands and pages.

Start with ``Decider``. A ``ToDecide`` is the object, and a ``Vote`` or an ``Assessment`` is what the person says about
it. The API server has the last word: what is refused here is only refused earlier, and in plain words.

Unlike the pages, a command with ``--yes`` may reject without a reason. Failing would leave a change open to approval
that a script rejects, and a default text would record words that nobody said.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Final

from lockflight.admission.people import NOT_FOR_RELEASE_MANAGERS
from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.ballots import signed
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import CANARY, Decision
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DriftStatus
from lockflight.api.kinds import PROMOTION, RELEASE, Kind
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.approvals.decisions import (
    DEFERRED,
    comment_with_condition,
    decision_fields,
    drift_of_record,
    review_fields,
)
from lockflight.operations.approvals.delegations import read_delegations
from lockflight.operations.approvals.rejections import check_withdrawal, roles_to_take_back, without_rejections
from lockflight.operations.approvals.subjects import (
    APPROVED,
    REJECTED,
    REVIEW,
    SETBACKS,
    WITHDRAWN,
    Decidable,
    ToDecide,
    foreseen_refusal,
    lacked_approval,
    release_name,
    why_closed,
)
from lockflight.operations.common.errors import CliError, ForbiddenError, InputError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import get, get_if_exists, list_all
from lockflight.operations.common.permissions import may
from lockflight.operations.common.session import Session
from lockflight.policy.approvals.answers import standing_deferrals
from lockflight.policy.approvals.asked_roles import roles_to_accept_rejections
from lockflight.policy.approvals.counting import appoints, is_in_force
from lockflight.policy.approvals.persons import BUILT_IN, persons_of
from lockflight.policy.approvals.persons import Kind as NameKind
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    APPROVE,
    DEPUTIZE,
    RELAY,
    RELEASE_MANAGER,
    is_only_on_call,
)
from lockflight.policy.approvals.separation_of_duties import same_person, why_barred
from lockflight.policy.changes.outcome import actual_outcome
from lockflight.policy.changes.review import owes_security_impact
from lockflight.policy.common.kubectl import confirm_command
from lockflight.policy.common.placeholders import placeholder_error
from lockflight.policy.releases.fixes.undone_text import accept_command, awaiting_acceptance, describe_undone

MAX_COMMENT: Final = 1024
DRIFT_CHANGED: Final = "what runs there has changed since you read it: look again"


@dataclass(frozen=True, slots=True)
class Vote:
    """A decision on a change, a promotion, or a rule."""

    choice: str
    role: str = ""
    """The role in which the person decides. If empty, it is the only one of their roles that counts here."""
    comment: str = ""
    condition: str = ""
    confirms: Sequence[int] = ()
    """The indexes of the approvals whose condition is confirmed."""
    on_behalf_of: str | None = None
    accepts_loss_of: Sequence[str] = ()
    """The fixes that production may lose."""
    takes_back: Sequence[int] = ()
    """The numbers of the person's own conditions that no longer apply."""

    @property
    def text(self) -> str:
        """The comment as it is stored."""
        return comment_with_condition(self.condition, self.comment) or ""

    @property
    def lacks_reason(self) -> bool:
        """Whether it is a rejection without a reason."""
        return self.choice == REJECTED and (not self.comment.strip() or bool(placeholder_error(self.comment)))

    @property
    def errors(self) -> dict[str, str]:
        """Return a message for each invalid field."""
        if self.condition and self.choice != APPROVED:
            return {"condition": "Only an approval can have a condition. Remove it, or approve."}
        demanded = self.comment if self.choice in (REJECTED, DEFERRED) else ""
        if errors := _placeholders(condition=self.condition, comment=demanded):
            return errors
        if self.lacks_reason:
            return {"comment": "A rejection needs a reason. The team reads it."}
        if self.choice == DEFERRED and not self.comment.strip():
            return {"comment": "Say what has to happen first. The team reads it."}
        if len(self.text) > MAX_COMMENT:
            return {"comment": f"The comment is longer than {MAX_COMMENT} characters: shorten it."}
        return {}

    def fields(self, digest: str) -> dict[str, Any]:
        """Return the entry for the plan or rule with this digest. It does not name its author yet."""
        return decision_fields(
            self.role,
            self.choice,
            digest,
            self.text,
            self.on_behalf_of,
            self.confirms,
            self.accepts_loss_of,
            self.takes_back,
        )


@dataclass(frozen=True, slots=True)
class Assessment:
    """The review of a change that was carried out."""

    outcome: ReviewOutcome
    summary: str
    role: str = ""
    """The role in which the person reviews. If empty, it is the only one of their roles that counts here."""
    accepts: Sequence[str] = ()
    drift: str | None = None
    """For an unauthorized change: the digest of the drift that was shown."""
    reverts: bool = False
    security_impact: str = ""

    @property
    def errors(self) -> dict[str, str]:
        """Return a message for each invalid field."""
        if not self.summary.strip():
            return {"summary": "Say what happened. It is kept permanently."}
        if len(self.summary) > MAX_COMMENT:
            return {"summary": f"The summary is longer than {MAX_COMMENT} characters: shorten it."}
        if len(self.security_impact) > MAX_COMMENT:
            return {"security": f"The impact on security is longer than {MAX_COMMENT} characters: shorten it."}
        return _placeholders(summary=self.summary, security=self.security_impact)

    def fields(self) -> dict[str, Any]:
        """Return the entry for ``status.review``. It does not name its author yet."""
        to_revert = self.drift if self.reverts else None
        security = {"securityImpact": self.security_impact} if self.security_impact.strip() else {}
        return review_fields(self.role, self.outcome.value, self.summary, self.accepts, to_revert) | security


def _placeholders(**statements: str) -> dict[str, str]:
    return {field: f"{error}." for field, text in statements.items() if (error := placeholder_error(text))}


def require_valid(errors: Mapping[str, str]) -> None:
    """Raises InputError for the first of the ``errors`` of a vote or an assessment."""
    for field, error in errors.items():
        raise InputError(error, field=field)


class Decider:
    """A person who decides in one stack: first ``check``, then show the subject, then ``record``."""

    def __init__(self, app: Session) -> None:
        self._app, self._user = app, app.api.whoami()
        self._rights: dict[tuple[str, str, str], bool | None] = {}

    @property
    def name(self) -> str:
        return self._user.user

    def read(self, kind: Kind, name: str, field: str) -> ToDecide:
        """The subject as it is now. Raises NotFoundError."""
        subject: Decidable = get(self._app, kind.model, name)  # type: ignore[assignment]
        release = None
        with suppress(ForbiddenError):
            if wanted := release_name(subject):
                release = get_if_exists(self._app, Release, wanted)
        return self.to_decide(subject, field, release)

    def to_decide(self, subject: Decidable, field: str, release: Release | None) -> ToDecide:
        """Wrap an object that was just read, together with the environments that have its rules."""
        environments = self._environments
        return ToDecide(subject, field, release, environments, persons_of(environments) if environments else None)

    @cached_property
    def _environments(self) -> Sequence[Environment]:
        environments: list[Environment] = []
        for namespace in dict.fromkeys((self._app.namespace, self._app.root)):
            with suppress(ForbiddenError):
                environments += list_all(self._app, Environment, namespace)
        return environments

    def is_program(self, to_decide: ToDecide) -> bool:
        """Whether this is an account that relays what people decided elsewhere."""
        return (to_decide.persons or BUILT_IN).identify(self.name).kind is NameKind.PROGRAM

    def check(self, to_decide: ToDecide, vote: Vote) -> Vote:
        """Return the vote with its role. Raises CliError if it would not count, and InputError for several roles."""
        if closed := why_closed(to_decide, vote.choice):
            raise CliError(closed + self._where_to_look(to_decide))
        if vote.choice == APPROVED:
            self._check_independence(to_decide, vote.on_behalf_of)
        elif vote.choice == WITHDRAWN:
            check_withdrawal(to_decide, self.name, vote.role)
        if (vote.condition or vote.confirms) and not isinstance(to_decide.subject, ChangeRequest):
            msg = "only the approval of a change can have a condition"
            raise CliError(msg)
        if vote.condition and to_decide.is_ratification:
            msg = f"emergency {to_decide.name} has been carried out, so a condition would hold nothing back"
            raise CliError(msg, advice="ratify it without --condition, or defer it until that is met")
        own = to_decide.own_decision(self.name)
        if vote.choice == DEFERRED and own is not None and own.choice == DEFERRED and not _is_answered(to_decide, own):
            # The API server limits a person's entries per generation, and an approval still needs one.
            msg = f"nothing was recorded, because your deferral still stands: {own.comment}"
            raise CliError(msg)
        if vote.takes_back:
            vote = replace(vote, role=_role_to_take_back(to_decide, vote, vote.on_behalf_of or self.name))
        vote = replace(vote, role=self._role(to_decide, vote))
        if vote.accepts_loss_of and vote.role not in (roles := _roles_to_accept(to_decide, vote.accepts_loss_of)):
            msg = f"the role {vote.role} cannot accept the loss"
            raise ForbiddenError(msg, advice=f"ask somebody with the role {' or '.join(roles)}")
        for index in vote.confirms:
            conditions_to_confirm(to_decide, vote.role, index)
        if vote.choice != REJECTED and vote.on_behalf_of and not self.is_program(to_decide):
            self._check_delegation(to_decide, vote.on_behalf_of, vote)
        return vote

    def confirming_role(self, to_decide: ToDecide, on_behalf_of: str | None, index: int | None) -> str:
        """The person's only role in which a condition is open. Raises CliError and InputError."""
        indexes = [each.index for each in conditions_to_confirm(to_decide, index=index)]
        return self._role(to_decide, Vote(APPROVED, confirms=indexes, on_behalf_of=on_behalf_of))

    def check_review(self, to_decide: ToDecide, assessment: Assessment, *, is_script: bool = False) -> Assessment:
        """Return the assessment with its role filled in. Raises CliError if it would not count, and InputError.

        A script is only warned if it calls a failed change Successful, since the operator closes the change with its
        true outcome, or if it leaves out the impact on security, which the change record then says.
        """
        require_valid(assessment.errors)
        role, change = self.check(to_decide, Vote(APPROVED, assessment.role)).role, change_of(to_decide)
        actual = actual_outcome(change)
        if assessment.outcome is ReviewOutcome.SUCCESSFUL and actual is not ReviewOutcome.SUCCESSFUL:
            msg = f"change {to_decide.name} cannot be closed as Successful, because {SETBACKS[actual]}"
            if not is_script:
                raise CliError(msg, advice=f"give another outcome, such as --outcome {actual}")
            self._app.note(f"! {msg}: it is closed as {actual}")
        if owes_security_impact(change) and not assessment.security_impact.strip():
            msg = f"emergency {to_decide.name} has left its impact on security to the review"
            if not is_script:
                raise CliError(msg, advice="state it with --security-impact TEXT")
            self._app.note(f"! {msg}: without --security-impact, its record says that this was never assessed")
        if assessment.drift is not None:
            drift = self.drift(change)
            if drift is None or drift.digest != assessment.drift:
                raise CliError(DRIFT_CHANGED)
        return replace(assessment, role=role)

    def drift(self, record: ChangeRequest) -> DriftStatus | None:
        """The drift that an unauthorized change records, as it is now."""
        return drift_of_record(record, get(self._app, Environment, record.spec.environments[0]))

    def refusal(self, to_decide: ToDecide, vote: Vote) -> str | None:
        """Why the vote would be refused, here or by the API server. Pages ask before they offer it."""
        try:
            self.check(to_decide, vote)
        except CliError as error:
            return error.problem
        return foreseen_refusal(to_decide, self.name) if vote.choice == APPROVED else None

    def record(self, to_decide: ToDecide, generation: int, fields: Mapping[str, Any]) -> Manifest:
        """Sign and append an entry for the generation and digest that were shown. Raises CliError.

        A "no" to a change or a rule is recorded even if that has changed since.
        """
        if to_decide.is_no(fields.get("decision", APPROVED)):
            generation = to_decide.subject.metadata.generation
            fields = {**fields, "planDigest": to_decide.digest_for(fields["decision"], fields.get("planDigest"))}
        else:
            require_unchanged(to_decide, generation, fields.get("planDigest"))
        entry = signed(self.name, self._user.groups, generation, **fields)
        return self._app.api.append(to_decide.kind, self._app.namespace, to_decide.name, to_decide.field, entry)

    def has_recorded(self, to_decide: ToDecide, fields: Callable[[str], Mapping[str, Any]], role: str | None) -> bool:
        """Whether the person's last entry has these ``fields`` already, for its role, and still counts."""
        index = to_decide.last_index(self.name, role)
        generation = to_decide.subject.metadata.generation
        return index is not None and is_repeated(
            to_decide, self.name, generation, fields(to_decide.entries[index].role)
        )

    def _where_to_look(self, to_decide: ToDecide) -> str:
        if to_decide.field == REVIEW:
            return ""
        if isinstance(to_decide.subject, ChangeRequest | Promotion):
            return f"; see {self._app.command(('why ' if to_decide.kind is PROMOTION else 'diff ') + to_decide.name)}"
        return f"; see kubectl -n {self._app.namespace} describe {to_decide.kind.short} {to_decide.name}"

    def _check_independence(self, to_decide: ToDecide, on_behalf_of: str | None) -> None:
        """Raises ForbiddenError for those who made or requested the subject."""
        action = "ratify" if to_decide.is_ratification else to_decide.policy.action_text
        if reason := _why_barred(to_decide, self.name):
            msg = f"four eyes: you are {reason}, so you cannot {action}: ask somebody else"
            raise ForbiddenError(msg)
        if on_behalf_of and (reason := _why_barred(to_decide, on_behalf_of)):
            msg = f"four eyes: {on_behalf_of} is {reason}, so nobody can {action} on their behalf"
            raise ForbiddenError(msg)

    def _check_delegation(self, to_decide: ToDecide, person: str, vote: Vote) -> None:
        """Raises ForbiddenError for a withdrawal without a delegation, and warns of such an approval.

        The deputy may not be able to read all delegations. Then the operator decides whether the entry counts.
        """
        app, role = self._app, vote.role
        delegations, unread = read_delegations(app)
        own = (each for each in delegations if appoints(each, person, self.name, role, to_decide.persons or BUILT_IN))
        if any(is_in_force(each, app.now()) for each in own):
            return
        command = app.command(f"delegate to {self.name} --role {role} --reason WHY --end 2w")
        lack = f"you have no delegation from {person} for {role} now"
        if vote.choice != APPROVED and not unread:
            msg = f"{lack}, so you cannot withdraw for them"
            raise ForbiddenError(msg, advice=f"{person} can withdraw, or give you one: {command}")
        noun, verb = ("approval", "approve") if vote.choice == APPROVED else ("withdrawal", "withdraw")
        unless = f", unless there is one in {' or '.join(unread)}" if unread else ""
        app.note(
            f"! this {noun} will not count: {lack}{unless}. {person} can give you one, before you {verb}: {command}"
        )

    def _roles_to_withdraw(self, to_decide: ToDecide, vote: Vote) -> list[str]:
        """Return the roles in which the person has a decision to withdraw; only the vote's role, if it names one.

        Raises CliError if there is none, because the withdrawal would then stop nothing.
        """
        if rejected := [role for role in roles_to_take_back(to_decide, self.name) if vote.role in ("", role)]:
            return rejected
        same, person = (to_decide.persons or BUILT_IN).same, vote.on_behalf_of or self.name
        if vote.takes_back:
            return [vote.role]
        said = to_decide.entries
        if isinstance(to_decide.subject, ChangeRequest):
            inherited = (each.entry for each in standing_deferrals(to_decide.subject) if each.change)
            said = (*to_decide.subject.status.decisions.values(), *inherited)
        last = {(getattr(each, "on_behalf_of", None) or each.by or "", each.role): each for each in said}
        standing = {key: each for key, each in last.items() if getattr(each, "choice", None) != WITHDRAWN}
        entries = last if vote.role else standing
        if roles := [role for decider, role in entries if same(decider, person) and vote.role in ("", role)]:
            return roles
        in_role = f" as {vote.role}" if vote.role else ""
        problem = f"there is no decision of {person}{in_role} on {to_decide.name} to withdraw"
        options = [
            f"--role {role}" if same(decider, self.name) else f"--role {role} --on-behalf-of {decider}"
            for (decider, role), each in standing.items()
            # A program relays the decisions of many people, none of which is its own.
            if same(each.by or "", self.name) and not self.is_program(to_decide)
        ]
        if options:
            raise CliError(problem, advice=f"to withdraw the one that you entered, give {' or '.join(options)}")
        raise CliError(problem, advice="those of others stand: to stop it, reject it or put it on hold")

    def _role(self, to_decide: ToDecide, vote: Vote) -> str:
        """The role of the vote, or the only one that fits. Raises ForbiddenError and InputError."""
        verb = to_decide.policy.verb
        if vote.on_behalf_of:
            verb = RELAY if self.is_program(to_decide) else DEPUTIZE
        candidates = (
            [self._roles_to_withdraw(to_decide, vote)] if vote.choice == WITHDRAWN else _candidates(to_decide, vote)
        )
        held = next(filter(None, (self._held(verb, roles) for roles in candidates)), [])
        all_roles = list(dict.fromkeys(role for roles in candidates for role in roles))
        if not all_roles:
            msg = "it is not known which role decides here: name yours with --role ROLE"
            raise InputError(msg, field="role")
        if not held and vote.on_behalf_of:
            rights = " or ".join(f"approvalroles/{role}" for role in all_roles)
            msg = f"to decide for {vote.on_behalf_of}, you need the verb {verb} on {rights} in {self._app.namespace}"
            raise ForbiddenError(msg, advice="ask the platform team to grant it")
        if not held:
            msg = f"you do not have the role {' or '.join(all_roles)} in {self._app.namespace}"
            raise ForbiddenError(msg, advice=f"{self._app.command('whoami')} shows your roles")
        self._check_person(to_decide, vote, verb, held[0])
        if len(held) > 1:
            msg = f"you have several roles that count here: give --role {' or --role '.join(held)}"
            raise InputError(msg, field="role")
        return held[0]

    def _check_person(self, to_decide: ToDecide, vote: Vote, verb: str, role: str) -> None:
        """Raises ForbiddenError if the person may not use the role, for example as an administrator or developer."""
        if self._may(CANARY, APPROVAL_ROLES, CANARY) or self._may(verb, CANARY, CANARY):
            msg = "you are an administrator, and wildcards grant no role"
            raise ForbiddenError(msg, advice=f"the role {role} has to be granted by name")
        refusal = to_decide.persons.identify(self.name).refusal if to_decide.persons and verb != RELAY else None
        if refusal:
            msg = f"only a person can {to_decide.policy.action_text}, and {refusal}"
            raise ForbiddenError(msg)
        needs_approver = to_decide.field == REVIEW and role == RELEASE_MANAGER and lacked_approval(change_of(to_decide))
        if needs_approver and not self._held(APPROVE, [role]):
            raise ForbiddenError(NOT_FOR_RELEASE_MANAGERS)
        is_restricted = vote.choice == APPROVED and to_decide.excludes_developers
        releases = is_restricted and any(self._may("create", kind.plural) for kind in (RELEASE, PROMOTION))
        if releases and not is_only_on_call(self._may):
            msg = f"you may create releases or promotions in {self._app.namespace}, so you cannot approve this"
            raise ForbiddenError(msg, advice="ask somebody else")

    def _held(self, verb: str, roles: Iterable[str]) -> list[str]:
        return [role for role in dict.fromkeys(roles) if self._may(verb, APPROVAL_ROLES, role) is not False]

    def _may(self, verb: str, resource: str, name: str = "") -> bool | None:
        """Whether the person has a permission; None if the API server does not tell. It still checks the decision."""
        key = (verb, resource, name)
        if key not in self._rights:
            self._rights[key] = may(self._app, verb, resource, name)
        return self._rights[key]


def _candidates(to_decide: ToDecide, vote: Vote) -> list[list[str]]:
    """Return groups of roles that a vote may mean. The first group in which the person has a role is used."""
    if vote.role:
        return [[vote.role]]
    if vote.confirms:
        return [[each.role for each in conditions_to_confirm(to_decide) if each.index in vote.confirms]]
    if vote.accepts_loss_of:
        return [_roles_to_accept(to_decide, vote.accepts_loss_of)]
    return [to_decide.asked_roles, to_decide.other_roles]


def _is_answered(to_decide: ToDecide, deferral: Decision) -> bool:
    """Whether the deferral was answered. Then it stops nothing, so its author may defer again."""
    deferrals = standing_deferrals(to_decide.subject) if isinstance(to_decide.subject, ChangeRequest) else ()
    return any(each.answers for each in deferrals if each.entry is deferral)


def _role_to_take_back(to_decide: ToDecide, vote: Vote, person: str) -> str:
    """The role of the conditions that the vote takes back. Raises CliError unless they are open, and the person's."""
    role = vote.role
    for number in vote.takes_back:
        (condition,) = conditions_to_confirm(to_decide, role, number, verb="take back")
        if condition.by != person:
            msg = f"condition {number} is that of {condition.by}, and only its author can take it back"
            confirm = f"{confirm_command(change_of(to_decide), condition.role)} --only {number}"
            raise ForbiddenError(
                msg, advice=f"once it is met, anybody with the role {condition.role} can run {confirm}"
            )
        role = condition.role
    return role


def _roles_to_accept(to_decide: ToDecide, names: Sequence[str]) -> list[str]:
    """The roles that can accept these lost fixes and rejections. Raises CliError unless all of them wait for that."""
    change = change_of(to_decide)
    if not (fixes := without_rejections(to_decide, names)):
        return roles_to_accept_rejections(change)
    waiting = awaiting_acceptance(change)
    for name in (name for name in fixes if all(each.fix != name for each in waiting)):
        undone = next((each for each in change.status.undoes or () if each.fix == name), None)
        if undone is not None and undone.refused:
            msg = f"nobody can accept the loss of hotfix {name}"
            raise CliError(msg, advice="the team has to build a new version that includes it")
        if undone is not None:
            msg = f"change {to_decide.name} does not wait for this: {describe_undone(undone)}"
            raise CliError(msg)
        msg = f"change {to_decide.name} does not undo {name}"
        raise CliError(msg, advice=f"run {accept_command(change, waiting)}" if waiting else "leave out --accept-loss")
    return list(dict.fromkeys(role for each in waiting if each.fix in fixes for role in each.roles or ()))


def _why_barred(to_decide: ToDecide, user: str) -> str | None:
    if to_decide.persons is None:
        return to_decide.barred.get(same_person(user))
    return why_barred(user, to_decide.barred, to_decide.persons)


def change_of(to_decide: ToDecide) -> ChangeRequest:
    """The change that is decided on. Raises CliError for another kind."""
    if not isinstance(to_decide.subject, ChangeRequest):
        msg = f"{to_decide.kind.name} {to_decide.name} is not a change"
        raise CliError(msg)
    return to_decide.subject


def conditions_to_confirm(
    to_decide: ToDecide, role: str = "", index: int | None = None, *, verb: str = "confirm"
) -> list[ApprovalCondition]:
    """The open conditions of a change, or only those of a role, or one of them. Raises CliError if there is none."""
    unmet = change_of(to_decide).status.unmet_conditions or ()
    chosen = [each for each in unmet if role in ("", each.role) and index in (None, each.index)]
    if not chosen:
        others = "; ".join(f"number {each.index} for role {each.role}: {each.text}" for each in unmet)
        instead = f"it has {others}" if others else "none is open"
        msg = f"change {to_decide.name} has no such condition to {verb}: {instead}"
        raise CliError(msg)
    return chosen


def require_unchanged(to_decide: ToDecide, generation: int, digest: str | None) -> None:
    """Raises CliError unless the subject is what was shown."""
    if (generation, digest) != (to_decide.subject.metadata.generation, to_decide.digest):
        is_plan = isinstance(to_decide.subject, ChangeRequest | Promotion)
        msg = f"the {'plan' if is_plan else 'rule'} has changed since you read it: look again"
        raise CliError(msg)


def is_repeated(to_decide: ToDecide, user: str, generation: int, fields: Mapping[str, Any]) -> bool:
    """Whether this is the person's last entry already, and still counts. One for an earlier plan does not."""
    index = to_decide.last_index(user, fields["role"])
    digest = to_decide.digest_for(fields.get("decision", APPROVED), fields.get("planDigest"))
    is_current = (generation, fields.get("planDigest")) == (to_decide.subject.metadata.generation, digest)
    if index is None or index in to_decide.uncounted or not is_current:
        return False
    last = {key: value for key, value in to_decide.entries[index].dump().items() if value}
    return {**last, "groups": []} == signed(user, (), generation, **fields)
