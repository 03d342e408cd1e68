"""Defines what all kinds share: the base model, scalar types with their schema, metadata, and conditions."""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cache, cached_property, lru_cache
from typing import Annotated, Any, Final, Literal, NamedTuple, Self

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, PlainSerializer
from pydantic.alias_generators import to_camel
from pydantic.config import JsonDict

from lockflight.api.schema import MOST_VALUES_LEVELS, is_nested_deeper
from lockflight.formats import spellings

Manifest = Mapping[str, Any]
"""A Kubernetes object, or a part of one, as JSON. Only for reading."""

GROUP = "lockflight.dev"
VERSION = "v1alpha1"
API_VERSION = f"{GROUP}/{VERSION}"

STACK_LABEL = f"{GROUP}/stack"
ENVIRONMENT_LABEL = f"{GROUP}/environment"
TIER_LABEL = f"{GROUP}/tier"

MAX_TARGETS: Final = 1024
"""The bound of an environment's lists with a row for each application and cluster."""
MAX_FREEZES = 64
"""How many freezes a gate, an authorization, or the use of a change lists."""
MOST_IMAGES = 256
"""Of one release."""

LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)
FAR_AHEAD: Final = datetime.max.replace(tzinfo=UTC)
"""These two stand for a missing time, when times are sorted or compared."""

CREATOR_ANNOTATION = f"{GROUP}/creator"
EDITORS_ANNOTATION = f"{GROUP}/editors"
LAST_EDIT_ANNOTATION = f"{GROUP}/last-edit"
"""``UID/GENERATION USER``: who made this version of the spec. Optional; the API server refuses a false one."""
CREATOR_GROUPS_ANNOTATION = f"{GROUP}/creator-groups"
INDEPENDENCE_LABEL = f"{GROUP}/independence"

PROMOTERS_ANNOTATION = f"{GROUP}/promoters"
"""On a stack's Namespace: environments, separated by spaces, that need the permission ``promote`` by name."""

PROBE = "lockflight:probe"
"""The virtual user whose dry-run requests check that guarded namespaces refuse forbidden writes."""

STATIC_SUFFIX = ".static.k8s.io"
"""Suffix of policies that an API server loads from files. It refuses to create them through the API."""
STAMP_WEBHOOK = "lockflight-stamps"
"""The MutatingWebhookConfiguration that replaces the stamping policies before Kubernetes 1.36."""
STATIC_POLICY = "lockflight-static"
"""Refuses to create a Lease with this name. The error shows which policies were loaded from files."""
STATIC_DIGEST_ANNOTATION = f"{GROUP}/static-policies"
"""On this Lease: the digest of the mutating policies that were loaded from files."""

CANARY = "lockflight-canary"
"""A verb and a resource that are never granted by name, so only wildcards allow them."""

GUARD_LABEL = f"{GROUP}/guard"
"""On a Namespace: Audit makes its guard report forbidden writes instead of refusing them, whatever the tier."""
GUARD_WRITERS_ANNOTATION = f"{GROUP}/guard-writers"
"""On a guarded Namespace: additional writers and what each may write, one per line; see docs/guard.md."""
GUARD_CHANGED_ANNOTATION = f"{GROUP}/guard-changed"
"""On a guarded Namespace: who changed or opened its guard and how, until the operator has recorded it."""
BREAK_GLASS_ANNOTATION = f"{GROUP}/break-glass"
"""On an object: who wrote it during break-glass access. On a Namespace: who opened break-glass access."""
BREAK_GLASS_KEYS_ANNOTATION = f"{GROUP}/break-glass-keys"
"""On a Secret or ConfigMap: the keys whose values were written during break-glass access, separated by commas."""
BREAK_GLASS_UNTIL_ANNOTATION = f"{GROUP}/break-glass-until"
"""On a Namespace: when break-glass access ends, RFC 3339 in UTC."""
BREAK_GLASS_REASON_ANNOTATION = f"{GROUP}/break-glass-reason"
"""On a Namespace: why break-glass access was opened."""
BREAK_GLASS_ANNOTATIONS = (BREAK_GLASS_ANNOTATION, BREAK_GLASS_REASON_ANNOTATION, BREAK_GLASS_UNTIL_ANNOTATION)
"""The annotations on a Namespace while break-glass access is open. Removing them ends the access."""
BREAK_GLASS_CHANGE_ANNOTATION = f"{GROUP}/break-glass-change"
"""On a Namespace: the activity under which the guard was opened, a space, and the end of that opening."""

