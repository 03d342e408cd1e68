"""Runs a step, such as "promote" or "sign off", for all releases on a train: a list, one confirmation, and results.

``read_listing`` asks the step for its items, one for each thing that it would do. The person chooses among them, and
``carry_out`` acts on those that have not changed since they were shown. A step keeps no state. Its list says what is
done already, so it can be taken again after an interruption.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cache, cached_property, partial
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.kinds import RELEASE_CALENDAR
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.insight.calendar.train import Passenger, TrainView
from lockflight.insight.calendar.train_move import Move
from lockflight.insight.calendar.trains import train_views
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import CliError, InputError, NotFoundError, UnreachableError
from lockflight.operations.common.objects import listing_once
from lockflight.operations.common.permissions import may, may_promote
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.releases.builds import train_scope
from lockflight.policy.approvals.rights import APPROVAL_ROLES, is_only_on_call
from lockflight.policy.common.digests import canonical_digest

Answers = Mapping[str, str]
"""A person's answers, by the name of the question."""

_CHANGED: Final = "it has changed since the list was shown: look again"
_GONE: Final = "it is not on the list anymore: look again"


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """Something that a step asks once for all items: an option of the command, and a field of the form."""

    name: str
    label: str
    metavar: str = "TEXT"
    """Empty: the answer is yes or nothing."""
    required: bool = False
    shapes_list: bool = False
    """Whether the list depends on the answer, so that it is asked first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Item:
    """One line of the list. Without ``act``, it is done already, or cannot be done."""

    stack: str
    name: str
    """The object that it is about."""
    text: str
    """What will be done, what has been done, or why that is not possible."""
    application: str = ""
    release: str = ""
    act: Callable[[Answers, Sequence[Item]], str] | None = field(default=None, compare=False)
    """Gets the answers and all chosen items, and says what it did. Raises CliError and InputError."""
    is_done: bool = False
    topics: tuple[str, ...] = ()
    """What needs discussing. Such an item has to be chosen by hand."""
    basis: tuple[object, ...] = ()
    """Further facts, as JSON, that must not change between showing the item and acting on it."""
    page: tuple[str, ...] = ()
    """The path of the page that shows more."""
    warnings: tuple[str, ...] = ()
    """What the person should know first. Unlike topics, warnings leave the item chosen by default."""
    rights: tuple[tuple[str, str], ...] = ()
    """The verbs and resources that ``act`` needs besides that of its step."""
    promotes_to: str = ""
    """The environment, if ``act`` creates a promotion."""
    move: Move | None = field(default=None, compare=False)
    """The dates that it changes."""

    @property
    def key(self) -> str:
        """A name for the item that is unique in its list."""
        return f"{self.stack}/{self.name}"

    @property
    def fingerprint(self) -> str:
        """A digest of all that was shown or is relied on, to notice that the item has changed."""
        return canonical_digest([self.key, self.text, list(self.topics), list(self.basis)])


@dataclass(frozen=True, kw_only=True, eq=False)
class Member:
    """A release on the train, with its stack as the person may read it."""

    app: Session
    objects: StackObjects
    view: TrainView
    passenger: Passenger
    release: Release

    @property
    def name(self) -> str:
        return self.release.metadata.name

    @cached_property
    def production(self) -> list[str]:
        """The stack's environments in tier Production."""
        environments = self.objects.effective_environments
        return [name for name, each in environments.items() if each.spec.tier is Tier.PRODUCTION]

    @cached_property
    def promotions(self) -> list[Promotion]:
        """Its deployments to all environments, the oldest first."""
        promotions = (each for each in self.objects.store.list(Promotion, self.objects.stack))
        own = (p for p in promotions if p.spec.release_ref.name == self.name and p.spec.action is Action.DEPLOY)
        return sorted(own, key=lambda each: str(each.metadata.creation_timestamp or ""))

    @cached_property
    def changes(self) -> list[ChangeRequest]:
        """The changes of its stack that deploy it, the oldest first."""
        changes = self.objects.store.list(ChangeRequest, self.objects.stack)
        own = (each for each in changes if each.spec.release == self.name and not each.spec.removes)
        return sorted(own, key=lambda each: str(each.metadata.creation_timestamp or ""))

    def item(self, text: str, name: str | None = None, page: tuple[str, ...] = ()) -> Item:
        """Return an item about this release without an action. Callers add one with ``replace``."""
        stack, application = self.objects.stack, self.release.spec.application
        return Item(
            stack=stack,
            name=name or self.name,
            text=text,
            application=application,
            release=self.name,
            page=page or ("pipelines", stack, application),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Train:
    """The trains that go on one day, one for each calendar, and what is on them."""

    views: Sequence[TrainView]
    members: Sequence[Member]
    in_namespace: Callable[[str], Session]


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Something that is done for a whole train."""

    name: str
    verb: str
    """On the button, and in the question."""
    purpose: str
    items: Callable[[Train, Answers], Iterable[Item]]
    right: tuple[str, str]
    """The verb and the resource without which it is not offered."""
    questions: Sequence[Question] = ()
    preselects: bool = True
    is_dangerous: bool = False
    is_for_empty_train: bool = False
    """Whether it also concerns stacks that have no release on the train yet."""
    usual_right: tuple[str, str] | None = None
    """A second right that most items need. Pages show the step's button only to people who have it."""

    @property
    def is_for_calendar(self) -> bool:
        """Whether it edits the calendar, and so affects all stacks that follow that."""
        return self.right[1] == RELEASE_CALENDAR.plural

    def is_preselected(self, item: Item) -> bool:
        """Whether the item is chosen unless the person says otherwise."""
        return self.preselects and item.act is not None and not item.topics


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    """What a step would do now."""

    views: Sequence[TrainView]
    items: Sequence[Item]


class Outcome(StrEnum):
    """What became of an item."""

    DONE = "done"
    DONE_BEFORE = "done before"
    REFUSED = "refused"
    UNKNOWN = "not confirmed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The outcome for one item, in words."""

    item: Item
    outcome: Outcome
    text: str


def read_listing(
    step: Step, in_namespace: Callable[[str], Session], stacks: Iterable[str], day: str | None, answers: Answers
) -> Listing:
    """The list, as the person may read it now. A stack that cannot be read is one item. Raises CliError."""
    sessions = {stack: in_namespace(stack) for stack in stacks}
    objects, unread = dict[str, StackObjects](), list[Item]()
    for stack, app in sessions.items():
        try:
            objects[stack] = read_stack(app, app.root, scope=train_scope(day))
        except CliError as error:
            if len(sessions) == 1 or isinstance(error, UnreachableError):
                raise
            unread.append(Item(stack=stack, name="*", text=f"this stack cannot be read: {error.problem}"))
    now = next((app.now() for app in sessions.values()), None)
    views, problems = train_views(objects.values(), day, now, needs_forecasts=False) if now else ([], [])
    if not views:
        msg = "; ".join(problems) or "no production environment here follows a ReleaseCalendar with release trains"
        raise NotFoundError(msg)
    # A release is listed once for each environment of tier Production.
    members = {
        (each.stack, each.release): Member(
            app=sessions[each.stack], objects=objects[each.stack], view=view, passenger=each, release=release
        )
        for view in views
        for each in reversed(view.passengers)
        if (release := objects[each.stack].store.get(Release, each.stack, each.release)) is not None
    }
    train = Train(views=views, members=[members[key] for key in sorted(members)], in_namespace=in_namespace)
    with listing_once():
        items = list(_permitted(step, step.items(train, answers), in_namespace))
    return Listing(views=views, items=[*items, *unread])


def _permitted(step: Step, items: Iterable[Item], in_namespace: Callable[[str], Session]) -> Iterator[Item]:
    """Yield the items, without the action where the API server would forbid it. Decisions check their own roles."""

    @cache
    def is_forbidden(stack: str, verb: str, resource: str) -> bool:
        has = partial(may, in_namespace(stack))
        return resource != APPROVAL_ROLES and (has(verb, resource) is False or is_only_on_call(has))

    @cache
    def is_reserved(stack: str, environment: str) -> bool:
        return bool(environment) and not may_promote(in_namespace(stack), environment)

    def refusal(item: Item) -> str | None:
        for verb, resource in (step.right, *item.rights):
            if is_forbidden(item.stack, verb, resource):
                return f"you may not {verb} {resource} in {item.stack}: ask a release manager"
        if is_reserved(item.stack, item.promotes_to):
            return f"{item.stack} reserves {item.promotes_to} for its promoters: ask one of them"
        return None

    for item in items:
        text = refusal(item) if item.act is not None else None
        yield item if text is None else replace(item, act=None, text=text, topics=(), warnings=())


def carry_out(current: Listing, shown: Mapping[str, str], answers: Answers) -> Iterator[Result]:
    """Act on the chosen items, whose fingerprints are in ``shown`` by key. ``current`` was read after the question.

    An item that is refused stops no other. After an outage, the rest is not tried.
    """
    items = {item.key: item for item in current.items}
    chosen = [items[key] for key in items if key in shown]
    for key in (key for key in shown if key not in items):
        stack, _, name = key.partition("/")
        yield Result(item=Item(stack=stack, name=name, text=_GONE), outcome=Outcome.REFUSED, text=_GONE)
    outage: UnreachableError | None = None
    for item in chosen:
        if item.act is None:
            yield Result(item=item, outcome=Outcome.DONE_BEFORE if item.is_done else Outcome.REFUSED, text=item.text)
        elif item.fingerprint != shown[item.key]:
            yield Result(item=item, outcome=Outcome.REFUSED, text=_CHANGED)
        elif outage is not None:
            yield Result(item=item, outcome=Outcome.UNKNOWN, text="not tried, because the cluster did not answer")
        else:
            try:
                yield Result(item=item, outcome=Outcome.DONE, text=item.act(answers, chosen))
            except UnreachableError as error:
                outage = error
                yield Result(item=item, outcome=Outcome.UNKNOWN, text=error.problem)
            except (CliError, InputError) as error:
                yield Result(item=item, outcome=Outcome.REFUSED, text=error.message)
