"""The form that promotes a release, and raises or completes the change that this needs."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from lockflight.api.change_records import REQUESTER
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action as PromotionAction
from lockflight.api.release import Release
from lockflight.api.routes import Replacement
from lockflight.api.standardchange import StandardChange
from lockflight.operations.changes import raising as changes
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import create, edit, get
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.promotions.dry_run import DryRun, DryRunResult
from lockflight.operations.promotions.promoting import ensure_promotion
from lockflight.operations.releases.builds import Scope
from lockflight.operations.releases.replacements import find_replacement, group_of_candidate
from lockflight.policy.approvals.answers import last_rejected, rejecting_entry
from lockflight.policy.approvals.rights import APPROVAL_ROLES
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.lifecycle import missing_statements
from lockflight.policy.gates.in_advance.refusals import only_waits
from lockflight.web import actions, change_fields, forms
from lockflight.web.actions import Action
from lockflight.web.change_fields import rollback_plan
from lockflight.web.consequences import warnings_of
from lockflight.web.forms import Field, Form, Line, Values
from lockflight.web.person import Right
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

_SUBMISSIONS: Final = "status.submissions"
ROLLBACK_FIELDS: Final = change_fields.rollback(None, None)
"""For a release that Helm cannot roll back."""


@forms.page
async def promote(visit: Visit, values: Values) -> Form:
    """``/promote/{stack}/{environment}/{name}``. For a new change, ``standard`` names its pattern, or ``replaces``
    the candidate whose place the release takes."""
    stack, environment, name = (visit.request.match_info[part] for part in ("stack", "environment", "name"))
    wanted = (Right("create", CHANGE_REQUEST.plural, stack), Right("submit", APPROVAL_ROLES, stack, REQUESTER))
    verbs = {right.verb for right in await visit.person.may_each(wanted)}

    def prepare(app: PageSession) -> Action:
        return _Promoting(visit, app, get(app, Release, name), get(app, Environment, environment), verbs).action(app)

    back = Line(name, visit.link("releases", stack, name))
    return await actions.action_form(visit, values, stack, f"Promote {name} to {environment}", back, prepare)


class _Promoting:
    """A release on its way to an environment, and what its change still needs from the person."""

    def __init__(self, visit: Visit, app: PageSession, release: Release, target: Environment, verbs: set[str]) -> None:
        self._visit, self._release, self._target = visit, release, target
        self._objects = read_stack(app, app.root, scope=Scope(release))
        self._stack, self._environment = target.metadata.namespace, target.metadata.name
        self._is_production = target.spec.tier is Tier.PRODUCTION
        gate_input = actions.input_of(self._objects, release, self._environment)
        self._control = gate_input.effective.spec.change_control if gate_input.effective else None
        self._dry_run = DryRun(app, release.metadata.name, self._environment)
        self._foreseen = self._dry_run.foreseen() if self._control else DryRunResult()
        self._open = self._objects.open_promotion(release.metadata.name, self._environment)
        # A promotion keeps the change that it has found.
        self._spent = self._foreseen.spent if self._open is None else {}
        found = gate_input.objects.changes if self._control else ()
        self._changes = [each for each in found if self._is_usable(each)]
        self._raises = bool(self._control) and not (self._changes or self._foreseen.usable) and "create" in verbs
        self._change, self._lacks = self._changes[0] if len(self._changes) == 1 else None, set[str]()
        if self._change is not None and self._change.metadata.namespace == self._stack and "create" in verbs:
            lacking = missing_statements(self._change, self._objects.options.persons, production=self._is_production)
            self._lacks = {statement.field for statement in lacking} - (set() if "submit" in verbs else {_SUBMISSIONS})
        of_stack = self._objects.store.list(ChangeRequest, self._stack) if self._raises else ()
        self._rejected = last_rejected(of_stack, release.metadata.name, self._environment)
        self._replaces = self._find_replacement(app)
        self._together = group_of_candidate(app, self._replaces.release, self._environment) if self._replaces else []
        self._misfits = self._judge_patterns() if self._raises and self._replaces is None else {}
        wanted = visit.request.query.get("standard", "")
        self._pattern = wanted if self._misfits.get(wanted, "there is none") is None else None

    def _find_replacement(self, app: PageSession) -> Replacement | None:
        if not (candidate := self._visit.request.query.get("replaces")):
            return None
        wanted = find_replacement(app, self._release.metadata.name, self._environment, candidate)
        if not self._raises:
            msg = f"replacing {candidate} needs a new change, which you may not raise, or not while another one is open"
            raise CliError(msg)
        return wanted

    def _is_usable(self, change: ChangeRequest) -> bool:
        has_ended = change.status.has_ended
        return self._open is not None or not (has_ended or change_name_in_stack(change, self._stack) in self._spent)

    def _judge_patterns(self) -> dict[str, str | None]:
        """The StandardChanges by name, each with why it does not fit; None if it may."""
        namespaces = (
            (self._objects.options.root_namespace, self._stack) if self._control and self._control.standard else ()
        )
        patterns = (each for namespace in namespaces for each in self._objects.store.list(StandardChange, namespace))
        misfits = {}
        for name in sorted({pattern.metadata.name for pattern in patterns}):
            misfit = self._dry_run.misfit(changes.completed(changes.draft(self._release, self._target, name), {}))
            misfits[name] = misfit.verdict.message if misfit else None
        return misfits

    def action(self, app: PageSession) -> Action:
        """The form, by a dry run."""
        release, environment = self._release, self._environment
        title = f"Promote {release.spec.application} {release.spec.version} to {environment}"
        fields = list(self._fields_of_new_change(app) if self._raises else self._fields_of_open_change(app))
        promotion = self._write(app, actions.placeholders(fields))
        if not app.api.writes:
            return Action(self._nothing_to_send(title, promotion))
        promotes = any(write.kind is PROMOTION for write in app.api.writes)
        about_change = "Raise the change" if self._raises else "Submit the change" if self._lacks else ""
        place = f"{release.metadata.name} --env {environment}"
        options = f"--standard {self._pattern}" if self._pattern else "--assessment RISK --security-impact IMPACT"
        if self._replaces is not None:
            title = f"Replace {self._replaces.release} with {release.spec.version} on train {self._replaces.train}"
            options = f"--replaces {self._replaces.release} {options}"
        commands = [*([f"change new --release {place} {options}"] if self._raises else ()), f"promote {place}"]
        form = Form(
            title=title,
            back=actions.pipeline_of(self._visit, self._stack, release.spec.application),
            button=f"{about_change} and promote" if about_change and promotes else about_change or "Promote",
            fields=fields,
            warnings=list(self._warnings(app)),
            variants=self._variants(),
            happens=list(self._happens(app, promotion, promotes=promotes)),
            missing=self._missing(app, promotion),
            basis=[self._pattern, title, actions.basis_of(app, release, self._target, self._changes)],
            is_edit=not self._raises,
            command="\n".join(map(app.command, commands)),
        )
        return Action(form, lambda app, values: self._address(self._write(app, values)), change_fields.PATHS)

    def _nothing_to_send(self, title: str, promotion: str) -> Form:
        for name, refusal in self._foreseen.spent.items():
            if only_waits(refusal) and not self._foreseen.usable:
                back = Line(f"change {name}", self._link_to(name))
                problem = f"promotion {promotion} waits under change {name}, which has to be edited"
                return Form(title=title, back=back, refusal=f"{problem}: {refusal.verdict.message}")
        back = Line(f"promotion {promotion}", self._address(promotion))
        return Form(title=title, back=back, refusal=f"promotion {promotion} does this already")

    def _address(self, promotion: str) -> str:
        return self._visit.link("promotions", self._stack, promotion)

    def _link_to(self, change: str) -> str | None:
        """Return the address of a change's page; None for a bulk change that the person may not read."""
        namespace, _, name = change.rpartition("/")
        is_readable = self._objects.store.get(ChangeRequest, namespace or self._stack, name) is not None
        return self._visit.link("changes", namespace or self._stack, name) if is_readable else None

    def _warnings(self, app: PageSession) -> Iterator[Line]:
        visit = self._visit
        order = Order(action=PromotionAction.DEPLOY, release=self._release, environment=self._environment)
        yield from warnings_of(visit, app, self._objects, order)
        for name, refusal in self._spent.items() if self._raises else ():
            detail = actions.sentence(refusal.verdict.message)
            yield Line(f"Change {name} cannot be used, so this needs a new one.", self._link_to(name), detail)
        if self._rejected is not None:
            name, entry = self._rejected.metadata.name, rejecting_entry(self._rejected)
            by = f" by {entry.on_behalf_of or entry.by}" if entry else ""
            text = f"Change {name} was rejected{by}. Answer the objection in this one."
            yield Line(text, self._link_to(name), (entry.comment if entry else None) or "")
        wanted = visit.request.query.get("standard", "")
        if self._raises and wanted and self._pattern is None:
            detail = actions.sentence(self._misfits.get(wanted) or f"there is no standard change {wanted}")
            yield Line("This has to be a normal change.", detail=detail)

    def _variants(self) -> list[Line]:
        labels: dict[str | None, str] = {None: "Normal change"}
        labels |= {name: f"Standard: {name}" for name, misfit in self._misfits.items() if misfit is None}
        address = self._visit.request.rel_url
        links = {name: str(address.with_query({"standard": name} if name else {})) for name in labels}
        variants = [Line(label, None if name == self._pattern else links[name]) for name, label in labels.items()]
        return variants if len(variants) > 1 else []

    def _happens(self, app: PageSession, promotion: str, *, promotes: bool) -> Iterator[Line]:
        release, change = self._release, self._change
        if self._pattern is not None:
            yield Line(
                f"Change {app.api.writes[0].name} is raised. It needs no approval: {self._pattern} is pre-approved.",
                detail="If values or objects change beyond that pattern, it waits until you make it a normal change.",
            )
        elif self._raises:
            yield Line(f"Change {app.api.writes[0].name} is raised, and its approvers are asked.")
        elif change is not None:
            verb = "is submitted in your name" if self._lacks else "is used"
            link = self._visit.link("changes", change.metadata.namespace, change.metadata.name)
            yield Line(f"Change {change.metadata.name} {verb}.", link, change.spec.title)
        elif self._has_unread_change:
            yield Line(f"Bulk change {self._foreseen.usable[0]} is used.", detail="You may not read it.")
        if self._replaces is not None:
            yield Line(
                f"Once that is approved, {self._replaces.release} loses its place on train {self._replaces.train}.",
                detail=f"{release.spec.version} has to pass every environment and sign-off itself.",
            )
        running = sorted({t.shown_version for t in self._target.targets_of(release.spec.application)})
        effect = f"replaces {', '.join(running)}" if running else "is installed"
        yield Line(
            f"{release.spec.version} {effect} in {self._environment} as soon as all gates are open.",
            detail=f"Promotion {promotion} {'is created' if promotes else 'waits already'}.",
        )

    @property
    def _has_unread_change(self) -> bool:
        return bool(self._foreseen.usable) and not self._changes

    def _missing(self, app: PageSession, promotion: str) -> list[Line]:
        """Return the gates that would be closed; none if the change cannot be read, as most would only miss that."""
        if self._has_unread_change:
            return []
        return actions.still_missing(self._visit, app, self._objects, self._release, promotion)

    def _fields_of_new_change(self, app: PageSession) -> Iterator[Field]:
        drafted, is_normal = changes.possible_draft(app, self._release, self._target), self._pattern is None
        if self._rejected is not None:
            stated = self._rejected.spec.dump()
            drafted |= {name: stated[name] for name in ("title", "reason", "risk", "impact") if name in stated}
        yield from change_fields.description(
            drafted, is_normal=is_normal, needs_security=is_normal and self._is_production
        )
        by_helm = changes.strategy_of_helm(app, self._release, self._target)
        yield from change_fields.rollback(drafted.get("rollbackPlan"), by_helm)
        yield from change_fields.times(self._visit)

    def _fields_of_open_change(self, app: PageSession) -> Iterator[Field]:
        if self._change is None:
            return
        spec = self._change.spec
        is_draft = _SUBMISSIONS in self._lacks and spec.type is ChangeType.NORMAL
        if is_draft or "spec.risk.assessment" in self._lacks:
            yield replace(change_fields.ASSESSMENT, default=(spec.risk.assessment if spec.risk else None) or "")
        if "spec.impact.security" in self._lacks:
            yield change_fields.SECURITY
        if is_draft:
            yield change_fields.downtime(spec.impact.downtime if spec.impact else None)
        if is_draft or "spec.rollbackPlan" in self._lacks:
            by_helm = changes.strategy_of_helm(app, self._release, self._target)
            yield from change_fields.rollback(spec.dump().get("rollbackPlan"), by_helm)

    def _write(self, app: PageSession, values: Values) -> str:
        """Raise or complete the change if needed, create the promotion, and return its name."""
        name, named = self._release.metadata.name, None
        if self._raises:
            drafted = changes.draft(self._release, self._target, self._pattern)
            spec = changes.completed(drafted, self._statements(values))
            raised = create(app, ChangeRequest, changes.default_name(app, name, self._environment), spec.dump())
            named = raised["metadata"]["name"] if self._spent else None
        elif self._change is not None and self._lacks:
            self._complete(app, self._change, self._statements(values))
        promotion, _ = ensure_promotion(app, name, self._environment, named, PromotionAction.DEPLOY)
        return str(promotion["metadata"]["name"])

    def _complete(self, app: PageSession, change: ChangeRequest, statements: dict[str, Any]) -> None:
        name, generation = change.metadata.name, change.metadata.generation
        if patch := changes.edited_fields(change, statements):
            manifest = edit(app, CHANGE_REQUEST, app.api.get(CHANGE_REQUEST, self._stack, name), patch)
            generation = generation if app.is_dry_run else manifest["metadata"]["generation"]
        if _SUBMISSIONS in self._lacks:
            changes.submit_change(app, name, generation)

    def _statements(self, values: Values) -> dict[str, Any]:
        statements = {
            "title": values.get("title"),
            "reason": values.get("reason"),
            "risk": {"assessment": values.get("assessment")} if values.get("assessment") else None,
            "impact": {name: text for name in change_fields.IMPACTS if (text := values.get(name))},
            "rollbackPlan": rollback_plan(values),
            "schedule": change_fields.schedule(self._visit, values),
            "replaces": self._replaces.dump() if self._replaces else None,
            "together": self._together,
        }
        return {name: value for name, value in statements.items() if value}
