"""A train whose passengers are given, with its objects in an API server in memory."""

from datetime import timedelta
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.kinds import BY_NAME
from lockflight.cli.app import App
from lockflight.insight.calendar.train import Passenger, Standing, TrainView, find_train
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.calendar.train.listing import Listing, Member, Train, carry_out
from lockflight.operations.calendar.train.steps import STEPS
from lockflight.policy.history.outcome import Outcome, State
from tests.unit.cli.fakes import FakeApi
from tests.unit.policy import builders
from tests.unit.policy.builders import NOW, ROOT, STACK

CALENDAR = builders.calendar()
TRAIN = find_train(CALENDAR, None, NOW + timedelta(days=14))
"""Its cut-off is still ahead."""
ENVIRONMENTS = (builders.environment("uat", "UAT", promotesFrom=[]), builders.environment())
API, WEB, LEDGER = "api-2.0.0", "web-2.0.0", "ledger-2.0.0"


def edited(obj, part="status", **fields):
    """The object with other fields in its status, spec, or metadata. They are validated."""
    before = getattr(obj, part)
    return obj.with_fields(**{part: type(before).model_validate({**dict(before), **fields})}) if fields else obj


def build(name=API, *, stack=STACK, held="", **spec):
    application, _, version = name.partition("-")
    made = builders.release(version, application=application, passed=spec.pop("passed", ()), **spec)
    made = edited(made, "metadata", name=name, namespace=stack, uid=f"uid-{name}", resource_version="1")
    made = edited(made, digest=builders.digest(name))
    return edited(made, "spec", hold={"reason": held}) if held else made


def promoted(release=API, to="production", name="", **given):
    return builders.promotion(name or f"{release}-{to}", release_name=release, to=to, **given)


def changed(release=API, name="", **given):
    return builders.change(name or f"chg-{release}", release_name=release, **{"approvals": (), **given})


def stop(*applications, name="no-go", reason="Not ready", stack=STACK, **train):
    """A hold of the train, or with ``drop``, a drop from it."""
    spec = {"train": {"name": TRAIN.name, **train}, "applications": applications, "end": None, "environments": None}
    return builders.freeze(name, stack, reason=reason, **spec)


def setback(state=State.ROLLED_BACK):
    return Outcome(environment="production", release=API, version="2.0.0", state=state, at=NOW)


def aboard(release=API, standing=Standing.ON_TRACK, **fields):
    """A release on the train: its name or the object, and the fields of its Passenger."""
    release = build(release) if isinstance(release, str) else release
    meta, spec = release.metadata, release.spec
    why = fields.pop("why", "")
    return release, Passenger(meta.namespace, spec.application, spec.version, meta.name, standing, why, **fields)


class Scene:
    """Takes results of ``aboard``, other objects, and fields of the TrainView. The person is alice."""

    def __init__(self, *given, now=NOW, **view):
        riders = [each for each in given if isinstance(each, tuple)] or ([] if view.pop("is_empty", 0) else [aboard()])
        others = [each for each in given if not isinstance(each, tuple)]
        stops = [*view.get("stops", ()), *(each for _, passenger in riders for each in passenger.stops)]
        objects = [*ENVIRONMENTS, CALENDAR, *(release for release, _ in riders), *stops, *others]
        objects = list({(each.kind, each.metadata.namespace, each.metadata.name): each for each in objects}.values())
        self.now, self.api = now, FakeApi(*(each.dump() for each in objects))
        stacks = tuple(dict.fromkeys((STACK, *(passenger.stack for _, passenger in riders))))
        passengers, zone = tuple(passenger for _, passenger in riders), ZoneInfo(CALENDAR.spec.time_zone)
        self.view = TrainView(f"{STACK}/{CALENDAR.metadata.name}", zone, TRAIN, now, passengers, stacks=stacks, **view)
        read = {stack: (self.session(stack), StackObjects(stack, ROOT, objects, now)) for stack in stacks}
        members = [
            Member(app=read[row.stack][0], objects=read[row.stack][1], view=self.view, passenger=row, release=release)
            for release, row in riders
        ]
        self.train = Train(views=[self.view], members=members, in_namespace=self.session)

    def session(self, stack):
        return App(server=self.api, chosen_namespace=stack, chosen_root=ROOT, now=lambda: self.now)

    def items(self, step, **answers):
        return list(STEPS[step].items(self.train, answers))

    def item(self, step, **answers):
        """The first one."""
        return self.items(step, **answers)[0]

    def states(self, step, **answers):
        return {each.name: state_of(each) for each in self.items(step, **answers)}

    def take(self, step, *names, meanwhile=(), **answers):
        """Choose the items with these names, or else all that can be done. Returns the result of each, in words."""
        items = self.items(step, **answers)
        shown = {each.key: each.fingerprint for each in items if each.name in names or (not names and each.act)}
        for each in meanwhile:
            self.api.put(each.dump())
        return [f"{each.outcome}: {each.text}" for each in carry_out(Listing(views=(), items=items), shown, answers)]

    def stored(self, kind, stack=STACK):
        """By name."""
        return {each["metadata"]["name"]: each for each in self.api.list(BY_NAME[kind], stack)}

    def specs(self, kind, stack=STACK):
        return {name: each["spec"] for name, each in self.stored(kind, stack).items()}

    @property
    def written(self):
        return [name for _, name in self.api.writes]


def state_of(item):
    """What the list says of an item."""
    if item.act is None:
        return "done" if item.is_done else "not possible"
    assert not item.is_done
    return "to discuss" if item.topics else "chosen"


def raising(error):
    """In place of a request."""

    def request(*_):
        raise error

    return request


def cases(names, table):
    """Parametrize a test with a table of cases by their names."""
    return pytest.mark.parametrize(names, table.values(), ids=table.keys())