LABEL = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
"""The pattern of a DNS label."""

_UNITS = {"w": 604800, "d": 86400, "h": 3600, "m": 60, "s": 1}
_DURATION = r"^([0-9]{1,4}[wd]|[0-9]{1,6}[hms])+$"
_MAX_COUNT: Final = 9999
"""The highest number before w or d."""
MAX_DURATION: Final = timedelta(weeks=4 * _MAX_COUNT + 999)
"""The most that the 24 characters of a duration can say, about 785 years."""
WALL_CLOCK = r"^2[0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}$"
WALL_CLOCK_ADVICE = "use the form 2026-12-18T18:00:00, without Z or an offset, and name the zone in spec.timeZone"
_INSTANT = (
    r"^[12][0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-](0[0-9]|1[0-4]):[0-5][0-9])$"
)


class Copied(BaseModel):
    """Models that are never changed, only copied with other values in some fields.

    A model's validator is built when it is first used, because most commands need few of them. Make default
    instances with ``model_construct``, which does not build it.
    """

    model_config = ConfigDict(defer_build=True)

    def with_fields(self, **fields: Any) -> Self:
        """A copy with these fields set. Unlike ``model_copy``, it refuses names that the model does not have."""
        model = type(self)
        if not fields.keys() <= model.__pydantic_fields__.keys():
            unknown = fields.keys() - model.__pydantic_fields__.keys()
            raise TypeError(f"{model.__name__} has no field {', '.join(sorted(unknown))}")
        # The same as model_copy, with fewer calls.
        copy, private, assign = object.__new__(model), self.__pydantic_private__, object.__setattr__
        assign(copy, "__dict__", self.__dict__ | fields)
        assign(copy, "__pydantic_fields_set__", self.__pydantic_fields_set__.union(fields))
        assign(copy, "__pydantic_extra__", None if (extra := self.__pydantic_extra__) is None else dict(extra))
        assign(copy, "__pydantic_private__", None if private is None else dict(private))
        return copy

    def _private(self, name: str) -> Any:
        """Read a private attribute quickly. Normal attribute access takes fifteen times as long."""
        return self.__pydantic_private__[name]  # type: ignore[index]


class Schema(Copied):
    """Base of every model in a CRD: frozen, camelCase in JSON, snake_case in Python, no unknown fields."""

    model_config = ConfigDict(frozen=True, populate_by_name=True, alias_generator=cache(to_camel), extra="forbid")

    def dump(self, fields: set[str] | None = None) -> dict[str, Any]:
        """The object, or these fields of it, as the API server stores it: JSON types, camelCase, and no null."""
        return self.model_dump(mode="json", by_alias=True, exclude_none=True, include=fields)


class Cel(NamedTuple):
    """A validation rule of the API server: the CEL expression, the message if it is false, and the field at fault."""

    rule: str
    message: str
    field: str | None = None

    def schema(self) -> JsonDict:
        """The rule as an entry of x-kubernetes-validations."""
        entry: JsonDict = {"rule": self.rule, "message": self.message}
        return entry | {"fieldPath": f".{self.field}"} if self.field else entry


def validations(*rules: Cel) -> JsonDict:
    """CEL rules as part of a schema."""
    return {"x-kubernetes-validations": [rule.schema() for rule in rules]}


def rules(*cel: Cel) -> ConfigDict:
    """The ``model_config`` of a model that carries CEL rules."""
    return ConfigDict(json_schema_extra=validations(*cel))


