"""Writes the fixture of a released version with that version's own operator and in-memory test world.

    git worktree add ../released COMMIT
    cd ../released && PYTHONPATH=operator:. python ../lockflight/tests/stored/record.py ../lockflight/tests/stored/NAME

A fixture is written once and never again. Names that differ between versions are looked up with ``first``.
"""

import asyncio
import base64
import dataclasses
import json
import lzma
import pkgutil
import sys
from datetime import timedelta
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.workflow import gallery
from tests.workflow.test_access_ladder import EDIT, VIEW, role
from tests.workflow.test_archiving import Kept
from tests.workflow.test_drift import as_it_was, look, running
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, FakeWorld


def first(*names):
    for name in names:
        try:
            return pkgutil.resolve_name(f"lockflight.{name}")
        except (ImportError, AttributeError):
            continue
    raise LookupError(names)


SPEC = first("api.changerequest:ChangeRequestSpec").model_fields
IS_FORMAT_1 = "takes_over" in SPEC
ANONYMIZED, ACCEPT, REVERT = (
    ("Anonymised", "takesOver", "putBack") if IS_FORMAT_1 else ("Anonymized", "acceptDrift", "revertDrift")
)


async def data_classes(fake):
    await fake.environment("integration", {**INTEGRATION, "data": {"allowed": ["Synthetic", ANONYMIZED]}})
    part = {"name": "app", "chart": fake.chart(), "data": [{"name": "customers", "class": ANONYMIZED}]}
    labels = {**fake.cluster.namespaces["payments-integration"].labels, "lockflight.dev/data-class": ANONYMIZED}
    fake.cluster.namespaces["payments-integration"] = dataclasses.replace(
        fake.cluster.namespaces["payments-integration"], labels=labels
    )
    await fake.promote(await fake.release("1.0.0", components=[part]), "integration")


def edited(obj):
    container = {"name": "app", "image": "registry.example/other@sha256:" + "b" * 64}
    return {**obj, "spec": {**obj["spec"], "replicas": 5, "template": {"spec": {"containers": [container]}}}}


async def edited_by_hand(fake):
    await gallery.closed(fake)
    await fake.settle()
    await look(fake)
    fake.helm.mutate = edited
    for _ in range(12):
        await look(fake)


async def drift_accepted(fake):
    await edited_by_hand(fake)
    (row,) = (await fake.status("Environment", "production"))["drift"]
    accepted = {ACCEPT: [{"environment": "production", "drift": row["digest"]}]}
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback", **accepted)


async def drift_reverted_on_request(fake):
    await edited_by_hand(fake)
    (row,) = (await fake.status("Environment", "production"))["drift"]
    (name,) = (obj.metadata.name for obj in fake.cluster.everything() if obj.metadata.name.startswith("unauthori"))
    fake.helm.on_rollback = lambda: setattr(fake.helm, "mutate", as_it_was)
    await fake.edit("ChangeRequest", name, **{REVERT: {"drift": row["digest"]}})
    await fake.settle()
    for _ in range(2):
        await look(fake)


async def drift_corrected(fake):
    await running(fake, spec={**INTEGRATION, "drift": {"mode": "Correct", "interval": "2m"}})
    fake.helm.on_rollback = lambda: setattr(fake.helm, "mutate", as_it_was)
    fake.helm.mutate = edited
    for _ in range(2):
        await look(fake)


async def temporary_access(fake):
    role(fake, "lockflight-access-view", VIEW)
    role(fake, "lockflight-access-edit", EDIT)
    emergency = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab", "count": 1}]}}
    control = {**PRODUCTION["changeControl"], "emergency": emergency}
    await fake.environment("production", {**PRODUCTION, "changeControl": control})
    subjects = [{"kind": "Group", "name": "firefighters"}]
    access = {"environment": "production", "level": "Edit", "subjects": subjects, "duration": "2h"}
    await fake.emergency("chg-77", await fake.release("1.0.0"), access=[access])
    await fake.settle()
    await fake.approve("chg-77", "erin", role="ecab")


