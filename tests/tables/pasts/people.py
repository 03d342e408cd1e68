"""The same steps in two ways: with commands, and as YAML from Git."""

import json
from dataclasses import dataclass
from itertools import count

from tests.tables.pasts.service import ENVIRONMENTS, Service
from tests.workflow.bank import EVIDENCE, IMPACT
from tests.workflow.reader import HOLDERS, recommended_in

_STATEMENTS = "--assessment Small --security-impact none"
_REPORTS = " ".join(f"--evidence {kind}=Passed" for kind in EVIDENCE)
_BY_PEOPLE = {"strategy": "RollForward", "steps": ["Fix it"]}
_INCIDENT = {"id": "INC-1", "severity": "Sev1", "openedAt": "2027-01-01T00:00:00Z"}


class RefusedError(Exception):
    """What Lockflight said instead of doing something."""


@dataclass(frozen=True)
class _Route:
    options: str
    spec: dict


_ROUTES = {
    "train": _Route(_STATEMENTS, {}),
    "values": _Route(_STATEMENTS, {}),
    "hotfix": _Route(f"{_STATEMENTS} --hotfix PAY-1", {"hotfix": {"defect": "PAY-1"}}),
    "standard": _Route(
        "--standard patch-upgrade", {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
    ),
    "emergency": _Route("", {"type": "Emergency", "incident": _INCIDENT}),
}


class People:
    """What is the same in both ways."""

    def __init__(self, service: Service) -> None:
        self.service = service

    def newest(self, kind, environment="production"):
        """The name of the change or promotion that was created last."""
        found = [
            each.metadata.name
            for each in self.service.cluster.everything()
            if each.kind == kind and (kind != "Promotion" or each.spec.environment_ref.name == environment)
        ]
        return found[-1] if found else None

    async def run(self, line, person="jo"):
        said = await self.service.run(person, line, exit_code=None)
        if "error:" in said.lower():
            raise RefusedError(f"{line}\n{said}")
        return said

    async def why(self, name):
        return await self.service.run("jo", f"why {name}", exit_code=None)

    async def approve(self, change, role="cab"):
        """As many members approve as the change asks for."""
        for person in HOLDERS[role]:
            if (await self.service.status("ChangeRequest", change)).get("missingApprovals"):
                await self._approve_as(person, change, role)

    async def accept_rollbacks(self, change):
        """After a rollback, a standard change waits for one member of the CAB."""
        undone = (await self.service.status("ChangeRequest", change)).get("undoes", ())
        if rollbacks := [each["fix"] for each in undone if each["route"] == "Rollback" and each.get("roles")]:
            await self._accept_as(HOLDERS["cab"][0], change, rollbacks)

    async def sign_off(self, environment, role):
        promotion = self.newest("Promotion", environment)
        if await self.service.phase(promotion) != "AwaitingSignOff":
            raise RefusedError(await self.why(promotion))
        await self.service.sign_off(promotion, HOLDERS[role][0], role)
        await self.service.settle()

    async def correct_rollback_plan(self, change):
        """Do what the change says about a plan that is not possible."""
        status = await self.service.status("ChangeRequest", change)
        for _, line in recommended_in("\n".join(each.get("command", "") for each in status.get("nextSteps", ()))):
            if "--strategy" in line:
                await self.run(line)
                return


class ByCommand(People):
    async def build(self, version):
        """As CI does."""
        service = self.service
        values = f"--values {self._file('values', image=self.service.push_image(version))}"
        for name in ENVIRONMENTS:
            values += f" --env-values {name}={self._file(name, **service.values_in(name))}"
        includes = "".join(f" --includes {each}" for each in service.hotfixes)
        return await self._create(
            version, f"--chart oci://registry.example/app:{service.chart_version} {values}{includes}"
        )

    async def build_fix(self, version, base):
        """Only the image is typed."""
        return await self._create(version, f"--hotfix-of {base.release} {self._new_image(version)}")

    def _new_image(self, version):
        under_same_tag = " --current-images" if self.service.has_moving_tag else ""
        return f"--set image={self.service.push_image(version)}{under_same_tag}"

    async def build_config(self, version, base):
        return await self._create(version, f"--based-on {base.release} --set logLevel=debug")

    async def raise_change(self, release, route):
        await self._with_rollback_plan(f"change new --release {release} --env production {_ROUTES[route].options}")
        change = self.newest("ChangeRequest")
        await self.correct_rollback_plan(change)
        return change

    async def raise_emergency(self, version, base):
        """One command."""
        release = f"{self.service.application}-{version}"
        fix = f"{self._new_image(version)} --branch main --tag v{version} {_REPORTS}"
        await self._with_rollback_plan(f"emergency deploy {release} --env production --incident INC-1 {fix}")
        return release, self.newest("ChangeRequest")

    async def promote(self, release, environment):
        said = await self.run(f"promote {release} --env {environment}")
        if environment == "production" and "nothing to deploy" in said:
            raise RefusedError(said)

    async def back_out(self, change, route, strategy, earlier):
        application = self.service.application
        if route == "train":
            await self.run(f"train rollback {application} --reason Broken")
        elif route == "emergency":
            await self.run(f"emergency rollback {application} --env production --incident INC-2")
            await self.approve(self.newest("ChangeRequest"), "ecab")
        else:
            await self.run(f"rollback {application} --env production")

    async def raise_rollback(self, release):
        line = f"rollback {self.service.application} --env production --reason Broken --assessment Small"
        # After a rollback, only a named release is a way further back.
        if "unchanged" in await self.run(line):
            await self.run(f"{line} --to {release}")

    async def raise_removal(self, release):
        await self.run(f"remove {self.service.application} --env production --reason Retired --assessment Unused")

    async def revert_drift(self):
        await self.run("drift revert --env production")

    async def hold(self, application):
        await self.run(f"hold --env production --application {application} --reason Audit", "petra")

    async def hold_train(self, application):
        """The steps of a train take the names that they list."""
        await self.run(f"train hold {self.service.application} --reason 'No go'")

    async def freeze(self, application):
        await self.run(f"freeze now --env production --application {application} --reason Audit", "petra")

    async def _approve_as(self, person, change, role):
        await self.run(f"approve {change} --role {role}", person)

    async def _accept_as(self, person, change, losses):
        await self.run(f"approve {change} " + " ".join(f"--accept-loss {each}" for each in losses), person)

    async def _with_rollback_plan(self, line):
        """People only write a plan when they are asked for one."""
        try:
            await self.run(line)
        except RefusedError as error:
            if "--strategy" not in str(error):
                raise
            await self.run(f"{line} --strategy RollForward --step 'Fix it'")

    async def _create(self, version, options):
        application = self.service.application
        source = f"--branch main --tag v{version} {_REPORTS}"
        await self.run(f"release create --application {application} --version {version} {options} {source}")
        return self.newest("Release")

    def _file(self, name, **values):
        path = self.service.folder / f"{name}.json"
        path.write_text(json.dumps(values))
        return path


class AsYaml(People):
    async def build(self, version, *, values=None, reversible=True, **spec):
        service = self.service
        component = {
            "name": "app",
            "chart": service.chart(),
            "values": {"image": self.service.push_image(version), **(values or {})},
            "reversible": reversible,
        }
        if service.helm_release != f"{service.application}-app":
            component["releaseName"] = service.helm_release
        name = await service.release(
            version,
            name=f"{service.application}-{version.replace('+', '-')}",
            application=service.application,
            source={"branch": "main", "tag": f"v{version}"},
            components=[component],
            environments={each: {"values": service.values_in(each)} for each in ENVIRONMENTS},
            evidence=[{"type": kind, "result": "Passed"} for kind in EVIDENCE],
            includes=[] if "basedOn" in spec else service.hotfixes,
            **spec,
        )
        await service.settle()
        return name

    async def build_fix(self, version, base):
        images = {"currentImages": True} if self.service.has_moving_tag else {}
        return await self.build(version, type="Hotfix", basedOn={"name": base.release}, **images)

    async def build_config(self, version, base):
        return await self.build(version, values={"logLevel": "debug"}, type="Config", basedOn={"name": base.release})

    async def raise_change(self, release, route, **spec):
        service = self.service
        strategy = "HelmRollback" if service.production() else "Uninstall"
        change = await service.change(
            self._name("change"), release, strategy, impact=IMPACT, **_ROUTES[route].spec | spec
        )
        await service.settle()
        await self.correct_rollback_plan(change)
        return change

    async def raise_emergency(self, version, base):
        release = await self.build_fix(version, base)
        change = await self.raise_change(release, "emergency")
        await self.promote(release, "production", changeRequestRef={"name": change})
        # It gets there by itself, unless a higher version has been there.
        if (await self.service.raw("Promotion", self.newest("Promotion", "system-test")))["spec"]["releaseRef"][
            "name"
        ] != release:
            await self.promote(release, "system-test")
        return release, change

    async def promote(self, release, environment, **spec):
        await self.service.promote(release, environment, name=self._name(environment), **spec)
        await self.service.settle()

    async def back_out(self, change, route, strategy, earlier):
        action, release = ("Remove", self.service.runs) if strategy == "Uninstall" else ("Rollback", earlier)
        await self.promote(release.release, "production", action=action, changeRequestRef={"name": change})

    async def raise_rollback(self, release):
        change = await self.raise_change(release, "values", rollbackPlan=_BY_PEOPLE)
        await self.promote(release, "production", action="Rollback", changeRequestRef={"name": change})

    async def raise_removal(self, release):
        change = await self.raise_change(release, "values", action="Remove", rollbackPlan=_BY_PEOPLE)
        await self.promote(release, "production", action="Remove", changeRequestRef={"name": change})

    async def revert_drift(self):
        service = self.service
        drifts = (await service.status("Environment", "production")).get("drift", ())
        records = [raw for raw in service.cluster.all_raw() if raw["spec"].get("unauthorized")]
        for record, drift in zip(records[len(records) - len(drifts) :], drifts, strict=True):
            await service.edit("ChangeRequest", record["metadata"]["name"], revertDrift={"drift": drift["digest"]})

    async def hold(self, application):
        await self.service.edit_environment("production", applications={application: {"hold": {"reason": "Audit"}}})

    async def hold_train(self, application):
        train = (await self.service.status("Release", self.newest("Release")))["trains"][0]
        named = {"train": {"name": train["name"]}, "timeZone": "UTC", "start": train["production"].removesuffix("Z")}
        await self.service.create("FreezeWindow", "no-go", {"reason": "No go", "applications": [application], **named})

    async def freeze(self, application):
        scope = {"applications": [application], "environments": {"tiers": ["Production"]}}
        times = {"timeZone": "UTC", "start": "2027-01-01T00:00:00"}
        await self.service.create("FreezeWindow", "audit-2027", {"reason": "Audit", **times, **scope})

    async def _approve_as(self, person, change, role):
        if not (await self.service.status("ChangeRequest", change)).get("planDigest"):
            raise RefusedError(await self.why(change))
        await self.service.approve(change, person, role=role)
        await self.service.settle()

    async def _accept_as(self, person, change, losses):
        await self.service.approve(change, person, acceptsLossOf=losses)
        await self.service.settle()

    def _name(self, prefix):
        used = {each.metadata.name for each in self.service.cluster.everything()}
        return next(name for number in count(len(used)) if (name := f"{prefix}-{number}") not in used)


WAYS = {"command": ByCommand, "yaml": AsYaml}
