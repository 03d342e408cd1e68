"""Copies of the builds that were played: for another service, at another time, and with another version."""

import base64
import gzip
import json
import re
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import takewhile
from math import ceil

from bench.age.hub import SERVICES, STACKS, TRAIN_INTERVAL
from bench.age.originals import CANDIDATE, MERGED, RUNNING, SHIPPED, TESTED, VERSIONS, Object, Originals
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.trains import trains
from lockflight.policy.common.digests import canonical_digest, release_content

_WORKING_DAY = timedelta(days=365 / 250)
_WEEK = timedelta(weeks=1)
_TIME = r"2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\dZ"
_UID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"


@dataclass(frozen=True, slots=True)
class Build:
    """One build, which each service has."""

    original: str
    """The version that it is a copy of."""
    version: str
    created: datetime


class Copier:
    """Makes the objects of builds that lie before ``now``."""

    def __init__(self, originals: Originals) -> None:
        self._originals = originals
        began = datetime.fromisoformat(originals.began)
        self.now = began.replace(microsecond=0) - timedelta(hours=2)
        self._templates = {version: _Template(originals, version) for version in VERSIONS}
        (calendar,) = (obj for obj in originals.rules if obj["kind"] == "ReleaseCalendar")
        self.calendar = ReleaseCalendar.model_validate(calendar)
        self._trains = trains(self.calendar)
        environments = [obj for obj in originals.rules if obj["kind"] == "Environment"]
        self.baselines = [obj for obj in environments if obj["metadata"]["namespace"] not in STACKS]
        self._environments = {(obj["metadata"]["namespace"], obj["metadata"]["name"]): obj for obj in environments}
        self._environment_names = {obj["metadata"]["uid"]: name for (_, name), obj in self._environments.items()}
        self._own_uids = {obj["metadata"]["uid"] for obj in originals.played} - self._environment_names.keys()
        # Whole trains back, so that production stays on the days of the calendar.
        back = ceil((self._templates[CANDIDATE].created - self.now) / TRAIN_INTERVAL) * TRAIN_INTERVAL
        self._present = {each: Build(each, each, self._templates[each].created - back) for each in VERSIONS}
        self._present[CANDIDATE] = Build(CANDIDATE, CANDIDATE, self.now)

    def builds(self, count: int, per_day: int) -> list[Build]:
        """Those of one service, oldest first. One a week is tagged, and every fourth of these takes its train."""
        more, shipped = count - len(VERSIONS), self._present[SHIPPED].created
        times = [self.now - (number + 1) * _WORKING_DAY / per_day for number in range(more)]
        planned = [(time, MERGED) for time in times]
        for weeks in range(
            -int((self.now - shipped) / _WEEK) + 1, int((shipped - min(times, default=shipped)) / _WEEK)
        ):
            time, takes_train = shipped - weeks * _WEEK, weeks % 4 == 0
            if more and (weeks > 0 or not takes_train):
                planned[int((self.now - time) / _WORKING_DAY * per_day)] = time, SHIPPED if takes_train else TESTED
        builds = list(self._present.values())
        for number, (time, original) in enumerate(sorted(planned), 1):
            earlier = [each.version for each in takewhile(lambda each, at=time: each.created <= at, builds[:5])]
            builds.append(Build(original, f"{max(earlier, default='1.0.0').removesuffix('.0')}.{number}", time))
        return sorted(builds, key=lambda each: each.created)

    def objects(self, build: Build, stack: str, service: str) -> list[Object]:
        """The release of a build, and then its promotions and its change."""
        objects = self._filled(self._templates[build.original].objects, build, stack, service)
        train = next(each for each in self._trains.since(build.created.date()) if each.cut_off > build.created)
        status = objects[0]["status"]
        times = {"cutOff": train.cut_off, "candidate": train.candidate, "production": train.production}
        times |= {"productionUntil": train.until}
        row = {"calendar": status["trains"][0]["calendar"], "name": train.name}
        status |= {"train": train.name, "trains": [row | {name: f"{time:%FT%TZ}" for name, time in times.items()}]}
        for step in (each for each in status.get("nextSteps", ()) if "by" in each):
            step["by"] = f"{train.candidate:%FT%TZ}"
        return objects

    def records(self, build: Build, stack: str, service: str) -> list[Object]:
        """The audit records of a build, without their places in a chain."""
        return self._filled(self._templates[build.original].records, build, stack, service)

    def environments(self, stack: str, services: Sequence[str] = SERVICES) -> Iterator[Object]:
        """The Environments of a stack, in which these services run."""
        for played in self._originals.played:
            if played["kind"] == "Environment":
                environment = self._environments[stack, played["metadata"]["name"]]
                rows = played["status"].get("targets", [])
                build = self._present[rows[0]["version"] if rows else RUNNING]
                parts = _split(rows, self._templates[build.original].digest)
                targets = [row for service in services for row in self._filled(parts, build, stack, service)]
                yield environment | {"status": environment["status"] | {"targets": targets}}

    def workloads(self, stack: str, service: str) -> Iterator[Object]:
        """What runs of a service, and Helm's storage."""

        def filled(data: object) -> Object:
            return self._filled(_split([data], "unused"), self._present[RUNNING], stack, service)[0]

        for played in self._originals.played:
            if played["kind"] in ("Secret", "ConfigMap", "Deployment"):
                obj = filled(played)
                if obj["kind"] == "Secret":
                    revision = json.loads(
                        gzip.decompress(base64.b64decode(base64.b64decode(played["data"]["release"])))
                    )
                    packed = gzip.compress(json.dumps(filled(revision)).encode())
                    obj["data"]["release"] = base64.b64encode(base64.b64encode(packed)).decode()
                yield obj

    def _filled(self, parts: list[str], build: Build, stack: str, service: str) -> list[Object]:
        template = self._templates[build.original]
        known = {STACKS[0]: stack, SERVICES[0]: service, build.original: build.version}
        known[template.digest] = template.digest_for(build.version)

        def other(text: str) -> str:
            if text.endswith("Z"):
                return f"{min(template.moved(datetime.fromisoformat(text), build.created), self.now):%FT%TZ}"
            if text in self._environment_names:
                return str(self._environments[stack, self._environment_names[text]]["metadata"]["uid"])
            if text in self._own_uids:
                version = build.version if text in template.uids else self._version_of(text)
                return str(uuid.uuid5(uuid.UUID(text), f"{stack}/{service}/{version}"))
            return text

        filled = parts.copy()
        known = {text: other(text) for text in set(parts[1::2]) - known.keys()} | known
        filled[1::2] = map(known.__getitem__, parts[1::2])
        objects: list[Object] = json.loads("".join(filled))
        return objects

    def _version_of(self, uid: str) -> str:
        return next((version for version, template in self._templates.items() if uid in template.uids), "")


