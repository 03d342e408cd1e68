"""A target with the promotion ``new`` at a chosen point. Tests reconcile nothing else, and only one pass at a time."""

import itertools
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import Analysis, AnalysisState
from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Condition, find
from lockflight.api.promotion import Execution, Phase, Promotion, PromotionStatus, WaveStatus
from lockflight.workflow.gates.gatherer import gather_fresh
from lockflight.workflow.promotions.execute import _new_run
from lockflight.workflow.promotions.reconcile import reconcile
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.runtime.state import RunningPromotion
from lockflight.workflow.targets.deployers.run import Run
from tests.fakes.clock import START
from tests.workflow.faults import Killed
from tests.workflow.measured import MeasuredWorld
from tests.workflow.world import INTEGRATION, PRODUCTION

SECOND, MINUTE, HOUR = timedelta(seconds=1), timedelta(minutes=1), timedelta(hours=1)
NOW = START + HOUR
"""When ``new`` is created. ``old`` has deployed 1.0.0 an hour before."""
RETRY = 30 * SECOND
DIGEST = "sha256:" + "d" * 64
API, WEB, TARGET = "payments-api", "payments-web", "payments-integration"
OLD, NEW = ({"api": version, "web": version} for version in ("1.0.0", "1.1.0"))
ROLLBACK = {"action": "Rollback"}
PAIR = {"api": {}, "web": {}}


class Site(MeasuredWorld):
    place = "integration"

    @property
    def deps(self) -> Deps:
        return self.process.deps

    def get(self, name: str = "new") -> Promotion:
        return self.cluster._parsed(self.cluster.stored()["Promotion", self.stack, name])

    @property
    def state(self) -> PromotionStatus:
        return self.get().status

    def outcome(self, name: str = "new") -> Condition:
        return find(self.get(name).status.conditions, reasons.SUCCEEDED)

    def sealed(self, action: AuditAction, name: str = "new") -> list[Mapping[str, Any]]:
        return [each.spec.facts for each in self.records(action) if each.spec.subject.name == name]

    def has_ended(self, phase: Phase, phrase: str = "", name: str = "new") -> bool:
        """In the status, and in the audit trail."""
        assert (self.get(name).status.phase, phrase in self.outcome(name).message) == (phase, True), self.outcome(name)
        return bool(self.sealed(AuditAction.FINISHED, name))

    async def versions(self) -> dict[str, str]:
        return await self.running(self.place)

    def set(self, name: str = "new", /, **status: Any) -> Promotion:
        """Change the status. Without fields, only the resource version changes. No watch has reported it yet."""
        promotion = self.get(name)
        return self.cluster.put(promotion.with_fields(status=promotion.status.with_fields(**status)))

    def set_execution(self, **fields: Any) -> Promotion:
        return self.set(execution=self.state.execution.with_fields(**fields))

    def add(self, field: str, **entry: Any) -> None:
        """Add a person's decision."""
        raw = self.cluster.raw("Promotion", self.stack, "new")
        stamps = {"by": "sam", "generation": raw["metadata"]["generation"], "planDigest": self.state.plan.digest}
        raw["status"].setdefault(field, []).append(stamps | entry)
        self.cluster.put(raw)

    def peer(self, name: str, started_at: datetime | None, spec: Mapping[str, Any] = {}, **status: Any) -> Promotion:
        """Another promotion into the target, which has left no revisions."""
        raw = self.cluster.raw("Promotion", self.stack, "new")
        metadata = {"name": name, "namespace": self.stack, "creationTimestamp": raw["metadata"]["creationTimestamp"]}
        self.cluster.put({"kind": "Promotion", "metadata": metadata, "spec": {**raw["spec"], **spec}})
        execution = Execution(holder="operator-1", fencing=1, started_at=started_at) if started_at else None
        return self.set(name, application=self.stack, execution=execution, **status)

    def abort(self) -> None:
        self.edit_before_watch("Promotion", "new", abort=True)

    async def freeze_all(self, on_running: str = "Abort", start: str = "2020-01-01T00:00:00", **spec: Any) -> None:
        freeze = {"reason": "stop", "timeZone": "UTC", "start": start, "onRunning": on_running, **spec}
        await self.create("FreezeWindow", "stop", freeze)

    def before(self, call: str, action: Callable[[], Awaitable[object] | None]) -> None:
        """Let something happen right before a call, such as ``upgrade payments-web`` or ``test``."""

        async def act() -> None:
            if isinstance(result := action(), Awaitable):
                await result

        if call == "test":
            self.helm.on_test = action
        else:
            self.faults.meanwhile[call] = act

    def interrupt(self, name: str = "new") -> None:
        """What the watch does when it sees an abort."""
        self.deps.executions.get(self.get(name).metadata.uid).aborted.set()

    async def under_emergency(self) -> None:
        """Name an emergency change, which can get debts, as the one that has permitted the promotion."""
        await self.emergency("chg", "payments-1.1.0")
        self.set(change="chg")

    async def owes_metrics(self) -> bool:
        return any(each["gate"] == "Metrics" for each in (await self.status("ChangeRequest", "chg")).get("debts", ()))

    def has_just_left(self, person: str) -> None:
        """Only a fresh review says that the person has no role anymore."""
        may = self.cluster.may

        async def unless_fresh(user: str, *question: Any, fresh: bool = True) -> bool:
            return not (fresh and user == person) and await may(user, *question)

        self.cluster.may = unless_fresh

    def lose_lease(self) -> None:
        self.leadership.leading = False

    async def seen(self, name: str = "new") -> Promotion:
        """The promotion in the store, once the watches have reported everything."""
        await self.watch()
        return self.deps.store.get(Promotion, self.stack, name)

    async def step(self, name: str = "new", *, after: timedelta = timedelta()) -> datetime | None:
        self.clock.advance(after)
        return await reconcile(self.deps, await self.seen(name))

    async def crash(self, before: str, name: str = "new") -> None:
        def die() -> None:
            raise Killed

        self.before(before, die)
        with pytest.raises(Killed):
            await self.step(name)
        self.helm.on_test = lambda: None

    async def run(self, name: str = "new") -> Run:
        read = await gather_fresh(self.deps, await self.seen(name))
        return _new_run(self.deps, read, read.gate_input.request.actual_promotion, RunningPromotion())

    def relabel(self, helm_release: str, **fields: Any) -> None:
        """Change the newest revision."""
        history = self.helm._kept[self.target(self.place), helm_release]
        history[-1] = replace(history[-1], revision=replace(history[-1].revision, **fields))

    def copy(self) -> Site:
        """With an empty audit trail, and an operator that only knows the plans. To change a chart, start another."""
        twin = Site()
        twin.place = self.place
        twin.clock.move_to(self.clock.now())
        twin.cluster.namespaces, twin.cluster.deployers = dict(self.cluster.namespaces), set(self.cluster.deployers)
        twin.helm._kept.update({key: list(history) for key, history in self.helm._kept.items()})
        twin.deps.plan_cache, twin.deps.process_key = self.deps.plan_cache, self.deps.process_key
        # Planning and parsing everything again would take a good part of each test's time.
        twin.cluster._versions = itertools.count(next(self.cluster._versions))
        for each in self.cluster.everything():
            key = (each.kind, each.metadata.namespace, each.metadata.name)
            raw = twin.cluster._objects[key] = dict(self.cluster._objects[key])
            raw["metadata"] = dict(raw["metadata"])
            twin.cluster._last_parsed[key] = raw, each.metadata.resource_version, each
        return twin


