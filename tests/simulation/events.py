"""What happens to people: time, failures, outages, crashes, and the loss of the hub. Only in memory."""

from datetime import timedelta

from lockflight.connector.importer import IMPORT_INTERVAL
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.workflow.targets.access.selftest import check_everything
from tests.fakes import FakeHelm
from tests.simulation.judge.model import FINAL, PRODUCTION, UAT, Place, Release
from tests.simulation.memory import MemoryStage
from tests.simulation.people import People
from tests.workflow.faults import Kind, Strike

_TROUBLES = {
    "metrics": ("the metrics server goes down", "the metrics server is back"),
    "tickets": ("the change system goes down", "the change system is back"),
    "blackouts": ("the blackouts can no longer be read", "the blackouts can be read again"),
    "registry": ("the registry goes down", "the registry is back"),
    "git": ("the Git server goes down", "the Git server is back"),
    "eu": ("cluster eu stops answering", "cluster eu is back"),
    "us": ("cluster us stops answering", "cluster us is back"),
    "rights": ("the deployer loses its rights", "the deployer has its rights again"),
    "server": ("Argo CD's server may write as the deployer", "Argo CD's server may no longer write as the deployer"),
    "access": ("developers get the right to edit production", "developers lose the right to edit production"),
    "policies": ("the guard of production is switched off", "the guard of production is back"),
}
_STRIKES = {
    "before": "be killed before",
    "during": "be killed during",
    "after": "be killed after",
    "lost": "get no answer to",
}
_EDIT = {"apiGroups": ["apps"], "resources": ["deployments"], "verbs": ["patch"]}


