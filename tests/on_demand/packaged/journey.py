"""The way of one chart: to production, through an upgrade, and back. Only reading the results uses no command."""

import json
import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import yaml

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePlan
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.removals import Effect
from lockflight.assets import asset
from lockflight.devcluster.external import push_chart
from lockflight.devcluster.operator import NAMESPACE
from lockflight.insight.changes.view import whole_difference
from lockflight.policy.plans.whole_difference import WholeChange, with_lines
from tests.apiserver import connected
from tests.commands import run_lockflight
from tests.on_demand.packaged.artifacts import expect_no_leak, read_artifacts
from tests.on_demand.packaged.chart import StepError, output_of
from tests.on_demand.packaged.clusters import HELM, PRODUCTION_CLUSTER, Clusters, run
from tests.on_demand.packaged.contents import Contents, Object, Secrets, objects_in, secret_names, secret_values
from tests.on_demand.packaged.target import Target, poll

FIRST, SECOND, WITH_CONSENT, PREVIEWED = "1.0.0", "1.0.1", "1.0.2", "1.1.0"
_EVIDENCE = ("--evidence", "unit-tests=Passed", "--evidence", "static-analysis=Passed")
_NOT_STARTED = (None, Phase.WAITING, Phase.ON_HOLD)


class Journey:
    """``patience``: the seconds that the deployer may take, and that a promotion may wait for its gates."""

    def __init__(self, contents: Contents, clusters: Clusters, deployer: str, folder: Path, patience: int) -> None:
        chart = contents.chart
        self._contents, self._chart, self._clusters = contents, chart, clusters
        self._deployer, self._folder, self._patience = deployer, folder, patience
        self._hub, self._stack = clusters.hub, chart.stack
        self._api = connected(self._hub.kubeconfig("admin"))
        self._repository = f"deployments/{chart.stack}"
        self._integration = Target(chart, "integration", clusters.hub, deployer)
        self._production = Target(chart, "production", clusters.production, deployer)
        self._installed: Secrets = {}
        self._renewed: set[tuple[str, str]] = set()
        self.notes: list[str] = []

    def steps(self, *, only_preview: bool = False) -> Iterator[tuple[str, Callable[[], None]]]:
        """Each one raises StepError if its result is wrong."""
        yield "stack", self._install_stack
        yield "integration", self._install_in_integration
        yield "production", self._install_in_production
        if not only_preview:
            yield "upgrade", self._upgrade
            yield "drift", self._expect_no_drift
            yield "rollback", self._roll_back
            if self._deployer != HELM:
                yield "artifacts", self._expect_clean_artifacts
            yield "audit", self._verify_audit_trail
        yield "preview", self._compare_preview

    def end(self) -> None:
        """Save the stack's objects, and delete them, so that the operator has no more work with them."""
        objects = [obj for resource in ("environments", "releases", "promotions") for obj in self._list(resource)]
        (self._folder / "objects.json").write_text(json.dumps(objects, indent=1))
        self._api.delete("namespace", self._stack)

    def _install_stack(self) -> None:
        stack, rights = self._folder / "stack.yaml", self._folder / "rights.yaml"
        init: tuple[str, ...] = ("lockflight", "stack", "init", self._stack, "--group-prefix", "", "--values")
        if self._deployer != HELM:
            init += ("--deployer", self._deployer, "--repository", f"oci://{self._hub.registry}/{self._repository}")
        values = yaml.safe_load(run(self._hub, "admin", *init))
        for environment in values["environments"]:
            placement = self._chart.placement(environment["name"])
            environment["spec"] |= {"timeout": f"{self._patience}s", "target": {"namespace": placement.namespace}}
            environment["spec"] |= {"values": placement.values} if placement.values else {}
        values["environments"][-1]["spec"]["target"]["cluster"] = PRODUCTION_CLUSTER
        stack.write_text(yaml.safe_dump(values))
        command = ("lockflight", "stack", "rights", self._chart.archive, "--stack-values", stack)
        rights.write_text(run(self._hub, "admin", *command, *self._chart.values_option))
        install = ("helm", "upgrade", "--install", self._stack, asset("charts/lockflight-stack"), "-n", NAMESPACE)
        files = ("-f", stack, "-f", rights, "--disable-openapi-validation")
        run(self._clusters.production, "admin", *install, *files, "--set", f"cluster={PRODUCTION_CLUSTER}")
        run(self._hub, "admin", *install, *files)
        if self._deployer != HELM:
            printing = ("lockflight", "stack", "tool-objects", "--stack-values", stack, "--plain-http")
            for cluster, name in ((self._hub, ""), (self._clusters.production, PRODUCTION_CLUSTER)):
                objects = run(self._hub, "admin", *printing, "--cluster", name)
                cluster.kubectl("create", "--validate=false", "-f", "-", stdin=objects)

    def _install_in_integration(self) -> None:
        repository = f"oci://{self._hub.registry}/charts"
        run(self._hub, "jo", "helm", "push", self._chart.archive, repository, "--plain-http")
        self._release(FIRST, f"{repository}/{self._chart.name}", "--chart-version", self._chart.version)
        self._integrate(FIRST)

    def _install_in_production(self) -> None:
        self._promote(FIRST)
        self._production.expect_hooks_recorded(self._contents.hooks)
        self._installed = self._production.secrets()
        if missing := self._contents.secret_values.keys() - self._installed.keys():
            raise StepError(f"plain Helm installs what is missing: {secret_names(missing)}")

    def _upgrade(self) -> None:
        version = SECOND
        chart = push_chart(self._hub, self._chart.unpack(self._folder / "next"), self._chart.next_version)
        self._release(version, chart)
        if secrets := self._needing_consent(version):
            version = WITH_CONSENT
            self._release(version, chart, *(f"--delete-data={name}" for name in secrets))
            self.notes.append(f"needs consent for {', '.join(secrets)}")
        self._integrate(version)
        self._promote(version)
        upgraded = self._production.secrets()
        changed = {key for key, value in self._installed.items() if upgraded.get(key) != value}
        if changed:
            self._renewed = self._renewed_by_plain_helm()
        if lost := changed - self._renewed:
            raise StepError(f"plain Helm keeps what has changed: {secret_names(lost)}")
        if self._installed:
            self.notes.append(f"{len(self._installed) - len(changed)} of {len(self._installed)} secret values kept")
        if changed:
            self.notes.append("the chart renews the others with plain Helm, too")

    def _expect_no_drift(self) -> None:
        drift = json.loads(self._lockflight("drift", "show", "--env", "production", "-o", "json"))
        if drift:
            raise StepError(json.dumps(drift))

    def _roll_back(self) -> None:
        before = {promotion["metadata"]["name"] for promotion in self._list("promotions")}
        self._lockflight("rollback", self._stack, "--env", "production", "--yes")
        (name,) = {promotion["metadata"]["name"] for promotion in self._list("promotions")} - before
        # The gate has compared the upgrade with the cluster. It lets a rollback pass in spite of drift.
        status = self._expect_success(name, self._production, "rollback")
        gate = next(gate for gate in status["gates"] if gate["name"] == "Drift")
        if gate["outcome"] != Outcome.PASSED or gate.get("reason") == reasons.BACK_OUT:
            raise StepError(f"drift after the upgrade: {gate['message']}")
        (release,) = json.loads(self._production.helm("list", "-o", "json"))
        if (release["chart"], release["status"]) != (f"{self._chart.name}-{self._chart.version}", "deployed"):
            raise StepError(f"Helm has {release['chart']} as {release['status']}")
        restored = self._production.secrets()
        lost = {key for key, value in self._installed.items() if restored.get(key) != value} - self._renewed
        if lost:
            raise StepError(f"not as before the upgrade: {secret_names(lost)}")
        self._expect_no_drift()

    def _expect_clean_artifacts(self) -> None:
        artifacts = read_artifacts(self._hub.registry, self._repository)
        for target in (self._integration, self._production):
            target.expect_applied_by_tool(artifacts)
            for digest, text in artifacts.items():
                expect_no_leak(digest, text, self._contents.generated(target.secrets_seen))

    def _verify_audit_trail(self) -> None:
        request = self._clusters.request_comparison(self._stack)
        poll(request.exists, lambda exists: not exists, self._patience)
        run(self._hub, "admin", "lockflight", "-n", self._stack, "audit", "verify")

    def _compare_preview(self) -> None:
        """What `diff -f` says about a file has to be what the approver sees once it is applied."""
        later = self._chart.successor or self._chart
        registries = {each.registry for each in self._contents.images}
        if unknown := {each.registry for each in Contents.render(later).images} - registries:
            raise StepError(f"the preview would not know the mirror of {', '.join(sorted(unknown))}")
        chart = push_chart(
            self._hub, later.unpack(self._folder / "later"), None if self._chart.successor else later.version + "+b2"
        )
        name, file = f"{self._stack}-{PREVIEWED}", self._folder / "release.yaml"
        file.write_text(self._release(PREVIEWED, chart, "--hold", "only for the preview", "--dry-run"))
        command = ("-n", self._stack, "diff", "-f", str(file), "--plain-http", "-o", "json")
        # It may rightly find a refusal, and then ends with 1.
        result = run_lockflight(self._hub, "jo", *command)
        preview = json.loads(result.stdout or output_of(result))
        (self._folder / "preview.json").write_text(result.stdout)
        shown = next((each for each in preview["plans"] if each["environment"] == "production"), None)
        if shown is None or shown["changes"] is None:
            raise StepError(f"no preview: {preview['refused']} {preview['failed']} {preview['notChecked']}")
        run(self._hub, "jo", "kubectl", "apply", "--server-side", "--validate=false", "-f", file)
        impact = ("--assessment", "A trial of the chart", "--security-impact", "none")
        self._lockflight("change", "new", "--release", name, "--env", "production", *impact)
        status = self._wait("changerequests", f"{name}-production", lambda s: s.get("planDigest"), self._patience)
        (self._folder / "change.json").write_text(json.dumps(status))
        plan = ChangePlan.model_validate(status["plans"][0])
        whole = whole_difference(plan)
        fields = [_comparable(each.dump()) for each in (whole.changes if whole else plan.changes)]
        previewed = [WholeChange(**each) for each in shown["changes"]]
        expected = [_comparable((with_lines(each) if whole else each).dump()) for each in previewed]
        differences = [each for each in (*fields, *expected) if (each in fields) != (each in expected)]
        # Only the cluster can find the password that a chart keeps.
        if fields != expected and not any("lookup" in each["message"] for each in preview["notChecked"]):
            raise StepError(f"the preview and the change differ in {differences}")
        risks = {shown["risk"]["level"], plan.risk}
        self.notes.append(f"preview of {later.version}: {len(fields)} changes, {len(differences)} differ")
        self.notes.append(f"risk {' and '.join(sorted(risks))}" + (", immutable fields" if plan.immutable else ""))

    def _release(self, version: str, *chart: str) -> str:
        identity = ("--application", self._stack, "--version", version)
        return self._lockflight(
            "release", "create", *identity, "--chart", *chart, *self._chart.values_option, *_EVIDENCE
        )

    def _integrate(self, version: str) -> None:
        self._expect_success(f"{self._stack}-{version}-integration", self._integration, _action(version))

    def _needing_consent(self, version: str) -> list[str]:
        """The Secrets because of which the release waits. Plain Helm has to replace a value in each."""

        def refused(status: Object) -> list[str]:
            removals = status.get("plan", {}).get("removals", ())
            return [each["object"] for each in removals if each["effect"] == Effect.NOT_ALLOWED]

        def is_judged(status: Object) -> bool:
            return status.get("phase") not in _NOT_STARTED or bool(refused(status))

        names = refused(self._wait("promotions", f"{self._stack}-{version}-integration", is_judged, self._patience))
        renewed = {f"Secret/{name}" for name, _ in self._renewed_by_plain_helm()} if names else set()
        if false_alarms := sorted(set(names) - renewed):
            raise StepError(f"plain Helm keeps what needs consent: {', '.join(false_alarms)}")
        return names

    def _promote(self, version: str) -> None:
        release = f"{self._stack}-{version}"
        name = f"{release}-production"
        impact = ("--assessment", "A trial of the chart", "--security-impact", "none")
        self._lockflight("change", "new", "--release", release, "--env", "production", *impact)
        self._lockflight("promote", release, "--env", "production")
        change = self._wait(
            "changerequests",
            name,
            lambda status: status.get("planDigest") and status.get("howToApprove"),
            self._patience,
        )
        run(self._hub, "alice", *shlex.split(change["howToApprove"]))
        self._expect_success(name, self._production, _action(version))

    def _expect_success(self, promotion: str, target: Target, action: str) -> Object:
        self._wait("promotions", promotion, lambda status: status.get("phase") not in _NOT_STARTED, self._patience)
        # Hooks, the wait, and a rollback each have the environment's timeout.
        status = self._wait("promotions", promotion, lambda status: Phase(status["phase"]).final, 4 * self._patience)
        if status["phase"] != Phase.SUCCEEDED:
            raise StepError(_explain(status))
        target.expect_deployed(status, action, self._patience)
        return status

    def _wait(self, resource: str, name: str, is_done: Callable[[Object], object], seconds: float) -> Object:
        obj = poll(
            lambda: self._api.get(f"{resource}.lockflight.dev", name, self._stack),
            lambda obj: is_done(obj.get("status", {})),
            seconds,
        )
        status: Object = obj.get("status", {})
        if is_done(status):
            return status
        others = [status] if obj else [release.get("status", {}) for release in self._list("releases")]
        state = "is not done" if obj else "is missing"
        cause = "; ".join(filter(None, map(_explain, others))) or self._last_exception()
        raise StepError(f"{name} {state} after {seconds:g} s: {cause}")

    def _last_exception(self) -> str:
        """For an object without a status: what the operator stumbled over."""
        log = self._hub.log("operator").read_text().splitlines()
        lines = [line for line in log if '"exception": ' in line and self._stack in line]
        return str(json.loads(lines[-1])["exception"]).splitlines()[-1] if lines else "it has no status"

    def _renewed_by_plain_helm(self) -> set[tuple[str, str]]:
        """The secret values that plain Helm changes in an upgrade. In this dry run, ``lookup`` sees the cluster."""
        command = ("helm", "upgrade", self._chart.helm_release, self._chart.archive)
        options = (
            "--dry-run=server",
            "--disable-openapi-validation",
            "-o",
            "json",
            *self._chart.helm_options("production"),
        )
        release = json.loads(run(self._clusters.production, "admin", *command, *options))
        manifests = [release["manifest"], *(hook["manifest"] for hook in release.get("hooks") or ())]
        rendered = secret_values(obj for text in manifests for obj in objects_in(text))
        return {key for key, value in self._production.secrets().items() if rendered.get(key, value) != value}

    def _lockflight(self, *arguments: str) -> str:
        return run(self._hub, "jo", "lockflight", "-n", self._stack, *arguments)

    def _list(self, resource: str) -> list[Object]:
        return list(self._api.listed(f"{resource}.lockflight.dev", self._stack))


def _comparable(change: Object) -> Object:
    """Without the end of the name of a test, which many charts draw at random."""
    return {**change, "object": re.sub(r"-[a-z0-9]{5}$", "", change["object"])} if change.get("test") else change


def _action(version: str) -> str:
    return "install" if version == FIRST else "upgrade"


def _explain(status: Object) -> str:
    """The phase, with the closed gates, or else the conditions that are false."""
    closed = [gate for gate in status.get("gates", ()) if gate["outcome"] in (Outcome.WAITING, Outcome.DENIED)]
    false = [condition for condition in status.get("conditions", ()) if condition["status"] == "False"]
    causes = dict.fromkeys(
        f"{cause.get('reason')}: {cause.get('message')}"
        for cause in closed or false
        if cause.get("reason") != reasons.PLAN_MISSING  # Repeats what another gate says.
    )
    return f"{status.get('phase', '')} {'; '.join(causes)}".strip()
