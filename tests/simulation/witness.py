"""Stands at the operator's ports, and tells the judge in plain values what passes through them."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.keys import Key
from tests.simulation.judge import model as facts
from tests.simulation.judge import starts, statements, targets
from tests.workflow.process import Process

if TYPE_CHECKING:
    from tests.simulation.stage import Stage


@dataclass
class Attempt:
    succeeded: bool = False


class Onlooker(ABC):
    def __init__(self, stage: Stage) -> None:
        self.stage, self.model = stage, stage.model
        self.key: Key | None = None
        """What is being reconciled."""
        self.records: list[AuditRecord] = []
        self._on_record: dict[tuple[str, str], set[str]] = {}
        """Actions by the name of the subject and the target namespace."""

    def attach(self, process: Process) -> None:
        deps = process.deps
        deps.hub, deps.helm = _Hub(deps.hub, self), _Helm(deps.helm, self)
        deps.audit = AuditTrail(
            deps.hub,
            deps.clock,
            deps.options.root_namespace,
            deps.documents and deps.documents.archive,
            persons=BUILT_IN,
        )

    @property
    def promotion(self) -> Any:
        """The one that is being reconciled."""
        return self.model.promotions.get(self.key.name) if self.key and self.key.kind == "Promotion" else None

    def recorded(self, record: AuditRecord) -> None:
        spec = record.spec
        self.records.append(record)
        subject = spec.subject.name, spec.facts.get("namespace", "") if spec.subject.kind == "Promotion" else ""
        self._on_record.setdefault(subject, set()).add(spec.action.value)

    @abstractmethod
    def written(self, obj: object) -> None:
        """The operator has written a status."""

    @abstractmethod
    def version_in(self, values: Mapping[str, Any]) -> str:
        """The version to which these Helm values belong."""

    @abstractmethod
    def action(self, address: str, helm_release: str, version: str | None) -> AbstractAsyncContextManager[Attempt]:
        """Around everything that changes a component."""

    @abstractmethod
    def has_acted(self, address: str) -> None:
        """Helm has ended an action, and people have done what they do meanwhile."""

    @abstractmethod
    def tested(self, address: str, helm_release: str) -> None:
        """A Helm test has passed."""


class Witness(Onlooker):
    def version_in(self, values: Mapping[str, Any]) -> str:
        return values["greeting"]

    def has_acted(self, address: str) -> None:
        if self.promotion is not None:
            starts.has_acted(self.model, self.promotion, self.stage.place(address), self.stage.now())

    def tested(self, address: str, helm_release: str) -> None:
        if self.promotion is not None:
            component = self.stage.without_stack(helm_release)
            targets.tested(self.model, self.promotion, self.stage.place(address), component)

    def written(self, obj: object) -> None:
        if isinstance(obj, Promotion):
            self._promotion_written(obj)
        elif isinstance(obj, ChangeRequest) and obj.status.phase == "Closed":
            change = self.model.changes.get(obj.metadata.name)
            if change is not None and not change.is_closed:
                outcome = obj.status.dump().get("outcome")
                self.stage.log.append(f"    {change.name} is closed{f' as {outcome}' if outcome else ''}")
                statements.check_closed(self.model, change, outcome)

    def _promotion_written(self, obj: Promotion) -> None:
        stage, model, spec, status = self.stage, self.model, obj.spec, obj.status
        name, now = obj.metadata.name, stage.now()
        if name not in model.promotions:
            version = stage.without_stack(spec.release_ref.name)
            model.promotions[name] = facts.Promotion(name, spec.environment_ref.name, spec.action.value, version)
        promotion, phase = model.promotions[name], status.phase.value if status.phase else "Waiting"
        promotion.first_seen = promotion.first_seen or now
        place = stage.place(status.plan.namespace) if status.plan else None
        for wave in status.waves:
            if wave.state == "Deployed":
                targets.verified(model, promotion, facts.Place(promotion.environment, wave.cluster), now)
        if status.verified_at is not None and not status.waves:
            targets.verified(model, promotion, place, now)
        if phase == "Deploying" and place not in promotion.starts:
            promotion.change = model.changes.get((status.change or "").rpartition("/")[2])
            starts.started(model, promotion, place, now, self._shown_as_removed(promotion))
        if status.watch is not None:
            if status.watch.state != promotion.watch and status.watch.state != "Running":
                stage.log.append(f"    the watch period of {name} is {status.watch.state.value}")
            targets.watched(model, promotion, status.watch.state.value)
        if phase != promotion.phase and phase in facts.FINAL:
            stage.log.append(f"    {name} ends as {phase}")
        targets.entered(model, promotion, phase, now)

    def _shown_as_removed(self, promotion: facts.Promotion) -> frozenset[str] | None:
        """The components, and the claim, that approvers saw as removed; None if nobody was asked about this plan."""
        change = promotion.change
        if change is None or change.version != promotion.version:
            return None
        plans = self.stage.status("ChangeRequest", change.name).get("plans", ())
        removals = [each for plan in plans for each in plan.get("removals", ())]
        removed = [each["object"] for plan in plans for each in plan.get("changes", ()) if each["how"] == "Removed"]
        # What only a failed revision has is not among the changes.
        removed += [each["object"].replace("/", " ") for each in removals if each["effect"] == "Removed"]
        removed = [name for name in removed if "Deployment " in name]
        data = ["claim"] if {each["effect"] for each in removals} & {"Deleted", "Allowed"} else []
        return frozenset((*data, *(name.rpartition("-")[2].rstrip(")") for name in removed)))

    @asynccontextmanager
    async def action(self, address: str, helm_release: str, version: str | None) -> AsyncIterator[Attempt]:
        stage, promotion, attempt = self.stage, self.promotion, Attempt()
        place, component = stage.place(address), stage.without_stack(helm_release)
        stage.replaces_pods(address)
        subject = (promotion.name, address) if promotion else (place.environment, "")
        targets.before_action(
            self.model, promotion, place, component, version, self._on_record.get(subject, set()), stage.now()
        )
        try:
            yield attempt
        finally:
            runs = await stage.runs(place)
            # The operator may have been killed before it got the answer.
            had = self.model.targets[place].runs.get(component)
            is_gone = version is None and stage.is_uninstalled(address, helm_release)
            succeeded = attempt.succeeded or is_gone or had != runs.get(component) == version
            targets.after_action(self.model, place, component, version, runs, succeeded=succeeded)
            if succeeded:
                stage.overwritten(address, helm_release)
            what = f"sets {component} to {version}" if version else f"uninstalls {component}"
            who = promotion.name if promotion else "the operator"
            stage.log.append(f"    {who} {what} in {place}{'' if succeeded else ', which fails'}")


class _Port:
    """Passes on whatever it does not watch."""

    def __init__(self, port: Any, witness: Onlooker) -> None:
        self._port, self._witness = port, witness

    def __getattr__(self, name: str) -> Any:
        return getattr(self._port, name)


class _Hub(_Port):
    async def create(self, obj: Mapping[str, Any]) -> Any:
        return await self._witness.stage.request(f"create {obj['kind']}", lambda: self._create(obj))

    async def _create(self, obj: Mapping[str, Any]) -> Any:
        created = await self._port.create(obj)
        if isinstance(created, AuditRecord):
            self._witness.recorded(created)
        return created

    async def patch_status(self, kind: str, *arguments: Any, **options: Any) -> Any:
        async def call() -> Any:
            patched = await self._port.patch_status(kind, *arguments, **options)
            self._witness.written(patched)
            return patched

        return await self._witness.stage.request(f"patch {kind}", call)


class _Helm(_Port):
    async def upgrade(self, job: HelmJob) -> HelmResult:
        version = self._witness.version_in(job.values)
        return await self._act(job.namespace, job.helm_release, version, self._port.upgrade(job))

    async def rollback(self, namespace: str, name: str, number: int, *arguments: Any, **options: Any) -> HelmResult:
        recorded = await self._port.recorded(namespace, name, number)
        call = self._port.rollback(namespace, name, number, *arguments, **options)
        if recorded is None:
            return await call
        return await self._act(namespace, name, self._witness.version_in(recorded.values), call)

    async def uninstall(self, namespace: str, name: str, *arguments: Any, **options: Any) -> HelmResult:
        return await self._act(namespace, name, None, self._port.uninstall(namespace, name, *arguments, **options))

    async def _act(self, namespace: str, name: str, version: str | None, call: Any) -> HelmResult:
        result: HelmResult
        if self._witness.stage.dies_before_next_write():
            result = await call
            return result
        async with self._witness.action(namespace, name, version) as attempt:
            result = await call
            attempt.succeeded = result.outcome is HelmOutcome.SUCCEEDED
        await self._witness.stage.interrupt("Deploying")
        self._witness.has_acted(namespace)
        return result

    async def test(self, namespace: str, name: str, *arguments: Any) -> HelmResult:
        result: HelmResult = await self._port.test(namespace, name, *arguments)
        if result.outcome is HelmOutcome.SUCCEEDED:
            self._witness.tested(namespace, name)
        await self._witness.stage.interrupt("Verifying")
        return result
