"""The upgrade of an installation with a history, and everything that is checked on the way."""

import base64
import gzip
import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from time import monotonic

from lockflight.devcluster.operator import NAMESPACE
from tests.commands import run_lockflight
from tests.compatibility.upgrade import history, scripts
from tests.compatibility.upgrade.installation import HUB, NEW_DIGEST, OLD_DIGEST, TARGET, Installation
from tests.compatibility.upgrade.procedure import assert_success, attempt, commands, follow
from tests.compatibility.upgrade.releases import VERSIONS
from tests.compatibility.upgrade.stored import BUSY, Stored, comparisons
from tests.documents import parsed
from tests.waiting import eventually

_MAX_CAUSE = 1500


@dataclass
class Checks:
    """Prints one line for each check. A failure does not stop the others."""

    passed: int = 0
    failed: int = 0
    started: float = field(default_factory=monotonic)

    def note(self, text: str) -> None:
        print(f"{monotonic() - self.started:4.0f} s  {text}", flush=True)

    def record(self, claim: str, problems: list[str]) -> None:
        self.failed += bool(problems)
        self.passed += not problems
        causes = "".join(f"\n          {' '.join(problem.split())[:_MAX_CAUSE]}" for problem in problems)
        print(f"{'FAILED' if problems else 'ok':<7} {claim}{causes}", flush=True)

    @contextmanager
    def that(self, claim: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001 - reported as the failure of this check
            self.record(claim, [str(error) or repr(error)])
        else:
            self.record(claim, [])


@dataclass
class Journey:
    site: Installation
    checks: Checks

    def run(self) -> None:
        """Start with the old operator running. Raises AssertionError if the operator cannot be upgraded."""
        site = self.site
        lines = scripts.command_lines(site)
        # `audit population` has a finding until the operator has compared the target cluster.
        old_results = dict(zip(lines, site.old_queries(old for old, _ in lines.values()), strict=True))
        never_accepted = scripts.refused_examples(site).keys()
        before = Stored.read(site)

        self._upgrade_operator()
        if site.has_outdated_target:
            self._upgrade_outdated_target()
        self.checks.note("with the new operator, and the old charts that can wait")
        self._nothing_changed(before, "1.0.0")
        self._wait_for_records()
        self._audit_trail()
        for line, (_, arguments) in lines.items():
            with self.checks.that(f"lockflight {line} prints the same fields"):
                old, new = old_results[line], run_lockflight(site.hub, "admin", *arguments)
                assert new.returncode in (0, old.returncode), f"exit code {new.returncode}: {new.stderr}"
                missing = scripts.missing_fields(old.stdout, new.stdout)
                assert not missing, f"missing: {sorted(missing)}"
        refused = scripts.refused_examples(site)
        self.checks.record(
            "the old example manifests are accepted",
            [f"{name}: {answer}" for name, answer in refused.items() if name not in never_accepted],
        )
        standard = site.stack("standard")
        with self.checks.that("the half-approved change needs only its second approval"):
            self._lockflight("-n", "standard", "approve", "half", "--role", "cab", "--yes", person="bob")
            standard.wait_for_phase(standard.promote("standard-1.1.0", "production"), "Succeeded")
        with self.checks.that("the old standard change takes a new release to production"):
            history.by_standard_change(standard, "1.1.1")
        self._deploy_to_target_cluster("1.1.0")

        before = Stored.read(site)
        self._upgrade_the_rest()
        self.checks.note("with all charts upgraded")
        self._nothing_changed(before, "1.1.0")
        self._deploy_to_target_cluster("1.2.0")
        self._finish_open_work()
        self._wait_for_records()
        for command in commands("4. Verify"):
            with self.checks.that(command):
                follow(site, command)
        with self.checks.that("the archive continues the old chains"), site.copy_of_archive() as place:
            checkpoint = ("--checkpoint", str(site.folder / "checkpoint.json"))
            self._lockflight("audit", "verify", *place, *checkpoint, "--key", str(site.folder / "public.pem"))

    def _upgrade_operator(self) -> None:
        site = self.site
        self.checks.note("upgrading the operator")
        for command in commands("1. Check"):
            with self.checks.that(command):
                done = attempt(site, command)
                found = re.findall(r"^Attention: (.*)$", done.stdout, re.MULTILINE)
                stops = [f"Cluster {TARGET} in {NAMESPACE} (PoliciesNotEnforced)"] if site.has_outdated_target else []
                assert (found, done.returncode) == (stops, len(stops)), done.stderr + done.stdout
        (upgrade,) = commands("2. The operator")
        with self.checks.that("an upgrade that keeps the old image is refused"):
            refusal = attempt(site, upgrade, DIGEST=OLD_DIGEST).stderr
            assert "would keep the image" in refusal, refusal
        if site.commit in VERSIONS:
            self._try_default_tag(upgrade)
        with self.checks.that("an upgrade that was killed can be run again"):
            self._leave_unfinished_upgrade()
            refusal = attempt(site, upgrade).stderr
            assert "another operation" in refusal, refusal
            for command in commands("If it was interrupted"):
                follow(site, command)
        # With the strategy Recreate, the old pod ends before the new one starts.
        site.stop_operator()
        follow(site, upgrade)
        self.checks.record("the new image is deployed", [] if site.image_digest() == NEW_DIGEST else ["it is not"])
        site.start_operator()

    def _upgrade_outdated_target(self) -> None:
        """A cluster that is more than one release behind stops, and has to follow right after the operator."""
        site = self.site

        def guarded() -> dict[str, str]:
            conditions = site.api().get("lfcl", TARGET, NAMESPACE)["status"]["conditions"]
            return next(each for each in conditions if each["type"] == "Guarded")

        with self.checks.that("the outdated target cluster is not guarded, until the command in its condition is run"):
            eventually(lambda: guarded()["reason"] == "PoliciesNotEnforced", "the cluster to be refused")
            (command,) = re.findall(r"helm .*?=DIGEST", guarded()["message"])
            documented, _ = commands("3. Stacks and target clusters")
            documented = documented.replace("$TARGET", TARGET).replace("$DIGEST", "DIGEST").replace("\\\n", "")
            assert [*shlex.split(command), "--wait"] == shlex.split(documented), command
            follow(site, command.replace("DIGEST", NEW_DIGEST))
            eventually(lambda: guarded()["status"] == "True", "the cluster to be guarded again")

    def _try_default_tag(self, upgrade: str) -> None:
        """In a dry run, because the journey goes on with digests."""
        with self.checks.that("an upgrade with the default tag changes the image"):
            # Without a digest, the default repository is a placeholder, which may not replace a real image.
            options = "--set image.repository=registry.example/lockflight --dry-run=server -o json"
            done = attempt(self.site, f"{upgrade} {options}", DIGEST="")
            assert_success(done)
            old, new = _operator_tag(self.site.default_manifest()), _operator_tag(json.loads(done.stdout)["manifest"])
            assert old == VERSIONS[self.site.commit], (
                f"the released tag is {old}: correct tests/compatibility/upgrade/releases.py"
            )
            assert new != old, f"the tag stays {old}: raise the version as CONTRIBUTING.md says"

    def _leave_unfinished_upgrade(self) -> None:
        """Store the record that Helm writes before it applies anything."""
        (last,) = self.site.api().listed("secrets", NAMESPACE, labels="owner=helm,name=lockflight")
        release = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(last["data"]["release"]))))
        release |= {"version": 2, "info": release["info"] | {"status": "pending-upgrade"}}
        labels = last["metadata"]["labels"] | {"version": "2", "status": "pending-upgrade"}
        self.site.api().create(
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "type": last["type"],
                "metadata": {"name": "sh.helm.release.v1.lockflight.v2", "namespace": NAMESPACE, "labels": labels},
                "stringData": {"release": base64.b64encode(gzip.compress(json.dumps(release).encode())).decode()},
            }
        )

    def _upgrade_the_rest(self) -> None:
        """A stack is upgraded before the target cluster on the hub, and after it there."""
        site = self.site
        self.checks.note("upgrading stacks and target clusters")
        target, stack = commands("3. Stacks and target clusters")
        stacks = {env["metadata"]["namespace"] for env in site.api().listed("environments")} - {NAMESPACE}
        for name in sorted(stacks):
            with self.checks.that(f"the chart of stack {name} is upgraded"):
                follow(site, stack, STACK=name, CLUSTER=HUB)
        if TARGET in site.clusters:
            with self.checks.that("the charts in the target cluster are upgraded"):
                if not site.has_outdated_target:
                    follow(site, target)
                follow(site, stack, STACK="remote", CLUSTER=TARGET)

    def _nothing_changed(self, before: Stored, version: str) -> None:
        """While a new release goes through, the operator has time to reconcile the other stacks."""
        with self.checks.that("a new release reaches production"):
            stack = self.site.stack(BUSY)
            history.to_production(stack, stack.release(version))
        for claim, problems in comparisons(before, Stored.read(self.site)):
            self.checks.record(claim, problems)

    def _deploy_to_target_cluster(self, version: str) -> None:
        if TARGET in self.site.clusters:
            with self.checks.that("a new release reaches the target cluster"):
                stack = self.site.stack("remote")
                history.to_production(stack, stack.release(version))

    def _wait_for_records(self) -> None:
        """The end of a promotion is recorded a moment after its status shows it."""

        def recorded() -> bool:
            return "DecisionWithoutRecord" not in run_lockflight(self.site.hub, "admin", "audit", "verify").stdout

        with self.checks.that("every decision has its audit record"):
            eventually(recorded, "the last audit records")

    def _audit_trail(self) -> None:
        folder = self.site.folder
        key = ("--key", str(folder / "public.pem"))
        checkpoint = ("--checkpoint", str(folder / "checkpoint.json"), *key)
        pack = str(folder / "new-pack.tar.gz")
        by_hand = f"{history.spelled(self.site, 'unauthorized')}-production-by-hand"
        for claim, arguments, expected in (
            ("audit verify passes", ("audit", "verify"), ""),
            ("the chains contain the old checkpoint", ("audit", "verify", *checkpoint), ""),
            ("the old signed pack is valid", ("audit", "verify-pack", str(folder / "pack.tar.gz"), *key), ""),
            ("a new pack is exported", ("audit", "export", "--to", pack, "--sign", str(folder / "private.pem")), ""),
            ("the new pack is valid", ("audit", "verify-pack", pack, *key), ""),
            ("a change is reported", ("-n", "frozen", "report", "change", "frozen-1.0.0"), "alice"),
            ("the canceled change is reported", ("-n", "frozen", "report", "change", "canceled"), "not needed"),
            ("the change by hand is reported", ("-n", "by-hand", "report", "change", by_hand), "gus"),
            ("the rollback is reported", ("-n", "by-hand", "report", "release", "by-hand-1.0.1"), "RolledBack"),
            ("an environment is reported", ("-n", "standard", "report", "environment", "production"), "1.0.1"),
        ):
            with self.checks.that(claim):
                output = self._lockflight(*arguments)
                assert expected in output, f"{expected} is not in {output}"

    def _finish_open_work(self) -> None:
        frozen, governed = self.site.stack("frozen"), self.site.stack("governed")
        with self.checks.that("the waiting change deploys when the freeze is lifted, without a new approval"):
            self._lockflight("-n", "frozen", "freeze", "lift", "year-end", "--reason", "it is over", person="petra")
            frozen.wait_for_phase("frozen-1.1.0-production", "Succeeded")
        with self.checks.that("the pending sign-off can be given"):
            sign_off = ("sign-off", "governed-1.0.0-uat", "--role", "business", "--yes")
            self._lockflight("-n", "governed", *sign_off, person="carol")
            governed.wait_for_phase("governed-1.0.0-uat", "Succeeded")
        with self.checks.that("the approved rules let a new release in"):
            governed.wait_for_phase(governed.promote(history.integrated(governed, "1.1.0"), "uat"), "AwaitingSignOff")
        with self.checks.that("the change by hand can be reviewed and closed"):
            record = f"{history.spelled(self.site, 'unauthorized')}-production-by-hand"
            self._lockflight("-n", "by-hand", "change", "regularize", record, "--incident", "INC-4711", person="jo")
            review = ("--role", "cab", "--outcome", "Successful", "--summary", "it helped", "--yes")
            self._lockflight("-n", "by-hand", "change", "review", record, *review, person="bob")
            history.wait_for_change(self.site.stack("by-hand"), record, "Closed")

    def _lockflight(self, *arguments: str, person: str = "admin") -> str:
        """Run this checkout's command. Returns its output, and fails unless it succeeds and reads every object."""
        done = run_lockflight(self.site.hub, person, *arguments)
        assert_success(done)
        assert "cannot be read" not in done.stderr, done.stderr
        return done.stdout


def _operator_tag(manifest: str) -> str:
    objects = {(obj["kind"], obj["metadata"]["name"]): obj for obj in parsed(manifest)}
    image: str = objects["Deployment", "lockflight"]["spec"]["template"]["spec"]["containers"][0]["image"]
    assert "@" not in image, f"{image} still has a digest"
    return image.rpartition(":")[2]
