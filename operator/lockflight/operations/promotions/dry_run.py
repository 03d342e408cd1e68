"""Refuses to create a promotion or a change that could only be rejected, and warns of one that would wait.

``DryRun`` evaluates the operator's gates in the command, on the objects that the person may read. A "spent" change is
one under which the promotion cannot start, for example because it was used already.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec
from lockflight.api.common import CREATOR_ANNOTATION, Meta
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment, Require
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Action, ChangeRef
from lockflight.api.release import Release
from lockflight.api.release_record import UNKNOWN_DIGEST
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.removals import RemovalOptions
from lockflight.api.standardchange import StandardChange
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import LEASE, get, list_all
from lockflight.operations.common.reading import readable_release
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import Scope, read_builds
from lockflight.policy.changes.bulk import change_name_in_stack, qualified_name
from lockflight.policy.common.commands import removal_flags
from lockflight.policy.common.gate_steps import raise_change
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import add_command
from lockflight.policy.common.verdicts import NamedVerdict, denied, format_utc
from lockflight.policy.gates.in_advance.refusals import change_refusal, only_waits, release_refusal
from lockflight.policy.gates.rejections import standing_rejection, with_ways_on
from lockflight.policy.promotions.gate_input import PartialInput, is_complete
from lockflight.policy.promotions.giving_way import incidents_ahead, place_kept, tests_for_changes
from lockflight.policy.promotions.urgency import is_on_call_work
from lockflight.policy.releases.routes.expected import SOMEBODY
from lockflight.policy.releases.way_ahead import environments_ahead

_PLANNED: Final = "planned"


@dataclass(frozen=True, slots=True)
class DryRunResult:
    """What is certain about a promotion before it exists. Changes are named as the promotion would name them."""

    refusal: NamedVerdict | None = None
    """Why it would be rejected under any change."""
    usable: tuple[str, ...] = ()
    """The changes that it would find, and under which it may start."""
    spent: Mapping[str, NamedVerdict] = field(default_factory=dict)
    """The changes under which the promotion would not start now, each with the verdict that says why."""

    @property
    def change_to_name(self) -> str | None:
        """The only usable change, if there are spent ones, too. Naming it keeps the operator from choosing those."""
        return self.usable[0] if self.spent and len(self.usable) == 1 else None


class DryRun:
    """Asks the operator's gates about the promotions of a release to an environment, before they are created.

    If the person may not read all that decides it, it finds nothing.
    """

    def __init__(
        self,
        app: Session,
        release: str,
        environment: str,
        action: Action = Action.DEPLOY,
        removal: RemovalOptions | None = None,
        planned: Release | None = None,
    ) -> None:
        """``planned`` stands in for the release if that does not exist yet."""
        self._app, self._environment, self._action, self._removal = app, environment, action, removal
        self._name, self._objects = release, read_for_gates(app, readable_release(app, release) or planned)
        self._is_planned = False
        if planned and self._objects and self._objects.store.get(Release, app.namespace, release) is None:
            meta = planned.metadata.with_fields(uid=f"{_PLANNED}-release", creation_timestamp=app.now())
            resolved = planned.with_fields(metadata=meta, status=planned.status.with_fields(digest=UNKNOWN_DIGEST))
            self._objects, self._is_planned = self._objects.including(resolved), True

    def foreseen(self, change: str | None = None) -> DryRunResult:
        """Return what is certain about a promotion under ``change``, or else under the one that the operator finds."""
        s = self._gate_input(change)
        if s is None:
            return DryRunResult()
        now, verdicts = self._app.now(), self._unread_bulk_changes(s, change)
        for found in s.objects.changes:
            name = change_name_in_stack(found, s.stack)
            # One that has ended only concerns the promotions that name it, or that have waited for it.
            if change is not None or not found.status.has_ended:
                verdicts[name] = change_refusal(s if change else self._gate_input(name) or s, now)
        return DryRunResult(
            release_refusal(s, now),
            tuple(name for name, verdict in verdicts.items() if verdict is None),
            {name: verdict for name, verdict in verdicts.items() if verdict is not None},
        )

    def is_on_call_work(self, change: str | None) -> bool:
        """Whether people on call may order the promotion under ``change``, or under the one that the operator finds."""
        s = self._gate_input(change)
        return s is not None and is_on_call_work(s)

    def note_displaced_tests(self) -> None:
        """Tell the person whose test a deployment ends."""
        s = self._gate_input(None) if self._action is Action.DEPLOY else None
        for other, _ in tests_for_changes(s, self._app.now()) if s is not None else ():
            self._app.note(
                f"! {other} has a change, and is still being tested in {self._environment}: once {self._name} is "
                "deployed there, that test ends, and has to be repeated"
            )
        if s is not None and (kept := place_kept(s, self._app.now())) is not None:
            self._app.note(
                f"! {kept.spec.release_ref.name} is approved, and has yet to be tested in {self._environment}: once "
                f"{self._name} is deployed there, it has lost that place"
            )

    def note_rejections(self) -> None:
        """Tell the person that the promotion will wait for a rejected sign-off."""
        s = self._gate_input(None)
        if s and is_complete(s) and s.release.status.rejections:
            verdict = standing_rejection(s)
            if verdict is not None:
                self._app.note(f"! it will wait, because {with_ways_on(verdict)}")

    def note_waiting_work(self, emergency: str) -> None:
        """Tell the person which promotions wait for an emergency."""
        for s in self._objects.waiting_promotions() if self._objects else ():
            for each in (each for each in incidents_ahead(s, self._app.now()) if each.name == emergency):
                until = format_utc(each.until)
                self._app.note(f"! promotion {s.request.name} waits for {emergency}, at most until {until}")

    def check(self, change: str | None = None) -> str | None:
        """The change that the promotion has to name. Raises CliError if it would never start."""
        foreseen = self.foreseen(change)
        self.refuse(foreseen.refusal)
        if change is not None and not (foreseen.usable or foreseen.spent):
            self._note_if_missing(change)
        if foreseen.usable or not foreseen.spent:
            return change or foreseen.change_to_name
        waiting = [name for name, refusal in foreseen.spent.items() if only_waits(refusal)]
        if not waiting:
            problem = "; ".join(each.verdict.message for each in foreseen.spent.values())
            raise CliError(f"{self._subject}: {problem}", advice=self._how_to_get_a_change(change))
        for name in waiting:
            self._app.note(f"! it will wait under change {name}: {foreseen.spent[name].verdict.with_command}")
        has_spent_others = len(waiting) == 1 and len(foreseen.spent) > 1
        return waiting[0] if has_spent_others else change

    def _note_if_missing(self, change: str) -> None:
        """Warn if the change does not exist. That is no error, as it may be created after its promotion."""
        if "/" in change:
            return
        try:
            with suppress(ForbiddenError):
                get(self._app, ChangeRequest, change)
        except NotFoundError as error:
            self._app.note(f"! it will wait for its change: {error}")

    def refuse(self, refusal: NamedVerdict | None) -> None:
        """Raise CliError for a refusal."""
        if refusal is None:
            return
        if not self._is_planned:
            msg = f"{self._subject}: {refusal.verdict.with_command}"
            raise CliError(msg)
        # There is no release yet that another version would have to replace.
        problem = add_command(
            refusal.verdict.message, (s for s in refusal.verdict.steps if s.action is not StepAction.END)
        )
        msg = f"{self._subject}: {problem}. Nothing was created, so the version is still free"
        lacks_source = refusal.gate == reasons.SOURCE
        raise CliError(msg, advice="name its source with --from-git, or --branch and --tag" if lacks_source else "")

    @property
    def has_one_way(self) -> bool:
        """Whether the way to production is fixed: no environment accepts any one of several upstream environments."""
        rules = self._objects.effective_environments.values() if self._objects else ()
        return all(each.spec.require is not Require.ANY for each in rules)

    def way(self, spec: ChangeRequestSpec, name: str) -> tuple[str, ...]:
        """The environments that the release still has to pass under a change, which need not exist yet."""
        stack = self._app.namespace
        meta = Meta(name=name, namespace=stack, uid=_PLANNED, generation=1, annotations={CREATOR_ANNOTATION: SOMEBODY})
        exists = self._objects is not None and self._objects.store.get(ChangeRequest, stack, name) is not None
        s = self._gate_input(name, None if exists else ChangeRequest(metadata=meta, spec=spec))
        if s is None or not is_complete(s):
            return ()
        return environments_ahead(s, self._app.now())

    def misfit(self, spec: ChangeRequestSpec, name: str | None = None) -> NamedVerdict | None:
        """Why nothing would start under a change that is about to be raised. ``name`` is for the message."""
        if self._objects is None:
            return None
        meta = Meta(name=name or _PLANNED, namespace=self._app.namespace, uid=_PLANNED, generation=1)
        if self._objects.store.get(ChangeRequest, meta.namespace, meta.name) is not None:
            # Raising it will fail for its name.
            return None
        s = self._gate_input(meta.name, ChangeRequest(metadata=meta, spec=spec))
        return change_refusal(s, self._app.now()) if s is not None else None

    def _gate_input(self, change: str | None, planned: ChangeRequest | None = None) -> PartialInput | None:
        stack = self._app.namespace
        objects = self._objects.including(planned) if self._objects and planned else self._objects
        release = objects.store.get(Release, stack, self._name) if objects else None
        if objects is None or release is None:
            return None
        namespace, _, name = (change or "").rpartition("/")
        request = Request(
            stack=stack,
            release=self._name,
            environment=self._environment,
            action=self._action,
            removal=self._removal,
            # The API server checks the name.
            change=ChangeRef.model_construct(name=name, namespace=namespace or None) if change else None,
            previewed_at=self._app.now(),
        )
        return objects.forecast_input(release, self._environment, request).gate_input

    def _unread_bulk_changes(self, s: PartialInput, change: str | None) -> dict[str, NamedVerdict | None]:
        """What the release's status tells about the bulk changes that the person may not read."""
        if self._objects is None or s.release is None or self._action is not Action.DEPLOY:
            return {}
        root, verdicts = self._app.root, dict[str, NamedVerdict | None]()
        for each in s.release.status.bulk_changes or ():
            name = qualified_name(root, each.name)
            is_unread = self._objects.store.get(ChangeRequest, root, each.name) is None
            if is_unread and self._environment in each.environments and change in (None, name):
                message = f"it has already succeeded there under bulk change {name}"
                used = denied(reasons.APPROVAL_USED, message, raise_change(s.request, s.release.spec.application))
                verdicts[name] = (
                    NamedVerdict(reasons.CHANGE_CONTROL, used) if self._environment in each.used_in else None
                )
        return verdicts

    @property
    def _subject(self) -> str:
        if self._action is Action.REMOVE:
            return f"{self._name} cannot be removed from {self._environment}"
        if self._action is Action.ROLLBACK:
            return f"{self._environment} cannot go back to {self._name}"
        return f"{self._name} cannot be promoted to {self._environment}"

    def _how_to_get_a_change(self, named: str | None) -> str:
        app, place = self._app, f"--env {self._environment}"
        others = self.foreseen().usable if named else ()
        if len(others) == 1 and self._action is Action.DEPLOY:
            return f"run {app.command(f'promote {self._name} {place} --change {others[0]}')}"
        release = self._objects.store.get(Release, app.namespace, self._name) if self._objects else None
        application = release.spec.application if release else "APPLICATION"
        if self._action is Action.REMOVE:
            place += removal_flags(self._removal)
            return f"run {app.command(f'remove {application} {place} --reason WHY --assessment RISK')}"
        if self._action is Action.ROLLBACK:
            return (
                f"run {app.command(f'rollback {application} {place} --to {self._name} --reason WHY --assessment RISK')}"
            )
        new = new_change_command(app, self._name, self._environment)
        return f"run {new}, then {app.command(f'promote {self._name} {place}')}"


