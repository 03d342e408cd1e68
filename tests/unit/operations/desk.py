"""A person's session on an API server in memory, the objects of one stack, and tables of named cases."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import click
import pytest

from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.api.kinds import BY_NAME
from lockflight.cli.client import Identity
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.manifests import Manifest
from tests.unit.cli import fakes
from tests.unit.cli.fakes import DIGEST, NOW, STACK, Clock, FakeApi, obj

ROOT = "lockflight-system"
CAB = [{"role": "cab", "count": 1}]
TRAIN = "2026.12"
"""The train of ``calendar`` whose cut-off is tomorrow."""


class _Api(FakeApi):
    user = "alice"
    hidden: Collection[str] = ()
    failure: type[Exception] = ForbiddenError

    def whoami(self) -> Identity:
        return Identity(self.user, ("staff",))

    def get(self, kind, namespace, name):
        self._check_reading(kind, namespace)
        return super().get(kind, namespace, name)

    def list(self, kind, namespace, selector=None):
        self._check_reading(kind, namespace)
        return super().list(kind, namespace, selector)

    def _check_reading(self, kind, namespace) -> None:
        if kind.name in self.hidden or f"{namespace}/{kind.name}" in self.hidden:
            msg = f"{kind.plural} cannot be read"
            raise self.failure(msg)


class Desk:
    """A session. ``hidden`` are the kinds that cannot be read, optionally as ``namespace/Kind``."""

    root = ROOT

    def __init__(
        self, *objects: Manifest, user: str = "alice", hidden: Collection[str] = (), namespace: str = STACK
    ) -> None:
        self.api, self.clock, self.namespace = _Api(*objects), Clock(), namespace
        self.api.user, self.api.hidden = user, hidden
        self.unreadable: dict[tuple[str, str, str], str] = {}
        self.chosen_namespace: str | None = namespace
        self.notes = ""

    def now(self):
        return self.clock.now()

    def sleep(self, seconds: float) -> None:
        self.clock.sleep(seconds)

    def command(self, rest: str) -> str:
        return f"lockflight -n {self.namespace} {rest}"

    def note(self, text: str) -> None:
        self.notes += f"{text}\n"

    def stored(self, kind: str, name: str) -> Manifest:
        return self.api.objects[kind, self.namespace, name]

    def read(self, kind: str, name: str) -> Any:
        return model(self.stored(kind, name))


@dataclass(frozen=True)
class Refused:
    """Expects an error with this phrase."""

    phrase: str


def expect(expected: object, call: Callable[[], object]) -> None:
    """The call returns ``expected``, or is refused."""
    if isinstance(expected, Refused):
        with pytest.raises(click.ClickException) as error:
            call()
        assert expected.phrase in error.value.format_message()
    else:
        assert call() == expected


def says(text: str | None, phrase: str | None) -> bool:
    """Whether the text has the phrase; for None, whether there is no text."""
    return not text if phrase is None else phrase in (text or "")


def cases(names: str, table: Mapping[str, tuple[Any, ...]]) -> pytest.MarkDecorator:
    """One test for each named row."""
    return pytest.mark.parametrize(names.split(), table.values(), ids=table.keys())


def model(manifest: Manifest) -> Any:
    return BY_NAME[manifest["kind"]].model.model_validate(manifest)


def edited(manifest: Manifest, **patch: Any) -> Manifest:
    """A copy with a merge patch."""
    return fakes._merge(manifest, patch)


def in_root(manifest: Manifest) -> Manifest:
    return edited(manifest, metadata={"namespace": ROOT, "uid": f"root-{manifest['metadata']['uid']}"})


def ago(hours: float) -> str:
    return f"{NOW - timedelta(hours=hours):%Y-%m-%dT%H:%M:%SZ}"


def digest(version: str) -> str:
    return "sha256:" + (version.encode().hex() * 64)[:64]


def by(creator: str) -> dict[str, Any]:
    """The metadata of what somebody has created."""
    return {"annotations": {CREATOR_ANNOTATION: creator}}


def row(version: str, hours: float = 2, place: str = "production", **given: Any) -> dict[str, Any]:
    """What an environment shows of a release that was deployed so many hours ago, and verified."""
    name = f"payments-{version}"
    return {
        "application": "payments",
        "namespace": f"payments-{place}",
        "release": name,
        "version": version,
        "digest": digest(version),
        "planDigest": DIGEST,
        "promotionUID": f"uid-{name}-{place}",
        "promotion": f"{name}-{place}",
        "state": "Succeeded",
        "deployedAt": ago(hours),
        "verifiedAt": ago(hours),
        **given,
    }


def environment(name: str = "production", *rows: Mapping[str, Any], status: Any = None, **spec: Any) -> Manifest:
    """Production needs one approval of the CAB. Any other is a UAT."""
    control = {"normal": {"approvals": CAB}, "emergency": {"approvals": CAB}}
    rules = {"tier": "Production", "changeControl": control} if name == "production" else {"tier": "UAT"}
    made = obj("Environment", name, rules, {"targets": list(rows), **(status or {})}, **by("pat"))
    return edited(made, spec=spec)


def deployment_record(version: str, hours: float, place: str = "production", **given: Any) -> dict[str, Any]:
    """The proof that a release was verified there so many hours ago."""
    return {
        "name": place,
        "environmentUID": f"uid-{place}",
        "digest": digest(version),
        "deployedAt": ago(hours),
        "verifiedAt": ago(hours),
        "signedOffAt": ago(hours),
        "promotionUID": f"uid-payments-{version}-{place}",
        **given,
    }


def release(version: str, *deployment_records: Mapping[str, Any], **spec: Any) -> Manifest:
    return fakes.release(version, {"digest": digest(version), "environments": list(deployment_records)}, **spec)


def irreversible(made: Manifest) -> Manifest:
    """The release with a component that cannot be rolled back."""
    part = {"name": "app", "chart": made["spec"]["chart"], "reversible": False}
    return edited(made, spec={"chart": None, "components": [part]})


def plan(values: str = "values") -> dict[str, Any]:
    part = {"name": "app", "chartDigest": DIGEST, "valuesDigest": digest(values), "manifestDigest": DIGEST}
    return {"digest": DIGEST, "namespace": "payments-production", "components": [part]}


def promotion(
    version: str,
    hours: float | None = None,
    phase: str | None = None,
    *,
    place: str = "production",
    name: str = "",
    spec: Any = None,
    **status: Any,
) -> Manifest:
    """One that waits or, with ``hours``, one that began so long ago, and has succeeded."""
    made = fakes.promotion(version, place, phase or ("Waiting" if hours is None else "Succeeded"))
    facts: dict[str, Any] = {"application": "payments"}
    if hours is not None:
        execution = {"holder": "operator-1", "fencing": 1, "startedAt": ago(hours)}
        facts |= {"execution": execution, "releaseDigest": digest(version), "plan": plan()}
    if made["status"]["phase"] == "Succeeded":
        facts |= dict.fromkeys(("deployedAt", "verifiedAt", "finishedAt"), ago(hours or 0))
    metadata = {"name": name, "uid": f"uid-{name}"} if name else {}
    return edited(edited(made, status=facts), metadata=metadata, spec=spec or {}, status=status)


def use(version: str = "2.0.0", hours: float = 2, place: str = "production", **given: Any) -> dict[str, Any]:
    """A start under a change, which has succeeded."""
    start = {"environment": place, "promotionUID": f"uid-payments-{version}-{place}", "at": ago(hours)}
    return {**start, "planDigest": DIGEST, "finished": True, **given}


def change(name: str = "chg", version: str = "2.0.0", spec: Any = None, **status: Any) -> Manifest:
    """Generation 3 of a normal change for production by jo, which is planned, and waits for the CAB."""
    statements = {
        "releaseRef": {"name": f"payments-{version}"},
        "risk": {"assessment": "small"},
        "impact": {"security": "none"},
    }
    asked = {"planDigest": DIGEST, "requiredApprovals": CAB, "missingApprovals": CAB, "submissions": [], "review": []}
    return edited(edited(fakes.change(name), spec=statements, status=asked), spec=spec or {}, status=status)


def entry(person: str = "alice", decision: str = "Approved", role: str = "cab", **given: Any) -> dict[str, Any]:
    """A decision on generation 3 and its plan."""
    word = {"decision": "Withdrawn", "deferred": True} if decision == "Deferred" else {"decision": decision}
    return {"role": role, **word, "by": person, "generation": 3, "planDigest": DIGEST, **given}


def uncounted(index: int) -> list[dict[str, Any]]:
    return [{"index": index, "role": "cab", "reason": "NoRight", "message": "has left the CAB"}]


def drift(hours: float = 1, **given: Any) -> dict[str, Any]:
    target = {"application": "payments", "namespace": "payments-production"}
    return {**target, "state": "Drifted", "digest": DIGEST, "since": ago(hours), **given}


def freeze(name: str = "year-end", status: Any = None, **spec: Any) -> Manifest:
    """A freeze of everything, from four days ago until six days from now."""
    span = {"reason": "Year end", "timeZone": "UTC", "start": "2026-11-20T00:00:00", "end": "2026-11-30T00:00:00"}
    return edited(obj("FreezeWindow", name, span, status or {}, **by("jo")), spec=spec)


def calendar(name: str = "trains", **spec: Any) -> Manifest:
    """Sprints of two weeks from 2 November 2026."""
    return edited(obj("ReleaseCalendar", name, {"timeZone": "UTC", "sprint": {"start": "2026-11-02"}}), spec=spec)


INCIDENT = {"id": "INC-7", "severity": "Sev1", "openedAt": ago(1)}
EMERGENCY = {"type": "Emergency", "incident": INCIDENT}
BY_HAND = {"unauthorized": {"application": "payments"}, "releaseRef": None}
PATTERN = obj(
    "StandardChange",
    "patches",
    {
        "title": "Patches",
        "pattern": {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]},
        "securityImpact": "none",
        "validUntil": "2027-06-30",
    },
    {},
    **by("jo"),
)
