"""What people, CI, and the platform team do. Each action returns a sentence, or None if it is not possible now.

Actions respect what the API server refuses, such as edits of a change that has ended. The exception is approvals by
people who are not independent: the gates have to ignore these even if the admission policies are not in force.
"""

import re
from dataclasses import replace
from datetime import timedelta
from typing import Any

from tests.simulation import manifests, reviews, signatures
from tests.simulation.judge import starts
from tests.simulation.judge.model import (
    FINAL,
    PRODUCTION,
    UAT,
    Change,
    Decision,
    Freeze,
    Promotion,
    Release,
    Rules,
    order,
)
from tests.simulation.stage import Manifest, Stage
from tests.simulation.tickets import SYSTEM
from tests.workflow.world import ROOT

BOARD = ("alice", "bob", "carol")
ENDED = ("Closed", "Rejected", "Canceled")
TYPOS = {
    "environment": {"environments": {"names": ["prod"]}},
    "application": {"applications": ["payment"]},
    "pair of tier and name": {"environments": {"tiers": ["UAT"], "names": [PRODUCTION]}},
}
"""Selectors of a freeze that cannot be placed."""
_VERBS = {"Approved": "approves", "Rejected": "rejects", "Withdrawn": "withdraws the decision on"}
_FLAWS = {
    "install": "cannot be installed",
    "test": "fails its test",
    "evidence": "was not scanned",
    "branch": "is from a feature branch",
    "data": "brings data that production does not allow",
    "requires": "needs an application that does not run",
    "signature": "is not signed yet",
    "commit": "has an image from another commit",
    "image": "has another image in production",
    **reviews.FLAWS,
}


def to_answer(change: Manifest) -> list[int]:
    """The numbers of its unanswered deferrals, and of the deferrals and holds that it has inherited."""
    status = change.get("status", {})
    own = [index for index, each in enumerate(status.get("approvals", ())) if each.get("deferred")]
    inherited = (each for each in status.get("inheritedPauses", ()) if not each.keys() & {"lapsed", "openIn"})
    answered = {number for each in status.get("submissions", ()) for number in each.get("answers", ())}
    return sorted({*own, *(each["number"] for each in inherited if each["type"] != "Condition")} - answered)