class _Template:
    """A build that was played, as texts that are split at everything that a copy replaces."""

    def __init__(self, originals: Originals, version: str) -> None:
        def belongs(obj: Object) -> bool:
            name = obj["spec"]["subject"]["name"] if obj["kind"] == "AuditRecord" else obj["metadata"]["name"]
            return f"{name}-".startswith(f"{SERVICES[0]}-{version}-")

        own = [obj for obj in originals.played if "spec" in obj and belongs(obj)]
        records = [obj for obj in own if obj["kind"] == "AuditRecord"]
        objects = sorted((obj for obj in own if obj not in records), key=lambda obj: obj["kind"] != "Release")
        release = Release.model_validate(objects[0])
        assert release.status.digest is not None
        assert release.metadata.creation_timestamp is not None
        self.digest = release.status.digest
        self.uids = {obj["metadata"]["uid"] for obj in own}
        self.objects, self.records = _split(objects, self.digest), _split(records, self.digest)
        self.created = datetime.fromisoformat(records[0]["spec"]["at"])
        self._stamped = release.metadata.creation_timestamp
        self._content = release_content(release, {row.name: row.chart_digest for row in release.status.components})

    def digest_for(self, version: str) -> str:
        """The digest of a copy, whose only value of its own is its version."""
        self._content["components"][0]["values"]["message"] = version
        return canonical_digest(self._content)

    def moved(self, time: datetime, created: datetime) -> datetime:
        """A time of this build, for a copy. Those of the API server are from a clock that did not move."""
        is_unmoved = abs(time - self._stamped) < timedelta(hours=1)
        return created + (time - (self._stamped if is_unmoved else self.created))


def _split(data: object, digest: str) -> list[str]:
    words = "|".join(map(re.escape, (STACKS[0], SERVICES[0], digest, *VERSIONS)))
    return re.split(f"({_TIME}|{_UID}|{words})", json.dumps(data))
