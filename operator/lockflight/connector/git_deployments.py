"""Shows promotions as deployments on the Git server. It writes nothing to the cluster, so nothing ever waits for it."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

import structlog
from pydantic import ValidationError

from lockflight.api.common import API_VERSION, Tier
from lockflight.api.environment import Environment
from lockflight.api.git_servers import find_git_server
from lockflight.api.kinds import Kind
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.connector.git_logins import GitLogins
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.supply_chain.git import repository_name
from lockflight.policy.supply_chain.reviews.claims import allows_repository
from lockflight.policy.supply_chain.reviews.origin import claimed_commit, source_of
from lockflight.ports.errors import NotLeaderError, PortError, UnreachableError
from lockflight.ports.git_deployments import DeploymentLog, DeploymentState, GitDeployment
from lockflight.ports.git_servers import RateLimitError
from lockflight.ports.kubernetes import Hub
from lockflight.ports.operator import Clock

log = structlog.get_logger()

MAX_AGE_OF_NEWS: Final = timedelta(hours=1)
"""An older promotion creates no deployment, so that switching this on does not flood the server."""
MAX_AGE: Final = timedelta(days=1)
PACE: Final = timedelta(seconds=3)
"""The pause between two reports, each of which makes up to three writes. GitHub accepts 80 a minute."""
FIRST_PAUSE: Final = timedelta(seconds=30)
MAX_PAUSE: Final = timedelta(minutes=30)
_TICK: Final = timedelta(seconds=1)
_WAVES: Final = {
    "Deployed": DeploymentState.SUCCEEDED,
    "RolledBack": DeploymentState.FAILED,
    "Failed": DeploymentState.FAILED,
}


@dataclass(frozen=True, slots=True)
class _Shown:
    """What a promotion should show for one cluster."""

    stack: str
    promotion: str
    uid: str
    environment: str
    release: str
    action: Action
    target: str
    """The name of the environment on the Git server."""
    started_at: datetime
    state: DeploymentState


@dataclass(slots=True)
class _Report:
    shown: _Shown
    may_create: bool
    retry_at: datetime | None
    """None once it is done."""
    expires_at: datetime
    pause: timedelta = FIRST_PAUSE


class GitDeployments:
    """Receives the watch of promotions, and reports each change of state, one at a time."""

    def __init__(
        self, hub: Hub, root: str, logins: GitLogins[DeploymentLog], clock: Clock, pages_url: str | None
    ) -> None:
        self.failures = Counter(dict.fromkeys((e.host for e in logins.entries if e.deployments_secret_name), 0))
        """By host, with an entry for each that gets deployments."""
        self._hub, self._root, self._logins, self._clock, self._pages_url = hub, root, logins, clock, pages_url
        self._reports: dict[tuple[str, str], list[_Report]] = {}
        """By the namespace and name of a promotion."""
        self._paused_until: dict[str, datetime] = {}
        """By host."""

    # Watches

    def put(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """The promotion exists, with this content."""
        name, now = (manifest["metadata"]["namespace"], manifest["metadata"]["name"]), self._clock.now()
        known = {report.shown: report for report in self._reports.pop(name, ())}
        with suppress(ValidationError):
            promotion = Promotion.model_validate({"apiVersion": API_VERSION, "kind": kind.name, **manifest})
            ages = {shown: now - (ended_at or now) for shown, ended_at in _to_show(promotion)}
            if reports := [
                known.get(shown) or _Report(shown, age < MAX_AGE_OF_NEWS, now, now + MAX_AGE)
                for shown, age in ages.items()
                if age < MAX_AGE
            ]:
                self._reports[name] = reports

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """The promotion was deleted."""
        del kind
        self._reports.pop((namespace, name), None)

    def keep_only(self, kind: Kind, namespace: str | None, names: Collection[tuple[str, str]]) -> None:
        """Only these promotions exist."""
        del kind, namespace
        for name in self._reports.keys() - set(names):
            del self._reports[name]

    # Work

    async def run(self, fence: Callable[[], None]) -> None:
        """Until cancelled. ``fence`` raises NotLeaderError unless this process may write."""
        try:
            while True:
                has_reported = False
                with suppress(NotLeaderError):
                    fence()
                    has_reported = await self.step()
                await self._clock.sleep(PACE if has_reported else _TICK)
        finally:
            await self._logins.close()

    async def step(self) -> bool:
        """Make the reports that are due, up to the first that goes to a server. Returns whether one did."""
        now = self._clock.now()
        due = [report for report in self._open_reports() if report.retry_at and report.retry_at <= now]
        for report in sorted(due, key=lambda each: (not each.may_create, each.shown.started_at)):
            report.retry_at = None
            if now < report.expires_at and await self._attempt(report):
                return True
        return False

    def _open_reports(self) -> Iterator[_Report]:
        return (report for reports in self._reports.values() for report in reports if report.retry_at)

    async def _attempt(self, report: _Report) -> bool:
        shown, host = report.shown, "unknown"
        try:
            repository, deployment = await self._deployment(shown) or ("", None)
            entry = find_git_server(self._logins.entries, repository)
            if deployment is None or entry is None or entry.deployments_secret_name is None:
                return False
            host = entry.host
            if (until := self._paused_until.get(host)) and self._clock.now() < until:
                report.retry_at = until
                return False
            server = await self._logins.server(entry, entry.deployments_secret_name)
            await server.report(repository.partition("/")[2], deployment, may_create=report.may_create)
        except Exception as error:  # noqa: BLE001 - whatever it is, it must not end the connector's other work
            self._failed(report, host, error)
        else:
            self._drop_replaced(shown)
        return True

    def _failed(self, report: _Report, host: str, error: Exception) -> None:
        problem = str(error) if isinstance(error, PortError) else f"internal error ({type(error).__name__})"
        shown = report.shown
        log.warning("the deployment cannot be reported", stack=shown.stack, promotion=shown.promotion, problem=problem)
        self.failures[host] += 1
        now = self._clock.now()
        report.retry_at, report.pause = now + report.pause, min(2 * report.pause, MAX_PAUSE)
        if isinstance(error, UnreachableError):
            self._paused_until[host] = error.until if isinstance(error, RateLimitError) else now + FIRST_PAUSE

    def _drop_replaced(self, latest: _Shown) -> None:
        """Drop the reports of earlier successes, which would show as what runs if they arrived late."""
        for report in self._open_reports() if latest.state is DeploymentState.SUCCEEDED else ():
            is_earlier = report.shown.target == latest.target and report.shown.started_at < latest.started_at
            if is_earlier and report.shown.state is DeploymentState.SUCCEEDED:
                report.retry_at = None

    async def _deployment(self, shown: _Shown) -> tuple[str, GitDeployment] | None:
        """Return the repository (``HOST/OWNER/NAME``) and the report; None unless ``entry.repositories`` has it."""
        environment = await self._hub.get("Environment", shown.stack, shown.environment)
        releases = await self._with_bases(shown.stack, shown.release)
        if not isinstance(environment, Environment) or shown.release not in releases:
            return None
        baselines = (each for each in await self._hub.list("Environment", self._root) if isinstance(each, Environment))
        spec = merge_baseline(environment, baseline_for_tier(baselines, environment.spec.tier), ()).spec
        release = releases[shown.release]
        source, commit = source_of(release, releases), claimed_commit(release, releases)
        if source is None or commit is None or not allows_repository(spec.entry, source.repository):
            return None
        verb = "Rollback to" if shown.action is Action.ROLLBACK else "Deployment of"
        pages = self._pages_url
        return repository_name(source.repository or "") or "", GitDeployment(
            key=shown.uid,
            environment=shown.target,
            is_production=spec.tier is Tier.PRODUCTION,
            commit=commit,
            branch=source.branch,
            tag=source.tag,
            started_at=shown.started_at,
            state=shown.state,
            description=f"{verb} {release.spec.application} {release.spec.version}",
            url=f"{pages.rstrip('/')}/promotions/{shown.stack}/{shown.promotion}" if pages else "",
        )

    async def _with_bases(self, stack: str, name: str | None) -> dict[str, Release]:
        """Return the release and those that it is based on (``spec.basedOn``), by name."""
        releases: dict[str, Release] = {}
        while (
            name and name not in releases and isinstance(found := await self._hub.get("Release", stack, name), Release)
        ):
            releases[name] = found
            name = found.spec.based_on.name if found.spec.based_on else None
        return releases


def _to_show(promotion: Promotion) -> Iterator[tuple[_Shown, datetime | None]]:
    """Yield what the promotion should show for each cluster, with the time at which it ended there."""
    meta, spec, status = promotion.metadata, promotion.spec, promotion.status
    state, ended_at = _state_of(promotion), _ended_at(promotion)
    parts: list[tuple[str | None, datetime, DeploymentState, datetime | None]] = [
        (wave.cluster, wave.started_at, _WAVES.get(wave.state, state), wave.verified_at or ended_at)
        for wave in status.waves
        if wave.started_at and wave.state not in ("Pending", "Unchanged", "NotStarted")
    ]
    if status.execution and not status.waves:
        parts.append((None, status.execution.started_at, state, ended_at))
    for cluster, started_at, own, own_end in parts if spec.action is not Action.REMOVE else ():
        shown = _Shown(
            stack=meta.namespace,
            promotion=meta.name,
            uid=meta.uid,
            environment=spec.environment_ref.name,
            release=spec.release_ref.name,
            action=spec.action,
            target="/".join(filter(None, (spec.environment_ref.name, meta.namespace, status.application, cluster))),
            started_at=started_at,
            state=own,
        )
        yield shown, own_end


def _state_of(promotion: Promotion) -> DeploymentState:
    """Return the state to show. A verified release counts as succeeded, whatever became of its sign-off."""
    status = promotion.status
    if status.phase is None or not (status.phase.final or status.phase is Phase.AWAITING_SIGN_OFF):
        return DeploymentState.RUNNING
    if status.phase in (Phase.FAILED, Phase.ROLLED_BACK):
        return DeploymentState.FAILED
    has_run = status.verified_at is not None and not (status.execution and status.execution.remediation)
    return DeploymentState.SUCCEEDED if has_run or status.phase is Phase.SUCCEEDED else DeploymentState.CANCELED


def _ended_at(promotion: Promotion) -> datetime | None:
    """When the deployment ended, which may be days before the sign-off."""
    status = promotion.status
    asked = (entry.at for entry in status.history if entry.phase is Phase.AWAITING_SIGN_OFF)
    return next(asked, status.finished_at)
