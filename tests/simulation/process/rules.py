"""What the platform team and the board do to rules and roles."""

from datetime import date, timedelta

from tests.simulation.judge.process.facts import BASELINE, BOARD, CALENDAR, OWN_RULES, PATTERN
from tests.simulation.people import TYPOS
from tests.simulation.process.people import DEPUTY, Team
from tests.simulation.process.stage import name_in_model
from tests.simulation.stage import Manifest
from tests.workflow.world import ROOT

EDITS = ("holiday", "later train", "soak", "values", "shorter pattern", "longer pattern")
DELAYS = ("later train", "holiday on release day", "later hour", "critical date")
"""The edits that keep the next train from leaving on time."""
_KINDS = ("ReleaseCalendar", "Environment", "StandardChange", "FreezeWindow")


def _with_holiday(calendar: Manifest, day: date) -> Manifest:
    return {"holidays": calendar["holidays"] | {"dates": sorted({*calendar["holidays"]["dates"], str(day)})}}


class Rulers(Team):
    async def set_up(self) -> None:
        await self.stage.settle()

    def _rule(self, name: str) -> Manifest:
        return next(each for kind in _KINDS for each in self.stage.all(kind) if name_in_model(each) == name)

    async def _edit_rule(self, name: str, **fields: object) -> bool:
        """Only one edit waits at a time."""
        manifest = self._rule(name)
        if self.model.rules[name].waits or manifest["spec"] | fields == manifest["spec"]:
            return False
        await self.stage.edit(manifest, "petra", **fields)
        return True

    async def edit_rules(self, what: str) -> str | None:
        facts, now = self.model, self.stage.now()
        calendar, spec = facts.calendar, facts.in_force(CALENDAR)
        release_day = calendar.day_of(calendar.train(calendar.not_missed(0, now)).production)
        if what == "holiday":
            day = next(calendar.day_of(start) for start, _ in calendar.windows(now + timedelta(days=1)))
            name, fields = CALENDAR, _with_holiday(spec, day)
        elif what == "holiday on release day":
            name, fields = CALENDAR, _with_holiday(spec, release_day)
        elif what == "critical date":
            new = {"name": f"audit-{next(self._numbers)}", "date": str(release_day), "tiers": ["Production"]}
            name, fields = CALENDAR, {"criticalDates": [*spec["criticalDates"], new]}
        elif what == "later hour":
            moves = [each | {"production": f"{each['production'][:10]}T14:00:00"} for each in spec["movedTrains"]]
            name, fields = CALENDAR, {"train": spec["train"] | {"production": "+0bd 14:00"}, "movedTrains": moves}
        elif what == "misnamed train":
            move = {"name": "2027.99", "production": f"{release_day + timedelta(days=7)}T09:00:00", "reason": "a typo"}
            name, fields = CALENDAR, {"movedTrains": [*spec["movedTrains"], move]}
        elif what == "later train":
            train = calendar.train(calendar.not_missed(0, now - timedelta(days=2)))
            if any(each["name"] == train.name for each in spec["movedTrains"]):
                return None
            day = calendar.business_days_from(calendar.day_of(train.production) + timedelta(days=6), 1)
            move = {"name": train.name, "production": f"{day}T{calendar.hour:02}:00:00", "reason": "an incident"}
            name, fields = CALENDAR, {"movedTrains": [*spec["movedTrains"], move]}
        elif what == "cadence":
            if calendar.sprints == 1 or now < calendar.train(0).until:
                return None
            name, fields = CALENDAR, self._with_two_week_trains()
        elif what == "soak":
            name, fields = BASELINE, {"soak": "48h" if facts.in_force(BASELINE)["soak"] == "24h" else "24h"}
        elif what == "values":
            name, fields = OWN_RULES, {"values": {"replicaCount": 1 + next(self._numbers)}}
        else:
            name, fields = PATTERN, {"validUntil": str(now.date() + timedelta(days=-3 if "shorter" in what else 300))}
        return f"petra edits the rules: {what}" if await self._edit_rule(name, **fields) else None

    def _with_two_week_trains(self) -> Manifest:
        """That renumbers the trains, so the moved ones get their new names."""
        spec, old = self.model.in_force(CALENDAR), self.model.calendar
        faster = {"train": spec["train"] | {"sprints": 1}, "movedTrains": []}
        new = self.model.calendar_with(spec | faster)
        moves = [each | {"name": new.train(old.number_of(each["name"])).name} for each in spec["movedTrains"]]
        return faster | {"movedTrains": moves}

    async def undo_edits(self) -> str | None:
        waiting = {name: rule for name, rule in self.model.rules.items() if rule.waits and rule.in_force}
        for name, rule in waiting.items():
            manifest = self._rule(name)
            await self.stage.edit(manifest, "petra", **dict.fromkeys(manifest["spec"]) | rule.in_force)
        return f"petra undoes the edit of {', '.join(waiting)}" if waiting else None

    async def approve_rules(self, fewer: int = 0, word: str = "Approved", but: str = "") -> str | None:
        """Everything that waits, including the lift of a freeze."""
        await self.up_to_date()
        facts, decided = self.model, []
        members = [each for each in reversed(BOARD) if each not in facts.leavers]
        for name, rule in (facts.rules | facts.freezes).items():
            if not rule.waits or rule.is_rejected or name == but or (word == "Rejected" and rule.in_force is None):
                continue
            if self.stage.is_unseen(manifest := self._rule(name)):
                continue
            asked = members[: 1 if word == "Rejected" else facts.settings.approvals - fewer]
            people = [each for each in asked if each not in {said.person for said in rule.words}]
            for person in people if (digest := manifest["status"].get("planDigest")) else ():
                self.stage.add(
                    manifest, "approvals", {"role": "cab", "decision": word, "by": person, "planDigest": digest}
                )
                decided.append(name)
        await self.up_to_date()
        who = (
            "too few of the board approve"
            if fewer
            else "the board approves"
            if word == "Approved"
            else "the board rejects"
        )
        return f"{who} {', '.join(dict.fromkeys(decided))}" if decided else None

    async def hold_production(self, held: bool = True, one_application: bool = False, typo: bool = False) -> str | None:
        rule, hold = self.model.rules[OWN_RULES], {"hold": {"reason": "an incident"}}
        if rule.in_force is None or bool(rule.spec.keys() & {"hold", "applications"}) == held:
            return None
        fields = {"applications": {self.model.settings.applications[0]: hold}} if one_application else hold
        fields = {"applications": {"payment": hold}} if typo else fields
        await self.stage.edit(
            self._rule(OWN_RULES), "petra", **fields if held else {"hold": None, "applications": None}
        )
        return f"petra puts production on hold{' for payment' * typo}" if held else "petra lifts the hold on production"

    async def freeze(
        self,
        exempt: bool = False,
        also_uat: bool = False,
        one_application: bool = False,
        typo: str = "",
        override: bool = False,
    ) -> str | None:
        name, tiers = f"freeze-{next(self._numbers)}", ["Production", *["UAT"] * also_uat]
        spec = {"reason": "stop", "timeZone": "UTC", "start": "2020-01-01T00:00:00", "environments": {"tiers": tiers}}
        spec |= {"exempt": {"changeTypes": ["Emergency"]}} if exempt else {}
        spec |= {"applications": [self.model.settings.applications[0]]} if one_application else {}
        if override:
            board = {"role": "cab", "count": self.model.settings.approvals}
            spec["override"] = {"approvals": [board], "emergency": [{"role": "ecab", "count": 1}]}
        await self.stage.create("FreezeWindow", name, spec | TYPOS.get(typo, {}), namespace=ROOT, by="petra")
        scope = " in ".join((*spec.get("applications", ()), " and ".join(tiers)))
        exceptions = f"{', except for emergencies' * exempt}{', which can be overridden' * override}"
        return f"petra declares {name} for {scope}{exceptions}{typo and f', with a wrong {typo}'}"

    async def correct_names(self, other: bool = False, future: bool = False) -> str | None:
        """The stops that cannot be placed were meant for production, and for the first or the ``other`` application.

        With ``future``, their names are yet to come instead.
        """
        application, corrected = self.model.settings.applications[-other], []
        await self.up_to_date()
        for name, freeze in self.model.freezes.items():
            fields = {"environments": {"tiers": ["Production"]}} if "names" in freeze.spec["environments"] else {}
            fields |= {"applications": [application]} if "payment" in freeze.spec.get("applications", ()) else {}
            if fields and not freeze.spec.keys() & {"lift", "futureNames"}:
                is_future = future and "tiers" not in freeze.spec["environments"]
                await self.stage.edit(self._rule(name), "petra", **{"futureNames": ["prod"]} if is_future else fields)
                corrected.append(name)
        if hold := self.model.rules[OWN_RULES].spec.get("applications", {}).get("payment"):
            holds = {"payment": {"hold": hold["hold"] | {"future": True}}} if future else {application: hold}
            await self.stage.edit(self._rule(OWN_RULES), "petra", applications=holds)
            corrected.append(OWN_RULES)
        return f"petra corrects the names in {', '.join(corrected)}" if corrected else None

    async def lift(self) -> str | None:
        names = [name for name, freeze in self.model.freezes.items() if "lift" not in freeze.spec]
        await self.up_to_date()
        for name in names:
            await self.stage.edit(self._rule(name), "petra", lift={"reason": "it is over"})
        return f"petra asks to lift {', '.join(names)}" if names else None

    async def delegate(self, begins_in: int = 0, days: int = 30) -> str:
        start = self.stage.now() + timedelta(days=begins_in, minutes=-5)
        times = {"start": start, "end": start + timedelta(days=days)}
        spec = {"from": BOARD[0], "to": DEPUTY, "roles": ["cab"], "reason": "leave"}
        spec |= {key: f"{at:%Y-%m-%dT%H:%M:%SZ}" for key, at in times.items()}
        await self.stage.create("Delegation", f"leave-{next(self._numbers)}", spec, by=BOARD[0])
        return f"{BOARD[0]} appoints {DEPUTY} for {days} days{f', beginning in {begins_in}' if begins_in else ''}"

    async def revoke(self) -> str | None:
        standing = [each for each in self.stage.all("Delegation") if "revoke" not in each["spec"]]
        for manifest in standing:
            await self.stage.edit(manifest, BOARD[0], revoke={"reason": "back early"})
        return f"{BOARD[0]} revokes the delegation" if standing else None

    async def leave(self, leaves: bool = True) -> str | None:
        await self.up_to_date()
        if (BOARD[0] in self.model.leavers) == leaves:
            return None
        for leavers in (self.model.leavers, self.stage.cluster.leavers):
            (leavers.add if leaves else leavers.discard)(BOARD[0])
        self.model.count_approvals_of_rules(self.stage.now())
        # No watch reports that; the operator looks at everything every few minutes.
        self.stage.world.process.add_everything()
        return f"{BOARD[0]} {'loses' if leaves else 'regains'} all roles"

    async def restart(self) -> str | None:
        if self.stage.is_interrupted:
            return None
        self.stage.is_running = False
        return "the operator is restarted"