class Events(People):
    stage: MemoryStage
    _backup: dict[str, tuple[int, set[str], int]]
    """Edition, editors, and hold of each change when the last backup was made."""
    _releases_in_backup: dict[str, Release]

    async def wait(self, minutes: int) -> str:
        # A verification that is only made up for afterwards never meets a sample that is still on its way.
        for part in (1, minutes - 1) if self.model.rules.metrics else (minutes,):
            await self.stage.wait(timedelta(minutes=part))
        unit, size = next(each for each in (("days", 1440), ("hours", 60), ("minutes", 1)) if minutes >= 2 * each[1])
        return f"{minutes // size} {unit} pass"

    async def error_rate(self, value: float | None, cluster: str | None = None) -> str:
        cluster = cluster if cluster in self.model.rules.clusters else None
        self.stage.error_rates.append((self.stage.now(), cluster, value))
        what = "there are no metrics" if value is None else f"the error rate is {value:.0%}"
        return f"from now on, {what}{f' in {cluster}' if cluster else ''}"

    async def fail(self, component: str) -> str:
        self.stage.world.helm.fail(f"{self.stage.stack}-{component}")
        return f"the next action on {component} is going to fail"

    async def fail_tests(self, failing: bool = True) -> str:
        helm = self.stage.world.helm
        (helm.fail_test if failing else helm.pass_test)(f"{self.stage.stack}-app")
        return f"from now on, the test of app {'fails' if failing else 'passes'}"

    async def lose_tests(self, lost: bool = True) -> str | None:
        without, name = self.stage.world.helm.without_tests, f"{self.stage.stack}-"
        if bool(without) == lost:
            return None
        without.symmetric_difference_update({f"{name}app", f"{name}web"})
        self.model.has_no_tests = lost
        return f"from now on, the charts have {'no tests' if lost else 'tests again'}"

    async def trouble(self, what: str, begins: bool = True) -> str | None:
        rules, troubles, world = self.model.rules, self.model.troubles, self.stage.world
        lacks_cluster = what in ("eu", "us") and what not in rules.clusters
        is_absent = lacks_cluster or (what in ("tickets", "blackouts") and not rules.tickets)
        if is_absent or (what in troubles) == begins:
            return None
        (troubles.add if begins else troubles.discard)(what)
        self._apply_troubles()
        # The operator contacts clusters and tests policies regularly.
        if what in rules.clusters:
            world.clock.advance(timedelta(minutes=1))
        elif what == "blackouts":
            world.clock.advance(IMPORT_INTERVAL)
        elif what == "policies" and not begins and self.stage.is_running:
            await check_everything(world.process.deps)
        return _TROUBLES[what][not begins]

    def _apply_troubles(self) -> None:
        world, troubles = self.stage.world, self.model.troubles
        world.charts.down = world.artifact_signatures.down = "registry" in troubles
        self.model.registry_was_down |= "registry" in troubles
        self.stage.tool_settings.impersonating_server = "argocd-server" if "server" in troubles else ""
        for name, cluster in world.clusters.clusters.items():
            cluster.problem = "it does not answer" if name in troubles else ""
        for admission in (world.admission, *(each.admission for each in world.clusters.clusters.values())):
            admission.let_through = {"lockflight-guard"} if "policies" in troubles else set()
        world.cluster.rbacs.clear()
        for place in self.model.rules.places(PRODUCTION):
            address = self.stage.address(place)
            (world.cluster.deployers.discard if "rights" in troubles else world.cluster.deployers.add)(address)
            if "access" in troubles:
                metadata = {"name": "edit", "namespace": address.rpartition("/")[2]}
                role = {"kind": "Role", "metadata": metadata, "rules": [_EDIT]}
                binding = {"kind": "RoleBinding", "metadata": metadata, "roleRef": {"kind": "Role", "name": "edit"}}
                binding["subjects"] = [{"kind": "Group", "name": "developers"}]
                world.cluster.rbacs |= {(address, each["kind"], "edit"): each for each in (role, binding)}

    async def leave(self, person: str, leaves: bool = True) -> str | None:
        if (person in self.model.leavers) == leaves:
            return None
        for leavers in (self.model.leavers, self.stage.cluster.leavers):
            (leavers.add if leaves else leavers.discard)(person)
        return f"{person} {'loses' if leaves else 'regains'} all roles"

    async def crash(self, at: int = 1, kind: Kind = "before") -> str:
        faults = self.stage.world.faults
        faults.strike = Strike(len(faults.calls) + at, kind)
        return f"the operator is going to {_STRIKES[kind]} write number {at} from now"

    async def crash_upstream(self, version: str) -> str | None:
        await self.up_to_date()
        place, facts = Place(UAT), self.model.releases.get(version)
        if self.model.targets[place].runs.get("app") != version or facts.crashes_since or self.model.executing():
            return None
        await self.stage.let_crash(self.stage.address(place))
        facts.crashes_since = self.model.moment() if self.stage.cluster.crashing and self.stage.is_running else 0
        return f"{version} keeps crashing in UAT"

    async def restart(self) -> str:
        self.stage.is_running = False
        return "the operator is restarted"

    async def by_hand(self, helm: bool = False) -> str | None:
        await self.up_to_date()
        stage, place = self.stage, self.model.rules.places(PRODUCTION)[-1]
        target, address, name = self.model.targets[place], stage.address(place), f"{stage.stack}-app"
        if "app" not in target.runs or target.half_applied or self.model.executing(PRODUCTION):
            return None
        helm = helm and self.model.rules.deployer == "Helm"
        if helm:
            stage.world.helm.upgrade_by_hand(address, name, replicaCount=7)
        else:
            stage.scaled.add((address, name))
        self.model.anything_by_hand = True
        target.changed_by_hand.add("app")
        await stage.compare()
        return f"somebody {'runs helm upgrade for' if helm else 'scales'} app in {place} by hand"

    async def roll_back_by_hand(self) -> str | None:
        """While a release is being verified."""
        await self.up_to_date()
        stage, model = self.stage, self.model
        promotion = next((each for each in model.executing(PRODUCTION) if each.phase == "Verifying"), None)
        if promotion is None or promotion.action != "Deploy" or model.rules.deployer != "Helm":
            return None
        place = [*promotion.starts][-1]
        helm, target, address, name = stage.world.helm, model.targets[place], stage.address(place), f"{stage.stack}-app"
        history = helm.history(address, name)
        earlier = [each for each in history if (each.values or {}).get("greeting") == target.last_verified]
        if not earlier or target.last_verified == promotion.version or target.irreversible or helm._failures:
            return None
        await FakeHelm.rollback(helm, address, name, earlier[-1].revision.revision, timedelta(minutes=1))
        model.anything_by_hand, target.runs = True, await stage.runs(place)
        target.changed_by_hand.add("app")
        target.replaced_by_hand = True
        return f"somebody runs helm rollback for app in {place} by hand"

    async def back_up(self) -> str:
        await self.up_to_date()
        answer = await self.stage.back_up()
        self.model.expect(11, "a backup", answer.state is OrderState.DONE, f"the backup has failed: {answer.message}")
        self._backup = {name: (c.edition, {*c.editors}, c.held_at) for name, c in self.model.changes.items()}
        self._releases_in_backup = {v: each for v, each in self.model.releases.items() if self._release(v)}
        return "petra makes a backup"

    async def restore(self) -> str | None:
        stage, model = self.stage, self.model
        if not stage.has_backup:
            return None
        await self.up_to_date()
        freezes = list(stage.all("FreezeWindow"))
        await stage.lose_hub()
        await self.install()
        self._apply_troubles()
        answer = await stage.restore()
        if answer.state is not OrderState.DONE:
            # It asks for the last version of a freeze that was edited since the backup.
            for freeze in freezes:
                await stage.create("FreezeWindow", freeze["metadata"]["name"], freeze["spec"], by="petra")
            answer = await stage.restore()
        model.expect(11, "a restore", answer.state is OrderState.DONE, f"the restore has failed: {answer.message}")
        self._forget_what_was_lost()
        return "the hub is lost, and restored from the backup"

    def _forget_what_was_lost(self) -> None:
        """Edits of changes and the content of releases are not in the audit trail, so the archive cannot know them."""
        stage, model = self.stage, self.model
        model.restored_at = model.moment()
        for version, release in self._releases_in_backup.items():
            release.held_at = release.held_at or model.releases[version].held_at
            model.releases[version] = release
        for name, change in model.changes.items():
            if stage.find("ChangeRequest", name) is None:
                change.lost = change.lost or stage.now()
            elif name in self._backup:
                change.edition, editors, change.held_at = self._backup[name]
                change.editors = {*editors}
        for name, promotion in model.promotions.items():
            status = stage.status("Promotion", name)
            if not status:
                model.lacks_promotions = promotion.is_lost = True
            if promotion.phase not in FINAL:
                promotion.phase = status.get("phase", "Lost")