class People:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.model = stage, stage.model

    async def set_up(self) -> None:
        stage, rules = self.stage, self.model.rules
        await self.install()
        if rules.standard_changes:
            await stage.create("StandardChange", "patch", manifests.standard_change(stage.stack), by="petra")
            await stage.settle()
            await self._approve_rule(stage.find("StandardChange", "patch"), "cab")
        await self.approve_rules()

    async def install(self) -> None:
        """What the charts create."""
        stage, rules = self.stage, self.model.rules
        for place in rules.places(PRODUCTION):
            await stage.create_namespace(place, "Production")
        if rules.uat:
            await stage.create_namespace(rules.places(UAT)[0], manifests.uat(rules)["tier"])
            await stage.create("Environment", UAT, manifests.uat(rules), by="petra")
        if rules.tickets:
            await stage.create("ChangeSystem", "itsm", SYSTEM, namespace=ROOT, by="petra")
        if rules.lead_time:
            await stage.create("ReleaseCalendar", "calendar", manifests.calendar(), by="petra")
        if rules.governed:
            baseline = {"tier": "Production", "governance": {"approvals": [{"role": "board"}]}}
            await stage.create("Environment", "baseline", baseline, namespace=ROOT, by="petra")
        spec = manifests.production(self.model.edited_rules or rules, held=bool(self.model.held_at))
        await stage.create("Environment", PRODUCTION, spec, by="petra")

    async def up_to_date(self) -> None:
        """People look at a status before they decide."""
        await self.stage.settle()
        if not self.stage.is_running:
            await self.stage.settle()

    def _release(self, version: str) -> Manifest | None:
        return self.stage.find("Release", f"{self.stage.stack}-{version}")

    def _open_change(self, name: str) -> Manifest | None:
        manifest = self.stage.find("ChangeRequest", name)
        return None if manifest is None or manifest.get("status", {}).get("phase") in ENDED else manifest

    async def _add(self, manifest: Manifest, field: str, **entry: Any) -> None:
        await self.stage.append(manifest, field, {"generation": manifest["metadata"]["generation"], **entry})

    # Releases

    async def release(
        self,
        version: str,
        components: tuple[str, ...] = ("app",),
        irreversible: tuple[str, ...] = (),
        flaw: str = "",
        claim: str = "",
    ) -> str | None:
        """``claim``: it ``has`` one, or it ``may delete`` the one of an earlier release."""
        if version in self.model.releases:
            return None
        irreversible = tuple(name for name in irreversible if name in components)
        facts = Release(version, components, irreversible, flaw, has_evidence=flaw != "evidence")
        facts.has_claim, facts.may_delete_claim = claim == "has", claim == "may delete"
        facts.is_signed = flaw != "signature"
        await self._create_release(facts)
        parts = ", ".join(f"{name} (irreversible)" if name in irreversible else name for name in components)
        parts += f"; it {claim} a claim" if claim else ""
        return f"CI releases {version} with {parts}" + (f"; it {_FLAWS[flaw]}" if flaw else "")

    async def _create_release(self, facts: Release) -> None:
        stage = self.stage
        self.model.releases[facts.version] = facts
        spec = manifests.release(stage.stack, stage.world.chart(), facts)
        if self.model.rules.system_test:
            spec["source"]["tag"] = f"v{facts.version}"
            spec["evidence"] += [{"type": each, "result": "Passed"} for each in ("unit-tests", "integration-tests")]
        if self.model.rules.reviews:
            spec["source"] |= stage.git.source(facts)
        if self.model.rules.signatures:
            signatures.build(spec, facts)
            signatures.sign(stage.world, spec, facts)
        await stage.create("Release", f"{stage.stack}-{facts.version}", spec)

    async def waive_reviews(self, promotion: str) -> str | None:
        """With the command in the promotion's message."""
        await self.up_to_date()
        since = re.search(r"--since (\w+)", str(self.stage.status("Promotion", promotion).get("gates")))
        manifest = self._release(version := self.model.promotions[promotion].version) if since else None
        if manifest is None:
            return None
        waiver = {"type": "pull-request", "result": "NotApplicable", "role": "cab", "reason": "read it", "by": "walter"}
        await self._add(manifest, "evidence", **waiver, since=since[1], releaseDigest=manifest["status"]["digest"])
        self.model.waivers.add((version, self.stage.git.versions[since[1]]))
        return f"walter waives the reviews of {version}"

    async def sign(self, version: str) -> str | None:
        facts, manifest = self.model.releases.get(version), self._release(version)
        if facts is None or manifest is None or facts.is_signed or not self.model.rules.signatures:
            return None
        facts.is_signed = True
        signatures.sign(self.stage.world, manifest["spec"], facts)
        return f"CI signs {version}"

    async def recreate_release(self, version: str, other_content: bool = False) -> str | None:
        await self.up_to_date()
        facts, manifest = self.model.releases.get(version), self._release(version)
        if facts is None or (manifest and manifest.get("status", {}).get("inUse")):
            return None
        if manifest is not None:
            self.stage.delete(manifest)
            await self.up_to_date()
        was_deployed = any(each.version == version and each.starts for each in self.model.promotions.values())
        if other_content and not was_deployed:
            facts = Release(version, facts.components, facts.irreversible, build=facts.build + 1)
        await self._create_release(facts)
        return f"{version} is deleted and created again" + (", with other values" if facts.build else "")

    async def delete(self, kind: str, name: str) -> str | None:
        await self.up_to_date()
        manifest = self._release(name) if kind == "Release" else self.stage.find(kind, name)
        if manifest is None or manifest.get("status", {}).get("inUse"):
            return None
        self.stage.delete(manifest)
        if kind == "Promotion":
            self.model.lacks_promotions = True
            promotion = self.model.promotions[name]
            promotion.phase = promotion.phase if promotion.phase in FINAL else "Aborted"
        return f"the {kind} {name} is deleted"

    async def scan(self, version: str, result: str = "Failed") -> str | None:
        await self.up_to_date()
        if (manifest := self._release(version)) is None or "digest" not in manifest.get("status", {}):
            return None
        entry = {"type": manifests.SCAN, "result": result, "by": "ci", "releaseDigest": manifest["status"]["digest"]}
        await self._add(manifest, "evidence", **entry, **({"reason": "a false positive"} if result == "Passed" else {}))
        facts = self.model.releases[version]
        if result == "Failed":
            facts.evidence_failed_at = facts.last_failure_at = self.model.moment()
        else:
            facts.evidence_failed_at, facts.has_evidence = 0, True
        return f"CI reports a scan of {version} as {result}"

    async def nightly_tests(self, version: str) -> str | None:
        """They fail. Production does not require them."""
        await self.up_to_date()
        if (manifest := self._release(version)) is None or "digest" not in manifest.get("status", {}):
            return None
        entry = {"type": "e2e-tests", "result": "Failed", "by": "ci", "releaseDigest": manifest["status"]["digest"]}
        await self._add(manifest, "evidence", **entry)
        facts = self.model.releases[version]
        facts.has_failed_tests, facts.last_failure_at = True, self.model.moment()
        return f"CI reports the nightly tests of {version} as Failed"

    async def hold_release(self, version: str, held: bool = True) -> str | None:
        manifest = self._release(version)
        if manifest is None or ("hold" in manifest["spec"]) == held:
            return None
        await self.stage.edit(manifest, hold={"reason": "a defect"} if held else None)
        self.model.releases[version].held_at = self.model.moment() if held else 0
        return f"jo puts {version} on hold" if held else f"jo lifts the hold on {version}"

    async def sign_off(self, promotion: str, word: str = "Approved", person: str = "quinn") -> str | None:
        """A withdrawal takes back the last word on that promotion."""
        await self.up_to_date()
        manifest, facts = self.stage.find("Promotion", promotion), self.model.promotions.get(promotion)
        if manifest is None or facts.environment != UAT or "verifiedAt" not in manifest.get("status", {}):
            return None
        status = manifest["status"]
        last_word = status["signOffs"][-1]["decision"] if status.get("signOffs") else None
        is_awaited = status["phase"] == "AwaitingSignOff"
        if not (
            last_word in ("Approved", "Rejected")
            if word == "Withdrawn"
            else is_awaited or (word, last_word) == ("Rejected", "Approved")
        ):
            return None
        person = status["signOffs"][-1]["by"] if word == "Withdrawn" else person
        role = "qa" if self.model.rules.system_test else "business"
        await self._add(manifest, "signOffs", role=role, decision=word, by=person, planDigest=status["plan"]["digest"])
        release = self.model.releases[facts.version]
        release.sign_off, release.sign_off_at = word, self.model.moment()
        if word == "Rejected":
            release.rejections[promotion] = release.set_back_at = release.last_failure_at = release.sign_off_at
        elif word == "Withdrawn":
            release.rejections.pop(promotion, None)
        return f"{person} {_VERBS[word]} {facts.version} in UAT"

    # Changes

    async def change(
        self,
        name: str,
        version: str,
        kind: str = "Normal",
        strategy: str = "",
        bulk: bool = False,
        removes: bool = False,
        assessed: bool = True,
        schedule: tuple[int, int] | None = None,
        override: bool = False,
        also_uat: bool = False,
    ) -> str | None:
        """``schedule`` is in minutes from now."""
        model, stage, now = self.model, self.stage, self.stage.now().replace(microsecond=0)
        if self._release(version) is None or stage.find("ChangeRequest", name):
            return None
        if kind == "Standard" and not model.rules.standard_changes:
            return None
        facts = model.changes[name] = Change(name, kind, version, strategy, now, removes, assessed)
        facts.strategy = "Manual" if removes else strategy or self._fitting_strategy(version)
        facts.schedule = schedule and tuple(now + timedelta(minutes=each) for each in schedule)
        facts.overrides = tuple(each.name for each in model.freezes.values() if override and each.can_be_overridden)
        bulk = bulk and kind == "Normal" and not removes
        environments = [UAT, PRODUCTION] if also_uat and model.rules.uat else [PRODUCTION]
        spec = manifests.change(stage.stack, facts, environments, bulk=bulk)
        await stage.create("ChangeRequest", name, spec, namespace=ROOT if bulk else "")
        details = {
            "bulk": bulk,
            "no risk assessment": not assessed,
            f"from minute {schedule[0]} to {schedule[1]}" if schedule else "": schedule,
            "asks to pass the freeze": facts.overrides,
            "also for UAT": len(environments) > 1,
        }
        said = ", ".join([kind, facts.strategy, *(text for text, applies in details.items() if applies)])
        return f"jo raises {name} to {'remove' if removes else 'deploy'} {version} ({said})"

    def _fitting_strategy(self, version: str) -> str:
        places = [self.model.targets[place] for place in self.model.rules.places(PRODUCTION)]
        if self.model.releases[version].irreversible:
            return "Manual"
        if all(target.last_verified for target in places):
            return "HelmRollback"
        return "Manual" if any(target.runs or target.half_applied for target in places) else "Uninstall"

    async def approve(self, change: str, first: int = 0) -> str | None:
        """As many approve as are needed, beginning with this member of the board."""
        if (facts := self.model.changes.get(change)) is None:
            return None
        _, count = starts.required(self.model.rules, facts)
        people = (
            [starts.EMERGENCY_APPROVER]
            if facts.type == "Emergency"
            else [BOARD[(first + n) % len(BOARD)] for n in range(count)]
        )
        await self.up_to_date()
        return "; ".join(filter(None, [await self._decide(change, person) for person in people])) or None

    async def decide(self, change: str, person: str, word: str = "Approved", condition: bool = False) -> str | None:
        await self.up_to_date()
        return await self._decide(change, person, word, condition=condition)

    async def outsider_approves(self, change: str) -> str | None:
        """Somebody without a role gets asked in the ticket."""
        facts = self.model.changes.get(change)
        if facts is None or facts.type != "Normal" or not self.model.rules.tickets:
            return None
        return await self.decide(change, starts.OUTSIDER)

    async def confirm(self, change: str) -> str | None:
        """The conditions of its approvals are met."""
        await self.up_to_date()
        manifest = self._open_change(change)
        unmet = manifest.get("status", {}).get("unmetConditions") if manifest else None
        if not unmet or not await self._decide(change, "carol", confirms=[each["index"] for each in unmet]):
            return None
        for decision in self._decisions_on_its_release(change):
            decision.condition_is_open = False
        return f"carol confirms that the condition of {change} is met"

    def _decisions_on_its_release(self, change: str) -> list[Decision]:
        same = (each for each in self.model.changes.values() if each.version == self.model.changes[change].version)
        return [decision for each in same for decision in each.decisions]

    async def defer(self, change: str, person: str = "carol") -> str | None:
        await self.up_to_date()
        facts = self.model.changes.get(change)
        if facts is None or facts.type != "Normal" or facts.uses:
            return None
        if not await self._decide(change, person, "Withdrawn", deferred=True, comment="Who is on call?"):
            return None
        facts.decisions[-1].question_is_open = True
        return f"{person} defers {change}"

    async def answer(self, change: str) -> str | None:
        """The requester answers all questions, and ends the holds that it has inherited."""
        await self.up_to_date()
        if (manifest := self._open_change(change)) is None or not (numbers := to_answer(manifest)):
            return None
        await self._add(manifest, "submissions", role="requester", answers=numbers, comment="We are", by="jo")
        for decision in self._decisions_on_its_release(change):
            decision.question_is_open = False
        for each in manifest["status"].get("inheritedPauses", ()):
            if each["number"] in numbers and each["type"] == "Held" and each["change"] != change:
                self.model.changes[each["change"]].held_at = 0
        return f"jo answers what is open about {change}"

    async def ratify(self, change: str) -> str | None:
        facts = self.model.changes.get(change)
        if facts is None or facts.type != "Emergency" or not facts.uses:
            return None
        await self.up_to_date()
        said = [await self._decide(change, person) for person in ("dora", "dan")[: self.model.rules.quorum]]
        return "; ".join(filter(None, said)) or None

    async def _decide(
        self, change: str, person: str, word: str = "Approved", *, condition: bool = False, **fields: Any
    ) -> str | None:
        model, manifest, facts = self.model, self._open_change(change), self.model.changes.get(change)
        if manifest is None or facts is None or not (digest := manifest.get("status", {}).get("planDigest")):
            return None
        earlier = [each for each in facts.decisions if each.name == person]
        takes_back = word == "Withdrawn" and "deferred" not in fields
        if (takes_back and not earlier) or sum(each.edition == facts.edition for each in earlier) >= 4:
            return None
        is_emergency_board = facts.type == "Emergency" and (person == starts.EMERGENCY_APPROVER or not facts.uses)
        role = earlier[-1].role if takes_back else model.rules.emergency_role if is_emergency_board else "cab"
        # The emergency board does not wait for a ticket, if it may skip that.
        skips_ticket = is_emergency_board and "Ticket" in model.rules.bypass
        fields |= {"comment": "Condition: only after the backup"} if condition else {}
        in_ticket = model.rules.tickets and not skips_ticket and not fields and ":" not in person
        if in_ticket and facts.uses and facts.type == "Emergency" and self._ticket(manifest) is None:
            # An emergency that was edited after its use gets no new ticket: people ratify it with their own login.
            in_ticket = False
        if in_ticket:
            # Those who have left are not asked.
            if (ticket := self._ticket(manifest)) is None or person in model.leavers:
                return None
            ticket.votes.pop(person, None)
            if word != "Withdrawn":
                ticket.votes[person] = word == "Approved"
            elif not earlier[-1].in_ticket:
                return None
        else:
            await self._add(manifest, "approvals", role=role, decision=word, by=person, planDigest=digest, **fields)
        for each in self._decisions_on_its_release(change):
            each.question_is_open &= each.name != person
        release = model.releases[facts.version]
        seen = facts.edition, release.build, model.rules
        facts.decisions.append(
            Decision(person, role, word, model.moment(), self.stage.now(), *seen, in_ticket, condition)
        )
        is_entitled = person not in (*starts.NOT_INDEPENDENT, *facts.editors, *model.leavers)
        if word == "Rejected" and is_entitled and not facts.removes and not facts.uses:
            release.set_back_at = release.last_failure_at = model.moment()
        where = " in the ticket" if in_ticket else ""
        return f"{person} {_VERBS[word]} {change} as {role}{where}" + (", only after the backup" if condition else "")

    def _ticket(self, change: Manifest) -> Any:
        """The ticket for the current plan, if people can reach it."""
        status = change.get("status", {})
        record = (status.get("tickets") or [{}])[-1]
        is_current = (record.get("generation"), record.get("planDigest")) == (
            change["metadata"]["generation"],
            status.get("planDigest"),
        )
        is_open = is_current and "attachedAt" in record and "finished" not in record.get("reported", ())
        return self.stage.tickets.entries[record["id"]] if is_open and "tickets" not in self.model.troubles else None

    async def hold_ticket(self, change: str, held: bool = True) -> str | None:
        await self.up_to_date()
        manifest = self._open_change(change)
        if manifest is None or (ticket := self._ticket(manifest)) is None or ticket.on_hold == held:
            return None
        facts = self.model.changes[change]
        ticket.on_hold, facts.ticket_held = held, (facts.edition, self.model.rules) if held else None
        return f"the ticket of {change} is {'put on hold' if held else 'resumed'}"

    async def edit_change(self, change: str, by: str = "jo", **fields: Any) -> str | None:
        if (manifest := self._open_change(change)) is None:
            return None
        facts = self.model.changes[change]
        facts.edition = self.model.moment()
        facts.editors.add(by)
        await self.stage.edit(manifest, by, **fields or {"title": f"edition {facts.edition}"})
        return f"{by} edits {change}"

    async def hold_change(self, change: str, held: bool = True) -> str | None:
        manifest = self._open_change(change)
        if manifest is None or ("hold" in manifest["spec"]) == held:
            return None
        await self.edit_change(change, hold={"reason": "not today"} if held else None)
        self.model.changes[change].held_at = self.model.moment() if held else 0
        return f"jo puts {change} on hold" if held else f"jo lifts the hold on {change}"

    async def cancel(self, change: str) -> str | None:
        manifest = self._open_change(change)
        if manifest is None or "cancel" in manifest["spec"] or manifest.get("status", {}).get("phase") == "Review":
            return None
        await self.edit_change(change, cancel={"reason": "not needed"})
        self.model.changes[change].canceled_at = self.model.moment()
        return f"jo cancels {change}"

    async def review(self, change: str, outcome: str = "Successful", accepts: bool = False) -> str | None:
        await self.up_to_date()
        manifest = self._open_change(change)
        if manifest is None or manifest.get("status", {}).get("phase") != "Review":
            return None
        owed = {debt["gate"] for debt in manifest["status"].get("debts", ()) if "settledBy" not in debt}
        accepted = sorted(owed - {"Ratification", "Review"}) if accepts else []
        entry = {"role": "cab", "outcome": outcome, "summary": "so it was", "by": "rita"}
        await self._add(manifest, "review", **entry, **({"accepts": accepted} if accepted else {}))
        if change in self.model.changes:
            self.model.changes[change].reviews.append((self.model.moment(), outcome))
        return f"rita reviews {change} as {outcome}" + (f", and accepts {', '.join(accepted)}" if accepted else "")

    # Promotions

    async def promote(
        self, name: str, version: str, change: str = "", environment: str = PRODUCTION, action: str = "Deploy"
    ) -> str | None:
        model, manifest = self.model, self.stage.find("ChangeRequest", change)
        if name in model.promotions or self._release(version) is None or (environment == UAT and not model.rules.uat):
            return None
        spec = {"releaseRef": {"name": f"{self.stage.stack}-{version}"}, "environmentRef": {"name": environment}}
        if manifest is not None:
            spec["changeRequestRef"] = {"name": change, "namespace": manifest["metadata"]["namespace"]}
        model.promotions[name] = Promotion(name, environment, action, version, manifest and model.changes[change])
        await self.stage.create("Promotion", name, spec | {"action": action})
        verb = {
            "Deploy": f"promotes {version} to",
            "Rollback": f"rolls back to {version} in",
            "Remove": f"removes {version} from",
        }
        return f"jo {verb[action]} {environment}{f' under {change}' if manifest else ''} ({name})"

    def before(self, version: str) -> str | None:
        """The highest lower version that was verified in production."""
        verified = {
            each for place in self.model.rules.places(PRODUCTION) for each in self.model.targets[place].verified
        }
        return max((each for each in verified if order(each) < order(version)), key=order, default=None)

    async def back_out(self, name: str, change: str) -> str | None:
        """Roll back to what ran before a change, under that change."""
        facts = self.model.changes.get(change)
        version = facts and self.before(facts.version)
        return version and await self.promote(name, version, change, action="Rollback")

    async def abort(self, promotion: str) -> str | None:
        manifest = self.stage.find("Promotion", promotion)
        if manifest is None or manifest["spec"].get("abort") or manifest.get("status", {}).get("phase") in FINAL:
            return None
        await self.stage.edit(manifest, abort=True)
        return f"jo aborts {promotion}"

    # Rules

    async def freeze(
        self,
        name: str,
        exempt: bool = False,
        override: bool = False,
        aborts: bool = False,
        minutes: int = 0,
        typo: str = "",
    ) -> str | None:
        if self.stage.find("FreezeWindow", name):
            return None
        end = self.stage.now().replace(microsecond=0) + timedelta(minutes=minutes) if minutes else None
        self.model.freezes[name] = Freeze(name, self.model.moment(), exempt, override, end, typo)
        spec = {
            "reason": "stop",
            "timeZone": "UTC",
            "start": "2020-01-01T00:00:00",
            "environments": {"names": [PRODUCTION]},
        }
        options = {
            "that exempts emergencies": exempt and {"exempt": {"changeTypes": ["Emergency"]}},
            "that the board can override": override and {"override": {"approvals": [{"role": "cab"}]}},
            "that aborts what runs": aborts and {"onRunning": "Abort"},
            f"with a wrong {typo}": TYPOS.get(typo),
            f"for {minutes} minutes": end and {"end": f"{end:%Y-%m-%dT%H:%M:%S}"},
        }
        for fields in filter(None, options.values()):
            spec |= fields
        await self.stage.create("FreezeWindow", name, spec, by="petra")
        return " ".join([f"petra declares {name}", *(text for text, fields in options.items() if fields)])

    async def critical_date(self) -> str | None:
        """Today, in a calendar of the company that no environment follows."""
        if self.model.critical_until or self.model.rules.governed:
            return None
        today = self.stage.now().replace(hour=0, minute=0, second=0, microsecond=0)
        spec = {"timeZone": "UTC", "criticalDates": [{"name": "audit", "date": f"{today:%F}", "tiers": ["Production"]}]}
        await self.stage.create("ReleaseCalendar", "company", spec, namespace=ROOT, by="petra")
        self.model.critical_until = today + timedelta(days=1)
        return "petra makes today a critical date for the tier Production"

    async def lift(self, freeze: str) -> str | None:
        manifest = self.stage.find("FreezeWindow", freeze)
        if manifest is None or "lift" in manifest["spec"]:
            return None
        roles = ["cab"] * ("override" in manifest["spec"]) + ["board"] * self.model.rules.governed
        if roles and self.stage.is_interrupted:
            # Nobody can approve the lift before the operator has seen it.
            return None
        await self.stage.edit(manifest, "petra", lift={"reason": "it is over"})
        self.model.freezes.pop(freeze, None)
        for role in roles:
            await self.up_to_date()
            await self._approve_rule(self.stage.find("FreezeWindow", freeze), role)
        return f"petra lifts {freeze}"

    async def hold_production(self, held: bool = True) -> str | None:
        if bool(self.model.held_at) == held:
            return None
        self.model.held_at = self.model.moment() if held else 0
        await self.stage.edit(
            self.stage.find("Environment", PRODUCTION), "petra", hold={"reason": "an incident"} if held else None
        )
        return "petra puts production on hold" if held else "petra lifts the hold on production"

    async def edit_rules(self, **changed: Any) -> str | None:
        model, before = self.model, self.model.edited_rules or self.model.rules
        rules, held = replace(before, **changed), bool(model.held_at)
        if manifests.production(rules, held=held) == manifests.production(before, held=held):
            return None
        if rules.governed:
            model.edited_rules = rules
        else:
            await self._put_in_force(rules)
        await self._edit_environment(PRODUCTION, manifests.production(rules, held=held))
        return f"petra edits the rules: {', '.join(f'{name} = {value}' for name, value in changed.items())}"

    async def _put_in_force(self, rules: Rules) -> None:
        """UAT needs no approvals, so it is edited when production changes."""
        self.model.rules, self.model.edited_rules = rules, None
        await self._edit_environment(UAT, manifests.uat(rules))

    async def _edit_environment(self, name: str, spec: Manifest) -> None:
        if (manifest := self.stage.find("Environment", name)) and manifest["spec"] != spec:
            await self.stage.edit(manifest, "petra", **dict.fromkeys(manifest["spec"]) | spec)

    async def approve_rules(self) -> str | None:
        if not self.model.rules.governed or self.stage.is_unseen(self.stage.find("Environment", PRODUCTION)):
            return None
        await self.up_to_date()
        self.model.rules_are_approved = True
        if self.model.edited_rules:
            await self._put_in_force(self.model.edited_rules)
        for kind in ("Environment", "ReleaseCalendar", "ChangeSystem"):
            for manifest in self.stage.all(kind):
                if manifest["status"].get("missingApprovals"):
                    await self._approve_rule(manifest, "board")
        # An edit takes effect when the operator has counted its approvals.
        await self.up_to_date()
        return "the rules are approved"

    async def _approve_rule(self, manifest: Manifest, role: str) -> None:
        person, digest = {"cab": "alice", "board": "gil"}[role], manifest["status"].get("planDigest")
        if digest is not None:
            await self._add(manifest, "approvals", role=role, decision="Approved", by=person, planDigest=digest)
