"""Makes Argo CD or Flux (a "tool") apply one artifact, and hands a component from one deployer to the next.

To "pin" is to write the artifact's digest into the tool's object, such as an Application, and to wait until the tool
has applied it. To "unpin" makes the tool stop applying anything.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from secrets import token_hex
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest, format_duration
from lockflight.api.deployer import DeployerType, Tool
from lockflight.memory.places import mostly_waiting
from lockflight.policy.history.running_revisions import running_revision
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, Revision
from lockflight.policy.promotions.pruning import annotations_to_unspare, metadata_to_spare
from lockflight.policy.targets.deployers.central import (
    DeliveredObjects,
    misdirected,
    nothing_arrived,
    returns_from_failure,
)
from lockflight.policy.targets.deployers.handover import managed_by, revisions_in_effect
from lockflight.policy.targets.deployers.objects import ApplyRequest, Failed, Patch, Pending, Site, Step, ToolObjects
from lockflight.policy.targets.drift.field_managers import FIELD_MANAGERS
from lockflight.policy.targets.drift.ownership import metadata_to_adopt, owner_of
from lockflight.ports.errors import ConflictError, GoneError, RefusedError, UnreachableError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.workflow.runtime.deps import Deps, ToolAction
from lockflight.workflow.targets.clusters.readiness import observe_tool
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata

_FIRST_PAUSE: Final = timedelta(milliseconds=25)
_PAUSE_GROWTH: Final = 1.1
"""Each pause is a tenth longer, so the end of a step is noticed late by at most a tenth of its duration."""
_MAX_PAUSE: Final = timedelta(seconds=3)
_CONFIRMS_WITHIN: Final = timedelta(minutes=1)
_NOTHING_TO_UNPIN: Final = (
    reasons.TOOL_NOT_INSTALLED,
    reasons.TOOL_OBJECT_MISSING,
    reasons.TOOL_OBJECT_WITHOUT_CONSENT,
)
_IMMEDIATE_ATTEMPTS: Final = 3
"""How often in a row an object is patched without a pause."""


@dataclass(frozen=True, slots=True)
class Transfer:
    """The existing objects that a component gives up or gets with its next revision."""

    spared: tuple[Ref, ...] = ()
    """Objects that the deployer must not delete, because they hold data, or another component gets them."""
    delayed: tuple[Ref, ...] = ()
    """Objects that are deleted later, because pods may still use them."""
    taken: Mapping[Ref, str] = field(default_factory=dict)
    """Objects that the component gets, with the Helm release that has each of them; none for a former hook."""
    donors: tuple[Component, ...] = ()
    """The components whose tools would take them back."""

    def __bool__(self) -> bool:
        return bool(self.spared or self.delayed or self.taken)


@dataclass(frozen=True, slots=True)
class Component:
    """One component in one target, with its history."""

    stack: str
    environment: str
    namespace: str
    helm_release: str
    revisions: tuple[Revision, ...]
    tool_object: str = ""
    """The name of the tool's objects in the promotion's status, if it has one yet."""
    transfer: Transfer = field(default_factory=Transfer, compare=False)

    @property
    def in_effect(self) -> tuple[Revision, ...]:
        """The revisions that may have left something in the target."""
        return revisions_in_effect(self.revisions, self.helm_release)

    @property
    def running(self) -> Revision | None:
        """The revision that runs."""
        return running_revision(self.revisions, self.helm_release)

    @property
    def has_unfinished_revision(self) -> bool:
        """Whether a revision has failed since the one that runs, or is being applied."""
        return any(each != self.running for each in self.in_effect)

    @property
    def tools(self) -> tuple[Tool, ...]:
        """The tools that may still apply it."""
        return tuple(dict.fromkeys(r.tool for r in self.in_effect if r.tool is not None))

    def revision(self, number: int) -> Revision:
        """One of its revisions. A rollback to one that no longer exists fails with a message that says so."""
        found = (r for r in self.revisions if (r.helm_release, r.revision) == (self.helm_release, number))
        return next(found, Revision(self.helm_release, number, HelmStatus.UNKNOWN, tool=next(iter(self.tools), None)))

    def site(self, tool: Tool) -> Site:
        """Return the "site", which says where ``tool`` finds its objects for this component."""
        return Site(self.stack, self.environment, self.namespace, self.helm_release, tool, self.tool_object)


class ActionError(Exception):
    """Ends an action."""

    def __init__(self, message: str, outcome: HelmOutcome = HelmOutcome.FAILED) -> None:
        super().__init__(message)
        self.outcome = outcome

    @staticmethod
    def of(error: ActionError | RefusedError | ConflictError) -> ActionError:
        """The error itself, or the one for a request that the API server has refused."""
        return error if isinstance(error, ActionError) else ActionError(f"the API server refused a request: {error}")

    def result(self, revision: int = 0) -> HelmResult:
        """The result of the action. An artifact has no values from Secrets, so the message can be shown."""
        return HelmResult(self.outcome, str(self), revision, summary=str(self))


class Action:
    """One action on a component. All of its steps share a deadline, and end with ActionError when it is canceled."""

    def __init__(self, deps: Deps, component: Component, timeout: timedelta, state: ToolAction) -> None:
        self._deps = deps
        self._component = component
        self._timeout = timeout
        self._deadline: datetime = deps.clock.now() + timeout
        self._state = state
        self._sits_out_outages = False

    def sit_out_outages(self) -> None:
        """From now on, ``until`` raises UnreachableError only once the time is up."""
        self._sits_out_outages = True

    def check_canceled(self) -> None:
        """Raise ActionError if the action was canceled. Call it before each change."""
        if self._state.canceled.is_set():
            msg = "canceled"
            raise ActionError(msg, HelmOutcome.CANCELED)

    async def until(self, subject: str, check: Callable[[], Awaitable[Pending | Failed | None]]) -> None:
        """Repeat ``check`` until nothing is pending. ``subject`` begins the messages."""
        clock, pause = self._deps.clock, _FIRST_PAUSE
        self.check_canceled()
        with mostly_waiting():
            while (found := await self._ask(check)) is not None:
                message = f"{subject}: {found.message}"
                self._state.subject, self._state.waits_for = subject, message
                if isinstance(found, Failed):
                    raise ActionError(message)
                if clock.now() >= self._deadline:
                    msg = f"{message} (gave up after {format_duration(self._timeout)})"
                    raise ActionError(msg)
                await self._deps.sleep_unless(self._state.canceled, pause)
                self.check_canceled()
                pause = min(pause * _PAUSE_GROWTH, _MAX_PAUSE)
        self._state.subject = self._state.waits_for = ""

    async def apart(self, subject: str, work: Callable[[], Awaitable[HelmResult]]) -> HelmResult:
        """Run a step that has timeouts of its own, such as hooks. The other steps keep their time."""
        self.check_canceled()
        began_at = self._deps.clock.now()
        self._state.subject = self._state.waits_for = subject
        result = await work()
        self._deadline += self._deps.clock.now() - began_at
        self._state.subject = self._state.waits_for = ""
        return result

    async def pin(self, tool: Tool, name: str, request: ApplyRequest) -> None:
        """Pin an artifact in the object ``name``, and wait until the tool has applied it."""

        def step(objects: ToolObjects | PlanProblem) -> Step:
            if isinstance(objects, PlanProblem):
                return Failed(objects.message)
            problem, following = objects.problem(), objects.pin(request)
            if problem is None or (problem.reason == reasons.TOOL_SUSPENDED and isinstance(following, Patch)):
                # A suspended tool is pinned, too, so that it does not apply a failed revision when it is resumed.
                return following
            return Pending(problem.message)

        site = replace(self._component.site(tool), name=name)
        await self._drive(site, f"{tool.type.product} ({tool.namespace}/{name})", step)

    async def deliver(self, tool: Tool, name: str, request: ApplyRequest, delivery: DeliveredObjects) -> None:
        """Pin an artifact. A central Argo CD could deploy to the wrong cluster, so check that the objects arrived."""
        if not (delivery.stamp and delivery.refs):
            await self.pin(tool, name, request)
            return
        site = replace(self._component.site(tool), name=name)
        is_untouched = await self._is_untouched(request, delivery)
        try:
            await self.pin(tool, name, replace(request, waits_for_destination=not is_untouched))
        except ActionError as error:
            if error.outcome is HelmOutcome.CANCELED:
                raise
            # What kept the failed revision from the target need not keep the rollback from succeeding.
            if is_untouched and await self._has_tried(site, request) and await self._is_untouched(request, delivery):
                return
            if await self._arrived(delivery):
                raise
            msg = f"{error}; {nothing_arrived(site)}"
            raise ActionError(msg) from error
        if not await self._arrived(delivery):
            raise ActionError(misdirected(site))

    async def unpin_tools(self, keep: Tool | None = None, *, wait: bool = True) -> None:
        """Stop the tools of earlier revisions, except ``keep``, from applying those again.

        The action fails if a tool may still be pinned, because it could deploy its old digest at any later time. A tool
        that does not soon confirm the end of its sync is taken to be down. Without ``wait``, no confirmation is needed.
        """
        clock = self._deps.clock
        confirm_by = clock.now() + min(_CONFIRMS_WITHIN, self._timeout / 2)

        def step(objects: ToolObjects | PlanProblem) -> Step:
            if isinstance(objects, PlanProblem):
                return None if objects.reason in _NOTHING_TO_UNPIN else Failed(objects.message)
            return objects.unpin(wait=wait and clock.now() < confirm_by)

        for tool in self._component.tools:
            if keep is None or tool != keep.without_repository:
                subject = f"{tool.type.product} still deploys it"
                await self._drive(self._component.site(tool), subject, step)

    async def take_fields(self, refs: Sequence[Ref], deployer: DeployerType) -> list[Manifest]:
        """Give ``deployer`` the fields that other deployers own in these objects. Returns those that exist."""
        target, namespace = self._deps.target, self._component.namespace
        live: list[Manifest] = []

        async def attempt() -> Pending | None:
            live[:] = (await target.live(namespace, refs, pods=False)).objects.values() if refs else ()
            changes = ((obj, managed_by(obj, FIELD_MANAGERS[deployer])) for obj in live)
            writes = [target.own_fields(namespace, obj, fields) for obj, fields in changes if fields is not None]
            errors = [error for error in await asyncio.gather(*writes, return_exceptions=True) if error is not None]
            for error in errors:
                if not isinstance(error, ConflictError | GoneError):
                    raise error
            return Pending(str(errors[0])) if errors else None

        await self.until(f"handing the objects to {deployer.product}", attempt)
        return live

    async def transfer_objects(self, deployer: DeployerType, *, checks_owner: bool = False) -> None:
        """Mark the objects that the component gives up, so that they are not deleted, and unmark those that it gets.

        With ``checks_owner``, the deployer refuses another component's objects, so they are also annotated as this
        one's. Otherwise, their annotation keeps saying which component applied them last.
        """
        deps, component, transfer = self._deps, self._component, self._component.transfer
        namespace = component.namespace
        for donor in transfer.donors:
            await Action(deps, donor, self._timeout, self._state).unpin_tools()
        if deployer is DeployerType.ARGO_CD and (transfer.spared or transfer.delayed):
            # Argo CD's self-healing would remove the marks that spare the objects.
            await self.unpin_tools()
        self.check_canceled()
        await edit_metadata(deps, namespace, transfer.spared, lambda _, live: metadata_to_spare(live))
        with suppress(RefusedError):
            await edit_metadata(deps, namespace, transfer.delayed, lambda _, live: metadata_to_spare(live))

        def take(ref: Ref, live: Manifest) -> Manifest | None:
            if owner_of(live, namespace_in(namespace)) != transfer.taken[ref]:
                return None
            metadata = metadata_to_adopt(namespace_in(namespace), component.helm_release) if checks_owner else {}
            annotations = {**metadata.get("annotations", {}), **annotations_to_unspare(live)}
            return {**metadata, "annotations": annotations} if annotations else None

        await edit_metadata(deps, namespace, tuple(transfer.taken), take)

    async def _ask(self, check: Callable[[], Awaitable[Pending | Failed | None]]) -> Pending | Failed | None:
        try:
            return await check()
        except UnreachableError as error:
            if not self._sits_out_outages or self._deps.clock.now() >= self._deadline:
                raise
            return Pending(str(error))

    async def _arrived(self, delivery: DeliveredObjects) -> int:
        live = await self._deps.target.live(self._component.namespace, delivery.refs, pods=False)
        return delivery.arrived(live.objects)

    async def _is_untouched(self, request: ApplyRequest, delivery: DeliveredObjects) -> bool:
        """Whether the request takes back a revision that has changed none of the objects."""
        is_return = returns_from_failure(self._component.in_effect, request.digest)
        return is_return and await self._arrived(delivery) == len(delivery.refs)

    async def _has_tried(self, site: Site, request: ApplyRequest) -> bool:
        """Whether the tool is done with all earlier requests, and can only apply this one."""
        found = await observe_tool(self._deps, site)
        return not isinstance(found, PlanProblem) and found.pinned == found.applied == request.digest

    async def _drive(self, site: Site, subject: str, step: Callable[[ToolObjects | PlanProblem], Step]) -> None:
        """Read the tool's objects, and apply the patch that ``step`` returns, until it is done or has failed."""
        tools = self._deps.tools

        async def advance() -> Pending | Failed | None:
            for _ in range(_IMMEDIATE_ATTEMPTS):
                found = step(await observe_tool(self._deps, site))
                if not isinstance(found, Patch):
                    return found
                self.check_canceled()
                try:
                    await tools.patch(site, found)
                except ConflictError, GoneError:
                    continue
            return Pending(
                "its object keeps changing: check that nothing else, such as Git, writes what Lockflight pins"
            )

        await self.until(subject, advance)


@contextmanager
def action_on(deps: Deps, component: Component, timeout: timedelta) -> Iterator[Action]:
    """An action that ``deps.cancel_action`` can cancel."""
    key = component.namespace, component.helm_release
    state = deps.tool_actions[key] = ToolAction()
    try:
        yield Action(deps, component, timeout, state)
    finally:
        deps.tool_actions.pop(key, None)


def request_for(deps: Deps, repository: str, digest: str) -> ApplyRequest:
    """A request that differs from all earlier ones."""
    now = f"{deps.clock.now():%Y-%m-%dT%H:%M:%SZ}"
    return ApplyRequest(repository, digest, f"{now}-{token_hex(4)}", now)