_PLAYED: dict[str, Site] = {}


async def _once(play: Callable[..., Awaitable[Site]], *arguments: object) -> Site:
    if (key := repr((play.__name__, arguments))) not in _PLAYED:
        _PLAYED[key] = await play(*arguments)
    return _PLAYED[key].copy()


async def _approve(site: Site, name: str, release: str, strategy: str) -> None:
    await site.settle()
    if site.place == "production":
        await site.change(name, release, strategy)
        await site.settle()
        await site.approve(name)
        await site.settle()


async def _history(place: str, is_empty: bool) -> Site:
    site = Site()
    site.place = place
    await site.environment(place, INTEGRATION if place == "integration" else PRODUCTION)
    if not is_empty:
        await _approve(site, "chg-old", await site.release("1.0.0", values=PAIR), "Uninstall")
        await site.promote("payments-1.0.0", place, name="old")
    await site.settle()
    site.clock.move_to(NOW - 10 * MINUTE)
    return site


async def _promoted(place: str, is_empty: bool, rules: Any, release: Any, spec: Any) -> Site:
    site = await _once(_history, place, is_empty)
    await site.edit("Environment", place, **rules)
    name = "payments-1.0.0"
    if spec.get("action") != "Remove":
        name = await site.release("1.1.0", **{"values": PAIR, **release})
    await _approve(site, "chg", name, "HelmRollback")
    if spec.get("action") == "Rollback":
        await site.promote(name, place, name="bad")
        await site.settle()
        name = "payments-1.0.0"
    site.clock.move_to(NOW)
    await site.promote(name, place, name="new", **spec)
    return site


async def _advanced(until: str, *arguments: object) -> Site:
    site = await _once(_promoted, *arguments)
    if until != "rest":
        await site.crash(until)
        return site
    await site.step()
    # Settling would move the clock.
    for each in site.cluster.everything():
        if each.kind != "Promotion":
            await site.process.process_key(key_of(each))
    return site


async def site_with(
    rules: Mapping[str, Any] = {},
    until: str = "",
    *,
    release: Mapping[str, Any] = {},
    place: str = "integration",
    spec: Mapping[str, Any] = {},
    is_empty: bool = False,
) -> Site:
    """``new`` promotes 1.1.0 over 1.0.0, or rolls that back, or removes 1.0.0. Production needs change ``chg``.

    ``until`` is the call before which the operator dies, or ``rest``. Without it, no operator has seen the promotion.
    """
    arguments = (place, is_empty, rules, release, spec)
    return await (_once(_advanced, until, *arguments) if until else _once(_promoted, *arguments))


def analysis(**fields: Any) -> Analysis:
    """It begins now, and needs a value of at most 1 after each of three minutes."""
    rule = {"name": "errors", "server": "main", "query": "rate(errors[1m])", "max": "1", "interval": "1m", "count": 3}
    progress = {"state": AnalysisState.RUNNING, "outage_timeout": "30m", "started_at": NOW, "next_at": NOW + MINUTE}
    return Analysis(**rule | progress | fields)


def waves(**states: str) -> tuple[WaveStatus, ...]:
    return tuple(WaveStatus(cluster=cluster, state=state, plan_digest=DIGEST) for cluster, state in states.items())