def new_change_command(app: Session, release: str, environment: str) -> str:
    """The command that raises a normal change."""
    return app.command(f"change new --release {release} --env {environment} --assessment RISK --security-impact IMPACT")


def read_for_gates(app: Session, release: Release | None) -> StackObjects | None:
    """The objects from which gates deny. None if the person cannot read all rules, or one of the objects."""
    stack, root, objects = app.namespace, app.root, list[AnyObject]()
    namespaces = tuple(dict.fromkeys((stack, root)))
    try:
        # Without any of the rules, a gate may seem stricter than it is.
        for namespace in namespaces:
            objects += list_all(app, Environment, namespace)
            objects += list_all(app, ReleaseCalendar, namespace)
            objects += list_all(app, StandardChange, namespace)
        # Promotions are read before changes, whose status follows from them.
        objects += read_builds(app, stack, Scope(release) if release else None, objects)
        objects += list_all(app, ChangeRequest, stack)
    except ForbiddenError:
        return None
    for namespace in namespaces:
        with suppress(ForbiddenError):
            objects += list_all(app, Delegation, namespace)
    with suppress(ForbiddenError):
        objects += list_all(app, ChangeRequest, root) if root != stack else ()
    if app.unreadable or _is_operator_elsewhere(app, root):
        return None
    return StackObjects(stack, root, objects, app.now())


def _is_operator_elsewhere(app: Session, root: str) -> bool:
    """Whether no operator has run in ``root``. Then the baselines, which may permit more, were not read."""
    try:
        with suppress(ForbiddenError):
            app.api.lease(root, LEASE)
    except NotFoundError:
        return True
    return False
