"""Writes the fixture of a released version with that version's own operator and in-memory test world.

    git worktree add ../released COMMIT
    cd ../released && PYTHONPATH=operator:. python ../lockflight/tests/compatibility/stored/record.py
    ../lockflight/tests/compatibility/stored/NAME

A fixture is written once and never again. Names that differ between versions are looked up with ``first``.
"""

import asyncio
import base64
import dataclasses
import json
import lzma
import pkgutil
import sys
import tempfile
from datetime import timedelta
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.workflow import gallery
from tests.workflow.audit.test_archiving import Kept
from tests.workflow.targets.test_access_ladder import EDIT, VIEW, role
from tests.workflow.targets.test_drift import as_it_was, look, running
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, FakeWorld


def first(*names):
    for name in names:
        try:
            return pkgutil.resolve_name(f"lockflight.{name}")
        except ImportError, AttributeError:
            continue
    raise LookupError(names)


SPEC = first("api.changerequest:ChangeRequestSpec").model_fields
IS_FORMAT_1 = "takes_over" in SPEC
ANONYMIZED, ACCEPT, REVERT = (
    ("Anonymised", "takesOver", "putBack") if IS_FORMAT_1 else ("Anonymized", "acceptDrift", "revertDrift")
)
HAS_FORMAT_3 = "ChangeSystem" in first("api.kinds:BY_NAME")
HAS_FORMAT_4 = "delete_data" in first("api.release:ReleaseSpec").model_fields
HAS_FORMAT_5 = "together" in SPEC
HAS_FORMAT_6 = "undoes" in first("api.changerequest:ChangeRequestStatus").model_fields
HAS_FORMAT_7 = "current_images" in first("api.release:ReleaseSpec").model_fields
INTERRUPTED = object()
"""What a situation returns if the operator must not work any more."""

if HAS_FORMAT_3:
    from tests.workflow import tickets
    from tests.workflow.promotions import test_canaries, test_metrics
    from tests.workflow.targets import test_deployers
    from tests.workflow.world import UAT
if HAS_FORMAT_4:
    # The file beside this one: the package tests is that of the released commit.
    import since_format_4
if HAS_FORMAT_5:
    import since_format_5
if HAS_FORMAT_6:
    import since_format_6
if HAS_FORMAT_7:
    import since_format_7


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


async def ticket_approved(fake):
    """The promotion waits only for the connector to read the ticket once more."""
    connector = await tickets.waiting_for_ticket(fake)
    await connector.approve()


async def ticket_implemented(fake):
    connector = await tickets.waiting_for_ticket(fake)
    await connector.approve()
    await connector.answer()


async def deployed_by_argo_cd(fake):
    """Two releases were synced, and the third one was rolled back."""
    await fake.environment("integration", {**INTEGRATION, "deployer": test_deployers.ARGO_CD})
    await fake.deploy("1.0.0")
    await fake.deploy("1.1.0")
    await fake.deploy("1.2.0", replicaCount=-1)


async def metrics_being_verified(fake):
    await fake.upgrade("integration", test_metrics.verified(count=30))
    await fake.minutes(2)


async def metrics_unhealthy(fake):
    await fake.upgrade("integration", test_metrics.verified())
    fake.prometheus.report(0.2)
    await fake.minutes(2)


async def metrics_in_a_soak(fake):
    await fake.environment("uat", UAT)
    rules = {"promotesFrom": ["uat"], "soak": "30m", "soakMetrics": [test_metrics.ERRORS]}
    await fake.environment("production", PRODUCTION | rules)
    await fake.sign_off(await fake.deploy("1.0.0", "uat"), "bea")
    await fake.deploy("1.0.0", "production", exists=True)
    await fake.minutes(2)


async def metrics_being_watched(fake):
    await fake.upgrade("production", test_metrics.WATCH)
    await fake.minutes(2)


async def paused_canary(fake):
    canary = test_canaries.Canary(fake)
    canary.status = test_canaries.at_step(3)
    await canary.begin(canary={"resumeWithin": "1h"})
    return canary


async def canary_paused(fake):
    """The operator is stopped while it waits for a person."""
    await paused_canary(fake)
    await fake.kill()
    return INTERRUPTED


async def canary_resumed_and_completed(fake):
    canary = await paused_canary(fake)
    await canary.decide(pause="step-4")
    canary.status = {}
    await canary.wait()


async def canary_aborted(fake):
    canary = await paused_canary(fake)
    canary.status = test_canaries.at_step(0, abort=True, abortedAt="2026-12-01T09:00:01Z", message="errors failed")
    await canary.wait()


def since_format_3():
    """Situations with tickets, deployers, metrics, and canaries, each with the world that it needs."""
    measured = (metrics_being_verified, metrics_unhealthy, metrics_in_a_soak, metrics_being_watched)
    plain = (ticket_approved, ticket_implemented, canary_paused, canary_resumed_and_completed, canary_aborted)
    return {
        deployed_by_argo_cd: test_deployers.ToolWorld,
        **dict.fromkeys(measured, test_metrics.MeasuredWorld),
        **dict.fromkeys(plain, FakeWorld),
    }


async def record(make, world=FakeWorld):
    fake = world()
    return await _stored(fake, await make(fake))


