"""What a team, its CI, and the board do. Each action returns a sentence, or None if it is not possible now.

A step calls a release by a label, because its version depends on what runs when it is built. It means the latest
change of that release, and its latest promotion to an environment. Actions respect what the API server refuses,
except that people who are not independent can approve.
"""

import hashlib
import itertools
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process import fixes
from tests.simulation.judge.process.approvals import Reading
from tests.simulation.judge.process.facts import BOARD, SYSTEM_TEST, Change, Promotion, Release
from tests.simulation.people import ENDED
from tests.simulation.process.stage import ProcessStage
from tests.simulation.stage import Manifest
from tests.workflow.bank import EVIDENCE

DEPUTY, AUTHOR_ON_THE_BOARD = "dan", "cora"
SIGNERS = {SYSTEM_TEST: ("qa", "quinn", "quentin"), UAT: ("business", "bea", "ben")}
"""The role, and two who have it."""
_VERBS = {"Approved": "approves", "Rejected": "rejects", "Withdrawn": "withdraws the decision on"}
_SOURCES = {
    "develop": {"branch": "develop"},
    "feature": {"branch": "feature/x"},
    "fix branch": {"branch": "hotfix/x"},
    "untagged": {"tag": None},
    "by a member": {"authors": ["dev", AUTHOR_ON_THE_BOARD]},
}
BUILD_FLAWS = (*_SOURCES, "irreversible", "no load test", "forgets hotfixes", "requires this", "requires the next")
_OMISSIONS = {
    "no assessment": {"risk": None},
    "no security impact": {"impact": None},
    "no plan": {"rollbackPlan": None},
    "no steps": {"rollbackPlan": {"strategy": "Manual"}},
    "uninstall": {"rollbackPlan": {"strategy": "Uninstall"}},
    "helm rollback": {"rollbackPlan": {"strategy": "HelmRollback"}},
}
CHANGE_FLAWS = (*_OMISSIONS, "Sev2", "schedule", "override")


def _without_none(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value is not None}