def keyed(*keys: str) -> JsonDict:
    """A list whose entries have unique values in the fields ``keys``: the API server refuses duplicates."""
    return {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": list(keys)}


SET: JsonDict = {"x-kubernetes-list-type": "set"}
"""A list without duplicates."""


def fixed(field: str, message: str) -> Cel:
    """The rule that an optional field cannot be added, changed or removed."""
    is_unchanged = (
        f"has(self.{field}) == has(oldSelf.{field}) && (!has(self.{field}) || self.{field} == oldSelf.{field})"
    )
    return Cel(is_unchanged, message, field)


@lru_cache(maxsize=1024)
def parse_duration(text: str) -> timedelta:
    """Elapsed time from text such as ``90s``, ``24h`` or ``2w3d``. Raises ValueError with the allowed form."""
    if not re.fullmatch(_DURATION, text):
        msg = f"{text!r} is not a duration: use numbers with w, d, h, m or s, such as 24h or 2w"
        raise ValueError(msg)
    return timedelta(seconds=sum(int(n) * _UNITS[unit] for n, unit in re.findall(r"([0-9]+)([wdhms])", text)))


def format_duration(value: timedelta) -> str:
    """The shortest text for these whole seconds; never negative. For a field, use ``duration_field``."""
    seconds = max(0, int(value.total_seconds()))
    parts: list[str] = []
    for unit, size in (("d", 86400), ("h", 3600), ("m", 60), ("s", 1)):
        count, seconds = divmod(seconds, size)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"


def duration_field(value: timedelta) -> str:
    """Text that a ``Duration`` accepts. From 10,000 days, it is rounded up to weeks, at most to the longest one."""
    if value.days <= _MAX_COUNT:
        return format_duration(value)
    weeks = math.ceil(min(value, MAX_DURATION) / timedelta(weeks=1))
    full, rest = divmod(weeks, _MAX_COUNT)
    return f"{_MAX_COUNT}w" * full + (f"{rest}w" if rest else "")


Unlisted = Annotated[dict[str, int], Field(max_length=2048)]
UNLISTED: Final = "For each list in this status that is too long: how many entries it leaves out."


def shortened(text: str, limit: int = 2048) -> str:
    """The text, or else its beginning and an ellipsis, which have ``limit`` characters together.

    The default is the length of most messages in a status.
    """
    return text[: limit - 1] + "…" if len(text) > limit else text


def counted(number: int, noun: str) -> str:
    """Such as "1 release" or "2 releases"."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def listed(names: Sequence[str], width: int = 44) -> str:
    """Names for a printer column: as many as fit into ``width``, and how many more there are."""
    first = list(names)
    while len(first) > 1 and len(", ".join(first)) > width:
        first.pop()
    unlisted = len(names) - len(first)
    return ", ".join(first) + (f" and {unlisted} more" if unlisted else "")


def shown(texts: Iterable[str], limit: int) -> tuple[str, ...]:
    """At most ``limit`` texts for people to read. If there are more, the last one says how many."""
    rows = tuple(texts)
    return rows if len(rows) <= limit else (*rows[: limit - 1], f"and {len(rows) - limit + 1} more")


def abridged(texts: Iterable[str], limit: int, separator: str = ", ") -> str:
    """The first ``limit`` texts in a sentence, followed by how many more there are."""
    rows = list(texts)
    return separator.join(rows if len(rows) <= limit else [*rows[:limit], f"and {len(rows) - limit} more"])


def too_many(count: int, limit: int, advice: str) -> str:
    """The refusal of a list that cannot be kept whole."""
    return f"there are {count:,}, but at most {limit:,} are allowed: {advice}"


def grouped[Item, Key](items: Iterable[Item], key: Callable[[Item], Key]) -> defaultdict[Key, list[Item]]:
    """The items by their keys, in their order. Any other key has an empty list."""
    groups = defaultdict[Key, list[Item]](list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def _aware(value: object) -> object:
    if isinstance(value, str) and not (value.endswith("Z") or re.search(r"[+-][0-9]{2}:[0-9]{2}$", value)):
        msg = f"{value!r} has no time zone offset: use RFC 3339, such as 2026-12-01T09:00:00+01:00"
        raise ValueError(msg)
    return value


_EARLIEST: Final = datetime(1000, 1, 1, tzinfo=UTC)
_LATEST: Final = datetime(2999, 12, 31, 23, 59, 59, tzinfo=UTC)


def _timestamp(value: datetime) -> str:
    text = value.isoformat()
    # Comparing and converting takes longer than writing, and nearly no time needs it.
    if not (text.endswith("+00:00") and _EARLIEST.year <= value.year < _LATEST.year):
        # 1000-01-01T00:00:00+14:00 is valid, but in UTC, it is in the year 999.
        text = min(max(value, _EARLIEST), _LATEST).astimezone(UTC).isoformat()
    return text[:19] + "Z"


# Pydantic builds the schema of a ``type`` alias once for each kind, and that of a plain alias for each field.
# So the common scalars use the statement, which allows no description.
type Time = Annotated[
    datetime,
    BeforeValidator(_aware),
    PlainSerializer(_timestamp, return_type=str),
    Field(json_schema_extra={"pattern": _INSTANT}),
]
"""A point in time in RFC 3339 with an offset; written in UTC with whole seconds."""

Duration = Annotated[
    str, Field(pattern=_DURATION, max_length=24, description="Elapsed time: numbers with w, d, h, m or s, such as 24h.")
]
"""Elapsed time: whole numbers with the units w, d, h, m, s."""

Timeout = Annotated[
    str,
    Field(
        pattern=_DURATION,
        max_length=24,
        description="Maximum duration, such as 10m.",
        json_schema_extra=validations(
            Cel("self.matches('[1-9]')", "must be longer than 0s: use a duration such as 10m")
        ),
    ),
]
"""A duration longer than zero."""

type Digest = Annotated[str, Field(pattern=r"^sha256:[0-9a-f]{64}$", max_length=71)]
"""An OCI digest: ``sha256:`` and 64 lower-case hexadecimal digits."""

type Name = Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", min_length=1, max_length=253)]
"""The name of an object (DNS subdomain)."""

type ObjectName = Annotated[str, Field(max_length=253)]
MAX_GROUPS = 2048
"""Maximum number of groups of somebody who decides. All are stored, because rights are checked again with them."""
Groups = Annotated[tuple[ObjectName, ...], Field(max_length=MAX_GROUPS)]
"""The name of an object or user as written by the operator or the API server, which need no pattern."""

type Comment = Annotated[str, Field(max_length=1024)]
"""Optional free text."""

type Uid = Annotated[str, Field(max_length=64)]
"""The UID of an object."""

Image = Annotated[str, Field(min_length=1, max_length=512)]
"""An image reference as written in a manifest."""

type Label = Annotated[str, Field(pattern=LABEL, min_length=1, max_length=40)]
"""A DNS label of at most 40 characters: applications, components, environments, roles, evidence types."""

SkippedSignOffs = Annotated[
    tuple[ObjectName, ...],
    Field(
        max_length=64,
        description="Earlier environments whose sign-offs or check an emergency skipped on its way to production. "
        "Later environments still ask for them.",
    ),
]
NoTests = Annotated[
    tuple[ObjectName, ...], Field(max_length=16, description="The verifications that ran nothing, for lack of tests.")
]
Unchecked = Annotated[bool, Field(description="true: no verification ran and passed.")]

type Text = Annotated[str, Field(pattern=r"\S", max_length=1024)]
"""A sentence or two for people."""

RELEASE_VERSION: Final = (
    r"^(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)"
    r"(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(\+[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$"
)
"""Semantic Versioning 2.0.0, except that a number in a pre-release may begin with 0, as a commit's hash can."""
CHART_VERSION = (
    r"^v?([0-9]+)(\.[0-9]+)?(\.[0-9]+)?(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(\+[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$"
)
"""What Helm accepts as the version of a chart, which is more than Semantic Versioning allows."""

Semver = Annotated[str, Field(pattern=RELEASE_VERSION, max_length=63)]
"""The version of a release."""


def _not_too_deep(value: dict[str, Any]) -> dict[str, Any]:
    if is_nested_deeper(value, MOST_VALUES_LEVELS):
        msg = f"nested deeper than {MOST_VALUES_LEVELS} levels"
        raise ValueError(msg)
    return value


FreeForm = Annotated[dict[str, Any], AfterValidator(_not_too_deep)]
"""Any JSON object whose fields are not listed in the CRD."""

Values = Annotated[FreeForm, Field(json_schema_extra={"x-kubernetes-preserve-unknown-fields": True})]
"""Helm values: any JSON object."""


class StoredDigest(NamedTuple):
    """A plan digest on which something relies, and which today's computation may not give. See ADR 0189."""

    digest: str
    is_version_1: bool = False
    """False if the version is not known."""

    def needs_check(self, current: str) -> bool:
        """Whether to compare it with the digest of version 1, given today's."""
        return self.is_version_1 or self.digest != current


class Tier(StrEnum):
    """The five tiers of environments, in promotion order."""

    LOCAL = "Local"
    INTEGRATION = "Integration"
    SYSTEM_TEST = "SystemTest"
    UAT = "UAT"
    PRODUCTION = "Production"

    @cached_property
    def rank(self) -> int:
        """0 for Local up to 4 for Production."""
        return list(Tier).index(self)


class ChangeType(StrEnum):
    """The change types of ITIL."""

    STANDARD = "Standard"
    NORMAL = "Normal"
    EMERGENCY = "Emergency"


class RiskLevel(StrEnum):
    """The level of risk, lowest first."""

    LOW = "Low"
    MEDIUM = "Medium"
    HIGH = "High"

    @property
    def rank(self) -> int:
        """0 for Low up to 2 for High."""
        return list(RiskLevel).index(self)


class Ref(Schema):
    """A reference by name to an object in the same namespace."""

    name: Name = Field(description="Name of the object in the same namespace.")


MAX_ROLE_COUNT: Final = 10
"""How many people a rule can require in one role."""


class RoleCount(Schema):
    """How many different people with a role are required."""

    role: Label = Field(description="The role, as named in RBAC (approvalroles).")
    count: Annotated[int, Field(ge=1, le=MAX_ROLE_COUNT)] = Field(
        1, description="Number of different people. Default 1."
    )


class StatedReason(Schema):
    """Why a person did this."""

    reason: Text = Field(description="One or two sentences for people.")


class Decision(Schema):
    """What a person decided. The API server stamps ``by`` and ``groups``; entries can only be appended."""

    model_config = rules(
        Cel(
            "!has(self.deferred) || !self.deferred || self.decision == 'Withdrawn'",
            "a deferral neither approves nor rejects: set decision to Withdrawn",
            "decision",
        )
    )

    role: Label = Field(description="Role in which the person decides.")
    decision: Literal["Approved", "Rejected", "Withdrawn"] = Field(
        description="Approved, Rejected, or Withdrawn, which retracts the person's own entry."
    )
    comment: Comment | None = Field(None, description="Optional comment.")
    by: ObjectName | None = Field(None, description="User who decided. Stamped by the API server.")
    groups: Groups = Field((), description="Groups of the user at that time. Stamped by the API server.")
    generation: int | None = Field(
        None,
        description="Generation that the decision is for. Set automatically, except in the approval of an edited "
        "change or rule.",
    )
    plan_digest: Digest | None = Field(
        None,
        description="Plan that the decision is for. Set automatically, except in the approval of a change or rule "
        "after an edit or a new plan.",
    )
    deferred: bool | None = Field(
        None, description="With Withdrawn: the person decides later, for the reason in comment. This is not final."
    )

    @property
    def choice(self) -> str:
        """The decision as people read it: Approved, Rejected, Withdrawn, or Deferred."""
        return "Deferred" if self.deferred and self.decision == "Withdrawn" else self.decision

    def rejects(self, generation: int, plan_digest: str | None) -> bool:
        """Whether it rejects that version. One that came before its generation had a plan rejects any plan."""
        return (self.decision, self.generation) == ("Rejected", generation) and self.plan_digest in (None, plan_digest)


class Meta(Copied):
    """The part of an object's metadata that Lockflight reads."""

    model_config = ConfigDict(frozen=True, populate_by_name=True, alias_generator=to_camel, extra="ignore")

    name: str
    namespace: str
    uid: str = ""
    generation: int = 1
    resource_version: str = ""
    creation_timestamp: datetime | None = None
    deletion_timestamp: datetime | None = None
    labels: dict[str, str] = Field(default_factory=dict)
    annotations: dict[str, str] = Field(default_factory=dict)

    @property
    def creator(self) -> str | None:
        """The authenticated user who created the object, as stamped by the API server; None without a stamp."""
        return self.annotations.get(CREATOR_ANNOTATION)

    @property
    def may_be_by_operator(self) -> bool:
        """Whether the creator looks like the operator, which has no stamp where nothing stamps. Grant nothing on it."""
        if self.creator is None:
            return True
        is_account_of_stack = self.creator.startswith(f"system:serviceaccount:{self.namespace}:")
        return fnmatchcase(self.creator, "system:serviceaccount:*:lockflight") and not is_account_of_stack

    @property
    def creator_groups(self) -> tuple[str, ...]:
        """The creator's groups at that time, as stamped on delegations, one per line."""
        return tuple(filter(None, self.annotations.get(CREATOR_GROUPS_ANNOTATION, "").split("\n")))

    @property
    def last_editor(self) -> str | None:
        """Who made this generation of the spec. The API server stamps that on rules; elsewhere, they have to say so."""
        version, _, user = self.annotations.get(LAST_EDIT_ANNOTATION, "").partition(" ")
        is_current = version == f"{self.uid}/{self.generation}"
        return user if is_current and (user == self.creator or user in self.editors) else None

    @property
    def editors(self) -> frozenset[str]:
        """Everyone who has edited the spec, as stamped, one user per line."""
        return frozenset(filter(None, self.annotations.get(EDITORS_ANNOTATION, "").split("\n")))


# Conditions per the Kubernetes API conventions: one per type; the transition time changes only with status.


Status = Literal["True", "False", "Unknown"]

MESSAGE_LIMIT = 4096


class Condition(Schema):
    """An observation of one aspect of an object (metav1.Condition)."""

    type: Annotated[str, Field(max_length=64)] = Field(description="Type of the condition, such as Ready.")
    status: Status = Field(description="True, False or Unknown.")
    observed_generation: int = Field(0, description="Generation of the spec that was evaluated.")
    last_transition_time: Time = Field(description="When status last changed.")
    reason: Annotated[
        str,
        Field(pattern=r"^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$", max_length=128),
        BeforeValidator(spellings.translate_reason),
    ] = Field(description="Machine-readable reason in CamelCase.")
    message: Annotated[str, Field(max_length=MESSAGE_LIMIT)] = Field("", description="Human-readable explanation.")


Conditions = Annotated[
    tuple[Condition, ...],
    Field(
        max_length=32,
        json_schema_extra=keyed("type"),
    ),
    BeforeValidator(spellings.translate_conditions),
]


def condition(
    kind: str,
    status: bool | None,
    reason: str,
    message: str,
    *,
    generation: int,
    now: datetime,
) -> Condition:
    """A condition of type ``kind``; a ``status`` of None means Unknown. Messages that are too long are truncated."""
    text = shortened(message, MESSAGE_LIMIT)
    value: Status = "Unknown" if status is None else "True" if status else "False"
    return Condition(
        type=kind, status=value, observed_generation=generation, last_transition_time=now, reason=reason, message=text
    )


def merge(old: Iterable[Condition], new: Iterable[Condition]) -> tuple[Condition, ...]:
    """``old`` updated with ``new``, sorted by type. The transition time is kept while the status stays the same."""
    before = {c.type: c for c in old}
    result = dict(before)
    for c in new:
        previous = before.get(c.type)
        unchanged = previous is not None and previous.status == c.status
        result[c.type] = (
            c.model_copy(update={"last_transition_time": previous.last_transition_time})
            if unchanged and previous
            else c
        )
    return tuple(result[t] for t in sorted(result))


def find(conditions: Iterable[Condition], kind: str) -> Condition | None:
    """The condition of that type, if there is one."""
    return next((c for c in conditions if c.type == kind), None)