async def verification_canceled(fake):
    name = await gallery.unverified(fake)
    await fake.settle()
    await fake.edit("Promotion", name, abort=True)


async def approved_and_waiting(fake):
    await fake.freeze()
    name = await gallery.unapproved(fake)
    await fake.settle()
    await fake.approve("chg-1")
    return name


async def standard_change(fake):
    await gallery.usable(fake)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.review("chg-1")


async def partly_archived(fake):
    """The records about the open unauthorized change have left the cluster."""
    await edited_by_hand(fake)
    await fake.change("chg-2", "payments-1.0.0", cancel={"reason": "not needed"})
    await fake.settle()
    kept = Kept(fake)
    await kept.round()
    fake.clock.advance(timedelta(days=91))
    await fake.freeze()
    await fake.settle()
    for _ in range(3):
        await kept.round()
    return kept.archive.kept if IS_FORMAT_1 else kept.archive.contents


OWN = (
    data_classes,
    edited_by_hand,
    drift_accepted,
    drift_reverted_on_request,
    drift_corrected,
    temporary_access,
    verification_canceled,
    approved_and_waiting,
    standard_change,
    partly_archived,
)


async def record(make):
    fake = FakeWorld()
    made = await make(fake)
    await fake.settle()
    cluster = fake.cluster
    return {
        "now": fake.clock.now().isoformat(),
        "objects": list(cluster._objects.values()),
        "namespaces": [_namespace(namespace) for namespace in cluster.namespaces.values()],
        "rbac": [[*key, obj] for key, obj in cluster.rbacs.items()],
        "helm": [_revision(namespace, kept) for (namespace, _), history in fake.helm._kept.items() for kept in history],
        "live": [obj for namespace in cluster.namespaces for obj in fake.helm.live(namespace).values()],
        "registryDown": fake.charts.down,
        "archive": {name: line.decode() for name, line in made.items()} if isinstance(made, dict) else {},
        **_signed(fake),
    }


def _namespace(namespace):
    session = getattr(namespace, "glass", None) or getattr(namespace, "break_glass", None)
    return {"name": namespace.name, "labels": namespace.labels, "breakGlass": session and dataclasses.asdict(session)}


def _revision(namespace, kept):
    job = kept.job
    return {
        "namespace": namespace,
        "revision": dataclasses.asdict(kept.revision),
        "chart": job.chart.digest,
        "values": job.values,
        "labels": job.labels,
        "number": getattr(job, "revision", 1),
    }


def _signed(fake):
    """An evidence pack and a checkpoint of the records in the cluster, and the key that signed them."""
    key, records, now = Ed25519PrivateKey.generate(), fake.cluster.records(), fake.clock.now()
    chains = {stack: [r for r in records if r.spec.stack == stack] for stack in {r.spec.stack for r in records}}
    files = first("policy.auditpack:pack", "insight.audit:pack")(chains, {}, "# Evidence pack", now)
    files["manifest.json.sig"] = key.sign(files["manifest.json"])
    head_of = first("policy.audit:head_of", "policy.audit.chain:head_of")
    heads = {stack: head_of(chain[-1].spec) for stack, chain in chains.items()}
    content = first("policy.checkpoints:body", "policy.audit.chain:checkpoint_content")(heads, ROOT, now)
    signature = key.sign(first("policy.checkpoints:canonical", "policy.audit.chain:signed_bytes")(content))
    return {
        "pack": {
            name: (base64.b64encode(text) if name.endswith(".sig") else text).decode() for name, text in files.items()
        },
        "checkpoint": first("policy.checkpoints:text", "policy.audit.chain:checkpoint_text")(
            content, signature
        ).decode(),
        "key": key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode(),
    }


async def main():
    situations = {str(each): each.make for each in gallery.SITUATIONS if each.phase is None}
    situations |= {make.__name__.replace("_", " "): make for make in OWN}
    return {name: await record(make) for name, make in situations.items()}


if __name__ == "__main__":
    text = json.dumps(asyncio.run(main()), sort_keys=True, default=str)
    Path(f"{sys.argv[1]}.json.xz").write_bytes(lzma.compress(text.encode()))
