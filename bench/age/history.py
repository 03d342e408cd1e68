"""What is in etcd and in the archive after so many builds. The product's own retention decides what has left."""

import json
import shutil
import uuid
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from bench.age.copies import Build, Copier
from bench.age.hub import CLUSTER_DAYS, SERVICES, STACKS, Hub
from bench.age.originals import MERGED, Object, Originals
from bench.age.retention import Retained, retain
from bench.etcd import Etcd
from lockflight.api.auditrecord import AuditRecord, record_name
from lockflight.api.kinds import BY_NAME
from lockflight.devcluster.operator import NAMESPACE
from lockflight.policy.audit.archive import ChainSummary, archived_entry, record_line, record_path, records_to_archive
from lockflight.policy.audit.chain import AuditEntry, genesis, hash_of, head_of, next_record
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL, Past
from lockflight.workflow.audit.trail import record_manifest

_DAY = timedelta(days=1)
_CHECKED_EVERY = 97
_FOLDERS = {"Secret": "secrets", "ConfigMap": "configmaps", "Deployment": "deployments", "ReplicaSet": "replicasets"}


@dataclass(frozen=True, slots=True)
class Age:
    """How many builds a hub has seen."""

    builds: int
    per_day: int = 1
    """For each service and working day."""
    retains: bool = False
    """Whether releases are removed, too."""
    is_labeled: bool = True
    """Whether the operator has labeled the past builds, as it does after an upgrade."""
    cluster_days: int = CLUSTER_DAYS
    """For how long audit records stay in the cluster."""


@dataclass(frozen=True, slots=True)
class Stored:
    """The size of a history."""

    etcd_bytes: int
    backup_bytes: int
    """The JSON of all objects but audit records."""
    counts: dict[str, int]


def store(hub: Hub, originals: Originals, age: Age) -> Stored:
    """Replace all of Lockflight's objects, what they deployed, and the archive. The API server must not be running."""
    shutil.rmtree(hub.archive, ignore_errors=True)
    counts, backup_bytes = dict.fromkeys(BY_NAME, 0), 0

    def counted() -> Iterator[tuple[str, str]]:
        nonlocal backup_bytes
        for obj in _objects(originals, age, hub.archive):
            kind, meta, text = obj["kind"], obj["metadata"], json.dumps(obj, separators=(",", ":"))
            if kind in counts:
                counts[kind] += 1
                backup_bytes += len(text) if kind != "AuditRecord" else 0
            folder = _FOLDERS.get(kind) or f"lockflight.dev/{BY_NAME[kind].plural}"
            yield f"/registry/{folder}/{meta['namespace']}/{meta['name']}", text

    with closing(Etcd(hub.cluster)) as etcd:
        deployed = (f"/registry/{folder}/{stack}-" for folder in _FOLDERS.values() for stack in STACKS)
        etcd.replace(["/registry/lockflight.dev/", *deployed], counted())
        used = etcd.used_bytes()
    # The operator's pod has a user of its own.
    for folder in (hub.archive, *hub.archive.glob("*/"), *hub.archive.glob("*/*/")):
        folder.chmod(0o777)
    return Stored(used, backup_bytes, counts)