class Team:
    def __init__(self, stage: ProcessStage) -> None:
        self.stage, self.model = stage, stage.model
        self.labels: dict[str, Release] = {}
        self.new_names: dict[str, str] = {}
        """By the first name of the service."""
        self._numbers = itertools.count(1 + len(self.model.changes))

    async def up_to_date(self) -> None:
        await self.stage.settle()

    def release_in(self, arguments: Mapping[str, Any]) -> str | None:
        release = self.labels.get(arguments.get("release"))
        return release and release.name

    def _reading(self) -> Reading:
        return Reading(self.model, self.stage.now(), is_strict=True)

    def _existing(self, label: str) -> Release | None:
        release = self.labels.get(label)
        return None if release is None or release.is_deleted else release

    def _change(self, label: str) -> tuple[Change, Manifest] | tuple[None, None]:
        """The latest one that has not ended."""
        for change in reversed(self.model.changes_for(self.labels.get(label))):
            manifest = None if change.is_deleted else self.stage.find("ChangeRequest", change.name)
            if manifest is not None and manifest.get("status", {}).get("phase") not in ENDED:
                return change, manifest
        return None, None

    def _promotions(self, label: str, environment: str) -> list[Promotion]:
        own = (each for each in self.model.promotions.values() if each.release is self.labels.get(label))
        return [each for each in own if each.environment == environment and not each.is_deleted]

    # Releases

    async def build(self, release: str, kind: str = "regular", flaw: str = "", other: bool = False) -> str | None:
        """A ``late`` one fixes the highest release; a ``patch``, ``hotfix``, or ``config`` is for what runs.

        ``late config`` changes the values of the highest release.
        """
        application = self.model.settings.applications[-other]
        own = [each for each in self.model.releases.values() if each.application == application]
        highest, runs = (
            max(own, key=lambda each: each.order, default=None),
            self.model.targets[application, PRODUCTION].runs,
        )
        base = highest if kind in ("regular", "late", "late config") else runs
        kind = kind.removeprefix("late ")
        if release in self.labels or (base is None and kind != "regular"):
            return None
        version, called = _next_version(kind, base, own), self.new_names.get(application, application)
        name = f"{called}-{version.replace('+', '-')}"
        if kind in ("hotfix", "config") and base.called != called:
            return None
        values = {"image": f"registry.example/app@sha256:{hashlib.sha256(name.encode()).hexdigest()}"}
        if kind == "config":
            values = {**base.values, "limit": next(self._numbers)}
        else:
            values = {**base.values, **values} if kind != "regular" else values | {"feature": version}
            values = _without_none(values | {"limit": runs.setting if runs and flaw != "forgets values" else None})
        source = {"branch": "main", "tag": f"v{version}", "authors": ["dev"]} | _SOURCES.get(flaw, {})
        component = {"name": "app", "chart": self.stage.world.chart(), "values": values}
        if self.model.settings.later_name:
            component["releaseName"] = f"{application}-app"
        spec = {
            "application": called,
            "version": version,
            "source": _without_none(source),
            "components": [component | {"reversible": flaw != "irreversible"}],
            "evidence": [{"type": each, "result": "Passed"} for each in EVIDENCE],
            **self._requirements(application, flaw),
        }
        if kind in ("hotfix", "config"):
            spec |= {"type": kind.capitalize(), "basedOn": {"name": base.name}}
        elif flaw != "forgets hotfixes" and (
            hotfixes := [each.name for each in own if each.spec.get("type") == "Hotfix"]
        ):
            spec["includes"] = hotfixes[-8:]
        if flaw == "failed scan":
            spec["evidence"].append({"type": "security-scan", "result": "Failed"})
        if flaw == "no load test":
            self.stage.without_load_test.add(name)
        await self.stage.create("Release", name, spec)
        self.labels[release] = self.model.releases[name]
        await self.stage.settle()
        return f"CI releases {name} ({', '.join(filter(None, (kind, flaw)))})"

    def _requirements(self, application: str, flaw: str) -> Manifest:
        first, *others = self.model.settings.applications
        if not flaw.startswith("requires") or application != first or not others:
            return {}
        runs = self.model.targets[others[-1], PRODUCTION].runs
        minor = runs.order[1] + (flaw == "requires the next") if runs else 0
        return {"requires": [{"application": others[-1], "version": f"=1.{minor}"}]}

    async def recall(self, release: str, back: int = 0, other: bool = False) -> str | None:
        """Gives a label to what runs in production, or to an earlier release there."""
        target = self.model.targets[self.model.settings.applications[-other], PRODUCTION]
        earlier = sorted(
            {each for each in target.verified if target.runs and each.order <= target.runs.order},
            key=lambda each: each.order,
        )
        if back >= len(earlier):
            return None
        self.labels[release] = earlier[-1 - back]
        return f"jo thinks of {self.labels[release].name}"

    async def load_test(self, release: str, result: str = "Passed") -> str | None:
        await self.up_to_date()
        facts = self._existing(release)
        if facts is None or facts.load_test == result or "digest" not in self.stage.status("Release", facts.name):
            return None
        self.stage.report_evidence(facts.name, "performance", result)
        return f"CI reports the load test of {facts.name} as {result}"

    async def fail_test(self, release: str) -> str | None:
        if (facts := self._existing(release)) is None:
            return None
        self.stage.failing_tests.add(facts.name)
        return f"the next regression test of {facts.name} is going to fail"

    async def fail(self, release: str) -> str | None:
        if (facts := self._existing(release)) is None:
            return None
        self.stage.world.helm.fail(f"{facts.application}-app")
        return f"the next action on {facts.application} is going to fail"

    async def mend(self) -> str | None:
        """Failures that have not happened yet are called off."""
        failures = self.stage.world.helm._failures
        had_any = bool(failures)
        failures.clear()
        return "no further action is going to fail" if had_any else None

    async def hold_release(self, release: str, held: bool = True) -> str | None:
        facts = self._existing(release)
        if facts is None or ("hold" in facts.spec) == held:
            return None
        await self.stage.edit(self.stage.find("Release", facts.name), hold={"reason": "a defect"} if held else None)
        return f"jo puts {facts.name} on hold" if held else f"jo lifts the hold on {facts.name}"

    # Promotions

    async def promote(
        self,
        release: str,
        environment: str = PRODUCTION,
        rollback: bool = False,
        names_change: bool = True,
        unless_there: bool = False,
    ) -> str | None:
        facts = self._existing(release)
        waiting = [each for each in self._promotions(release, environment) if each.is_open] if facts else []
        for each in waiting:
            if "follows" in each.spec and not (each.started or each.spec.get("confirmed") or rollback):
                await self.stage.edit(self.stage.find("Promotion", each.name), confirmed=True)
                return f"jo confirms {each.name}"
        if facts is None or waiting:
            return None
        target = self.model.target(facts, environment)
        if unless_there and target.runs is facts and not target.left:
            return None
        change = self._change(release)[0] if names_change and environment == PRODUCTION else None
        change = None if change and change.is_removal else change
        return await self._promote(facts, environment, change, rollback=rollback)

    async def back_out(self, release: str) -> str | None:
        """Roll back to what ran before that release, under its change."""
        started = [each for each in self._promotions(release, PRODUCTION) if each.started and not each.is_rollback]
        if not started or started[-1].is_removal or started[-1].replaces is None or started[-1].replaces.is_deleted:
            return None
        return await self._promote(started[-1].replaces, PRODUCTION, started[-1].change, rollback=True)

    async def _promote(self, release: Release, environment: str, change: Change | None, *, rollback: bool) -> str:
        spec = {"releaseRef": {"name": release.name}, "environmentRef": {"name": environment}}
        spec |= {"action": "Rollback"} if rollback else {}
        spec |= {"changeRequestRef": {"name": change.name}} if change else {}
        await self.stage.create("Promotion", name := f"p{next(self._numbers)}", spec)
        what = f"rolls back to {release.name} in" if rollback else f"promotes {release.name} to"
        return f"jo {what} {environment}{f' under {change.name}' if change else ''} ({name})"

    async def abort(self, release: str, environment: str = PRODUCTION) -> str | None:
        promotion = next((each for each in self._promotions(release, environment) if each.is_open), None)
        if promotion is None or promotion.spec.get("abort"):
            return None
        await self.stage.edit(self.stage.find("Promotion", promotion.name), abort=True)
        return f"jo aborts {promotion.name}"

    async def sign_off(
        self, release: str, environment: str = UAT, word: str = "Approved", colleague: bool = False
    ) -> str | None:
        await self.up_to_date()
        tested = [each for each in self._promotions(release, environment) if each.verified_at and not each.is_rollback]
        if not tested:
            return None
        promotion, (role, *people) = tested[-1], SIGNERS[environment]
        last = promotion.sign_offs[-1] if promotion.sign_offs else None
        is_signed = promotion.phase == "Succeeded" and last is not None and last.decision == "Approved"
        is_awaited = promotion.phase == "AwaitingSignOff"
        if not {"Approved": is_awaited, "Withdrawn": is_signed, "Rejected": is_awaited or is_signed}[word]:
            return None
        manifest = self.stage.find("Promotion", promotion.name)
        person = last.person if word == "Withdrawn" else people[colleague]
        entry = {"role": role, "decision": word, "by": person, "planDigest": manifest["status"]["plan"]["digest"]}
        self.stage.add(manifest, "signOffs", entry)
        return f"{person} {_VERBS[word]} {promotion.release.name} in {environment}"

    # Changes

    async def change(self, release: str, kind: str = "Normal", flaw: str = "", together: str = "") -> str | None:
        """``kind`` is a type, ``Hotfix``, or ``Replacement``. ``together`` is a release that it waits for."""
        if (facts := self._existing(release)) is None or (route := self._route(facts, kind, flaw)) is None:
            return None
        name, now = f"chg-{next(self._numbers)}", self.stage.now().replace(microsecond=0)
        spec = {
            "type": "Normal",
            "title": name,
            "reason": "a simulation",
            "releaseRef": {"name": facts.name},
            "environments": [PRODUCTION],
            **self._statements(facts),
            **route,
            **_OMISSIONS.get(flaw, {}),
        }
        if (companion := self._existing(together)) is not None:
            spec["together"] = [companion.name]
        if flaw == "schedule" and kind != "Emergency":
            start = self.model.calendar.train(self.model.train_of(facts, None, now)).production + timedelta(hours=3)
            times = {"start": start, "end": start + timedelta(hours=6)}
            spec["schedule"] = {key: f"{at:%Y-%m-%dT%H:%M:%SZ}" for key, at in times.items()}
        if flaw == "override" and spec["type"] == "Normal":
            spec["freezeOverride"] = {"windows": ["year-end"], "justification": "a law"}
        await self.stage.create("ChangeRequest", name, _without_none(spec))
        return f"jo raises {name} for {facts.name} ({', '.join(filter(None, (kind, flaw)))})"

    def _statements(self, release: Release) -> Manifest:
        target = self.model.target(release, PRODUCTION)
        applied = [each for _, each in target.actions if each is not None]
        is_simple = (
            all(each.is_reversible for each in (release, *applied)) and release not in applied and not release.adopts
        )
        is_simple = is_simple and not target.left and (target.runs or release).called == release.called
        strategy = "HelmRollback" if target.verified else "Manual" if applied else "Uninstall"
        plan = {"strategy": strategy if is_simple else "Manual", "steps": ["ask"]}
        return {"risk": {"assessment": "small"}, "impact": {"security": "none"}, "rollbackPlan": plan}

    def _route(self, release: Release, kind: str, flaw: str) -> Manifest | None:
        now = self.stage.now()
        if kind == "Replacement":
            lower = (each for each in self.labels.values() if each.application == release.application)
            candidate = max(
                (each for each in lower if each.order < release.order), key=lambda each: each.order, default=None
            )
            train = candidate and self.model.calendar.train(self.model.train_of(candidate, None, now))
            return train and {"replaces": {"release": candidate.name, "train": train.name}}
        opened = f"{now - timedelta(hours=1):%Y-%m-%dT%H:%M:%SZ}"
        incident = {"id": "INC-1", "severity": "Sev2" if flaw == "Sev2" else "Sev1", "openedAt": opened}
        return {
            "Normal": {},
            "Hotfix": {"hotfix": {"defect": "PAY-1"}} if release.spec.get("type") == "Hotfix" else None,
            "Standard": {"type": kind, "standardChangeRef": {"name": "patch-upgrade"}},
            "Emergency": {"type": kind, "incident": incident},
        }[kind]

    def _members_for(self, change: Change) -> list[str]:
        """Those who may approve it, and have not."""
        reading = self._reading()
        role, _ = reading.needed(change)
        excluded = reading.authors(change.release) | self.model.leavers | reading.approvers(change, role)
        return [each for each in (("erin",) if role == "ecab" else BOARD) if each not in excluded]

    async def approve(self, release: str, fewer: int = 0, only_one: bool = False) -> str | None:
        """As many approve as are needed."""
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.uses:
            return None
        role, count = self._reading().needed(change)
        missing = count - len(self._reading().approvers(change, role)) - fewer
        people = self._members_for(change)[: max(0, min(missing, 1) if only_one else missing)]
        return "; ".join(filter(None, [self._decide(release, each, role=role) for each in people])) or None

    async def decide(
        self, release: str, by: str = "carl", word: str = "Approved", condition: bool = False
    ) -> str | None:
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.type == "Standard" or change.uses:
            return None
        role, by = ("ecab", "erin") if change.type == "Emergency" else ("cab", by)
        if word == "Withdrawn" and not any(each.entry["by"] == by for each in change.words):
            return None
        if by in self.model.leavers:
            return None
        fields = {"comment": f"Condition: backup {self.model.moment()}"} if condition and role == "cab" else {}
        return self._decide(release, by, word, role, **fields)

    async def defer(self, release: str, by: str = "carl") -> str | None:
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.type != "Normal" or change.uses or by in self.model.leavers:
            return None
        return self._decide(release, by, "Withdrawn", deferred=True, comment=f"Show us test {self.model.moment()}.")

    async def deputy_decides(self, release: str, word: str = "Approved") -> str | None:
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.type != "Normal" or change.uses:
            return None
        return self._decide(release, DEPUTY, word, onBehalfOf=BOARD[0])

    async def accept_loss(self, release: str) -> str | None:
        """One member approves, and names the fixes that the release would undo."""
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.uses or change.type == "Emergency" or not (members := self._members_for(change)):
            return None
        lost = sorted({each.name for each in fixes.undone_by(self.model, change.release)})
        return self._decide(release, members[-1], acceptsLossOf=lost) if lost else None

    async def confirm(self, release: str) -> str | None:
        await self.up_to_date()
        change, manifest = self._change(release)
        unmet = manifest.get("status", {}).get("unmetConditions") if manifest else None
        if not unmet or not (members := self._members_for(change)):
            return None
        return self._decide(release, members[-1], confirms=[each["index"] for each in unmet])

    def _decide(self, label: str, by: str, word: str = "Approved", role: str = "cab", **fields: Any) -> str | None:
        change, manifest = self._change(label)
        if self.stage.is_unseen(manifest) or not (digest := manifest.get("status", {}).get("planDigest")):
            return None
        self.stage.add(
            manifest, "approvals", {"role": role, "decision": word, "by": by, "planDigest": digest, **fields}
        )
        details = {"comment": ", only after the backup", "confirms": ", and confirms its condition"}
        details["acceptsLossOf"] = f", and accepts the loss of {', '.join(fields.get('acceptsLossOf', ()))}"
        details |= {"deferred": ", as a deferral", "comment": ""} if "deferred" in fields else {}
        details["takesBack"] = ", and takes back a condition"
        details["onBehalfOf"] = f" for {fields.get('onBehalfOf')}"
        return f"{by} {_VERBS[word]} {change.name}{''.join(details[each] for each in fields)}"

    async def edit_change(self, release: str, plan: bool = False) -> str | None:
        """Either completes its statements, or changes its rollback plan."""
        change, manifest = self._change(release)
        if change is None or change.uses or change.is_removal:
            return None
        number = next(self._numbers)
        fields = self._statements(change.release) | {"title": f"edition {number}"}
        await self.stage.edit(
            manifest, **{"rollbackPlan": {"strategy": "Manual", "steps": [f"{number}"]}} if plan else fields
        )
        return f"jo edits {'the rollback plan of ' * plan}{change.name}"

    async def ask_for_override(self, release: str) -> str | None:
        """Of each freeze in force that permits one."""
        change, manifest = self._change(release)
        names = [name for name, each in self.model.freezes.items() if "override" in each.spec]
        names += ["year-end"] * (self.model.calendar.year_end(self.stage.now())[0] <= self.stage.now())
        if change is None or change.uses or "freezeOverride" in change.spec or not names:
            return None
        await self.stage.edit(manifest, freezeOverride={"windows": names, "justification": "a law"})
        return f"jo asks in {change.name} to override {', '.join(names)}"

    async def hold_change(self, release: str, held: bool = True) -> str | None:
        change, manifest = self._change(release)
        if change is None or ("hold" in change.spec) == held:
            return None
        await self.stage.edit(manifest, hold={"reason": "not today"} if held else None)
        return f"jo puts {change.name} on hold" if held else f"jo lifts the hold on {change.name}"

    async def cancel(self, release: str) -> str | None:
        change, manifest = self._change(release)
        if change is None or "cancel" in change.spec or manifest.get("status", {}).get("phase") == "Review":
            return None
        await self.stage.edit(manifest, cancel={"reason": "not needed"})
        return f"jo cancels {change.name}"

    async def review(self, release: str, outcome: str = "Successful") -> str | None:
        """An emergency is ratified first, and its debts are accepted."""
        await self.up_to_date()
        change, manifest = self._change(release)
        if change is None or manifest.get("status", {}).get("phase") != "Review":
            return None
        members = [each for each in BOARD if each not in self._reading().authors(change.release) | self.model.leavers]
        for member in members[: self.model.settings.approvals] if change.type == "Emergency" else ():
            self._decide(release, member)
        owed = {debt["gate"] for debt in manifest["status"].get("debts", ()) if "settledBy" not in debt}
        entry = {"role": "cab", "outcome": outcome, "summary": "so it was", "by": members[-1]}
        accepted = sorted(owed - {"Ratification", "Review"})
        self.stage.add(manifest, "review", entry | ({"accepts": accepted} if accepted else {}))
        return f"{members[-1]} reviews {change.name} as {outcome}"


def _next_version(kind: str, base: Release | None, own: list[Release]) -> str:
    if kind == "regular":
        return f"1.{base.order[1] + 1 if base else 0}.0"
    if kind == "config":
        number = max(each.order[3] for each in own if each.order[:3] == base.order[:3]) + 1
        return f"1.{base.order[1]}.{base.order[2]}+cfg.{number}"
    return f"1.{base.order[1]}.{max(each.order[2] for each in own if each.order[:2] == base.order[:2]) + 1}"