async def _stored(fake, made=None):
    if made is not INTERRUPTED:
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
        **({"tools": _tools(fake.tools)} if hasattr(fake, "tools") else {}),
        **_signed(fake),
    }


async def record_with_surroundings(make, world):
    """Also what the charts render, and what registries, other clusters, and the archive have."""
    fake, rendered = world(), {}
    cluster, render = fake.cluster, fake.helm.render

    async def render_and_keep(job):
        result = await render(job)
        rendered[f"{job.helm_release} {job.values['greeting']}"] = result.objects
        return result

    fake.helm.render = render_and_keep
    recorded = await record(make, lambda: fake)
    if hasattr(fake, "tools"):
        recorded["tools"]["own"] = {namespace: list(own.values()) for namespace, own in fake.tools.own.items()}
        recorded["tools"]["destinations"] = getattr(fake.tools, "destinations", {})
    archived = fake.archive.contents if getattr(fake, "archive", None) else {}
    signed = fake.artifact_signatures._documents
    recorded["surroundings"] = {
        "rendered": rendered,
        "signatures": [[place, document.decode()] for place, documents in signed.items() for document in documents],
        "clusters": list(fake.clusters.clusters),
        "configs": [[*key, content.decode()] for key, content in cluster.configs.items()],
        "annotations": cluster.annotations,
        "settings": {name: sorted(namespace.settings) for name, namespace in cluster.namespaces.items()},
        "archive": {name: base64.b64encode(content).decode() for name, content in archived.items()},
    }
    return recorded


def _namespace(namespace):
    session = getattr(namespace, "glass", None) or getattr(namespace, "break_glass", None)
    return {"name": namespace.name, "labels": namespace.labels, "breakGlass": session and dataclasses.asdict(session)}


def _revision(namespace, kept):
    job, revision = kept.job, {"namespace": namespace, "revision": dataclasses.asdict(kept.revision)}
    if job is None:
        # A tool applied it, and has its contents.
        return revision
    return revision | {
        "chart": job.chart.digest,
        "values": job.values,
        "labels": job.labels,
        "images": getattr(job, "images", {}),
        "number": getattr(job, "revision", 1),
    }


def _tools(tools):
    """The objects of Argo CD, what it has applied, and the contents of its revisions."""
    records = [[*key, dataclasses.asdict(recorded)] for key, recorded in tools._records.items()]
    return {"applications": tools.applications, "applied": tools._applied, "records": records}


def _signed(fake):
    """An evidence pack and a checkpoint of the records in the cluster, and the key that signed them."""
    key, records, now = Ed25519PrivateKey.generate(), fake.cluster.records(), fake.clock.now()
    chains = {stack: [r for r in records if r.spec.stack == stack] for stack in {r.spec.stack for r in records}}
    files = first("policy.auditpack:pack", "insight.audit:pack")(chains, {}, "# Evidence pack", now)
    files["manifest.json.sig"] = key.sign(files["manifest.json"])
    head_of = first("policy.audit:head_of", "policy.audit.chain:head_of")
    heads = {stack: head_of(chain[-1].spec) for stack, chain in chains.items()}
    content = first(
        "policy.checkpoints:body",
        "policy.audit.chain:checkpoint_content",
        "policy.audit.checkpoints:checkpoint_content",
    )(heads, ROOT, now)
    signature = key.sign(
        first(
            "policy.checkpoints:canonical", "policy.audit.chain:signed_bytes", "policy.audit.checkpoints:signed_bytes"
        )(content)
    )
    return {
        "pack": {
            name: (base64.b64encode(text) if name.endswith(".sig") else text).decode() for name, text in files.items()
        },
        "checkpoint": first(
            "policy.checkpoints:text", "policy.audit.chain:checkpoint_text", "policy.audit.checkpoints:checkpoint_text"
        )(content, signature).decode(),
        "key": key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode(),
    }


async def main():
    situations = {str(each): each.make for each in gallery.SITUATIONS if each.phase is None}
    situations |= {make.__name__.replace("_", " "): make for make in OWN}
    recorded = {name: await record(make) for name, make in situations.items()}
    for make, world in since_format_3().items() if HAS_FORMAT_3 else ():
        recorded[make.__name__.replace("_", " ")] = await record(make, world)
    surrounded = (since_format_4.WORLDS if HAS_FORMAT_4 else {}) | (since_format_7.WORLDS if HAS_FORMAT_7 else {})
    for make, world in surrounded.items():
        recorded[make.__name__.replace("_", " ")] = await record_with_surroundings(make, world)
    in_folders = (
        *(since_format_5.SITUATIONS if HAS_FORMAT_5 else ()),
        *(since_format_6.SITUATIONS if HAS_FORMAT_6 else ()),
        *(since_format_7.SITUATIONS if HAS_FORMAT_7 else ()),
    )
    for make in in_folders:
        with tempfile.TemporaryDirectory() as folder:
            recorded[make.__name__.replace("_", " ")] = await _stored(await make(Path(folder)))
    return recorded


if __name__ == "__main__":
    text = json.dumps(asyncio.run(main()), sort_keys=True, default=str)
    Path(f"{sys.argv[1]}.json.xz").write_bytes(lzma.compress(text.encode()))