def _objects(originals: Originals, age: Age, archive: Path) -> Iterator[Object]:
    copier = Copier(originals)
    builds = copier.builds(age.builds // len(STACKS) // len(SERVICES), age.per_day)
    retained = retain(copier, builds, removes_releases=age.retains)
    for obj in originals.rules:
        if obj["metadata"]["namespace"] == NAMESPACE and obj["spec"].get("stack") not in STACKS:
            yield obj
    for stack in STACKS:
        yield from objects_of_stack(copier, builds, retained, stack, is_labeled=age.is_labeled)
        retained.write_files(stack, archive)
        rules = [obj for obj in originals.rules if obj["spec"].get("stack") == stack]
        records = [*_records(copier, builds, stack, age), *rules]
        yield from _Chain(stack, archive, rules[0], age.cluster_days * _DAY).of(
            records, retained.records(stack), copier.now
        )


def objects_of_stack(
    copier: Copier, builds: Sequence[Build], retained: Retained, stack: str, *, is_labeled: bool
) -> Iterator[Object]:
    """All but its audit records."""
    yield from copier.environments(stack)
    for service in SERVICES:
        yield from copier.workloads(stack, service)
        for build in builds:
            if numbers := retained.left[build]:
                objects = copier.objects(build, stack, service)
                past = retained.past.get(build.version) if is_labeled else None
                yield from (_labeled(objects[number], past, service) for number in numbers)


def _labeled(obj: Object, past: Past | None, service: str) -> Object:
    labels = obj["metadata"].pop("labels", {})
    labels = {key: value for key, value in labels.items() if key not in (PAST_LABEL, PAST_OF_LABEL)}
    if past is not None and obj["kind"] != "ChangeRequest":
        labels |= {PAST_LABEL: past.value, PAST_OF_LABEL: service}
    return obj | {"metadata": obj["metadata"] | {"labels": labels}} if labels else obj


def _records(copier: Copier, builds: Sequence[Build], stack: str, age: Age) -> list[Object]:
    """Of the untagged builds whose records have left the cluster, one a day is enough: links keep nothing of them."""
    records = []
    for number, build in enumerate(builds):
        has_left = build.original == MERGED and copier.now - build.created > (age.cluster_days + 2) * _DAY
        for service in SERVICES[: number % age.per_day == 0] if has_left else SERVICES:
            records += copier.records(build, stack, service)
    return records


class _Chain:
    """Seals the records of a stack, archives them, and lets the old ones leave once a day."""

    def __init__(self, stack: str, archive: Path, like: Object, stay: timedelta) -> None:
        """``like`` is a record with the metadata that the API server adds. Records ``stay`` so long in the cluster."""
        self._stack, self._archive, self._metadata = stack, archive, like["metadata"].copy()
        self._head, self._stay = genesis(stack), stay
        self._summary = ChainSummary()
        self._in_cluster: list[AuditRecord] = []
        self._stored: dict[str, Object] = {}
        (archive / record_path(stack, 1)).parent.mkdir(parents=True)

    def of(self, records: list[Object], pruned: Iterable[tuple[datetime, AuditEntry]], now: datetime) -> list[Object]:
        """The records that are in the cluster in the end."""
        records += (self._record(entry, day) for day, entry in pruned)
        # Earlier links would have left, too.
        due = now - self._stay
        for obj in sorted(records, key=lambda record: record["spec"]["at"]):
            while due < datetime.fromisoformat(obj["spec"]["at"]):
                self._let_leave(due)
                due += _DAY
            self._seal(obj)
        return list(self._stored.values())

    def _let_leave(self, now: datetime) -> None:
        if leaving := records_to_archive(self._in_cluster, now - self._stay):
            self._seal(
                self._record(archived_entry(self._in_cluster, leaving, {}, self._summary, late_decisions=None), now)
            )
            del self._in_cluster[: len(leaving)]
            for record in leaving:
                del self._stored[record.metadata.name]

    def _record(self, entry: AuditEntry, now: datetime) -> Object:
        obj = record_manifest(next_record(self._stack, self._head, entry, now), NAMESPACE)
        return obj | {"metadata": self._metadata | obj["metadata"] | {"uid": str(uuid.uuid4())}}

    def _seal(self, obj: Object) -> None:
        """It hashes and writes the JSON as it is, which takes a fraction of the time that models take."""
        spec = obj["spec"]
        spec |= {"sequence": self._head.sequence + 1, "previous": self._head.hash}
        spec["hash"] = canonical_digest({key: each for key, each in spec.items() if key != "hash" and each})
        name = obj["metadata"]["name"] = record_name(self._stack, spec["sequence"])
        record = AuditRecord.model_validate(obj)
        archived = obj | {"metadata": {"name": name, "namespace": NAMESPACE}}
        line = f"{json.dumps(archived, separators=(',', ':'), sort_keys=True, ensure_ascii=False)}\n".encode()
        if spec["sequence"] % _CHECKED_EVERY == 1:
            assert (spec["hash"], line) == (hash_of(record.spec), record_line(record)), name
        (self._archive / record_path(self._stack, spec["sequence"])).write_bytes(line)
        self._head = head_of(record.spec)
        self._summary.add(record.spec)
        self._in_cluster.append(record)
        self._stored[name] = obj
