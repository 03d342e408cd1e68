"""Lists in status, columns, short names, and explain with kubectl."""

import json

import pytest

from lockflight.api.kinds import KINDS, Kind
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.state import CommandFailedError

from .objects import Json, documented
from .server import MERGE_PATCH, NAMESPACE, Server

LISTS = [
    ("ChangeRequest", "lfchg", "approvals"),
    ("ChangeRequest", "lfchg", "submissions"),
    ("ChangeRequest", "lfchg", "review"),
    ("Promotion", "lfpromo", "signOffs"),
    ("Promotion", "lfpromo", "attestations"),
    ("Release", "lfrel", "evidence"),
    ("StandardChange", "lfstd", "approvals"),
    ("Environment", "lfenv", "approvals"),
    ("FreezeWindow", "lffw", "approvals"),
    ("ReleaseCalendar", "lfcal", "approvals"),
]
ENTRIES: dict[str, Json] = {
    "submissions": {"role": "requester"},
    "attestations": {"role": "ops", "step": "load", "result": "Passed"},
    "evidence": {"type": "unit-tests", "result": "Passed"},
    "review": {"role": "cab", "outcome": "Successful", "summary": "as planned"},
}
EMPTY = {
    "ChangeRequest": {"submissions": [], "approvals": [], "review": []},
    "Promotion": {"signOffs": [], "attestations": []},
    "Release": {"evidence": []},
    "StandardChange": {"approvals": []},
    "Environment": {"approvals": []},
    "FreezeWindow": {"approvals": []},
    "ReleaseCalendar": {"approvals": []},
}


def _people_write(stored: Json) -> Json:
    """The status without the default of an Environment that no operator has processed."""
    return {key: value for key, value in stored["status"].items() if key not in ("conditions", "running")}


@pytest.mark.parametrize(("kind", "short", "entries"), LISTS)
def test_the_first_entry_can_be_appended(
    cluster: ClusterLike, server: Server, kind: str, short: str, entries: str
) -> None:
    stored = server.create(documented(kind)[0])
    assert _people_write(stored) == {**EMPTY[kind], "observedGeneration": 0}
    entry = ENTRIES.get(entries, {"role": "cab", "decision": "Approved"})
    patch = json.dumps([{"op": "add", "path": f"/status/{entries}/-", "value": entry}])
    cluster.kubectl(
        "-n", NAMESPACE, "patch", short, stored["metadata"]["name"], "--subresource=status", "--type=json", "-p", patch
    )  # fmt: skip
    assert server.get(stored)["status"][entries] == [entry]


@pytest.mark.parametrize(("kind", "short", "entries"), LISTS)
def test_operator_writes_keep_peoples_lists(server: Server, kind: str, short: str, entries: str) -> None:
    del short
    stored = server.create(documented(kind)[0])
    entry = ENTRIES.get(entries, {"role": "cab", "decision": "Approved"})
    server.patch_status(stored, [{"op": "add", "path": f"/status/{entries}/-", "value": entry}])
    server.patch_status(stored, {"status": {"observedGeneration": 1}}, MERGE_PATCH)
    assert _people_write(server.get(stored)) == {**EMPTY[kind], entries: [entry], "observedGeneration": 1}


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_every_kind_has_short_names_and_columns(cluster: ClusterLike, server: Server, kind: Kind) -> None:
    server.create(documented(kind.name)[0])
    head = cluster.kubectl("-n", NAMESPACE, "get", kind.short, "-o", "wide").splitlines()[0]
    columns = [column.name.upper() for column in kind.columns]
    assert " ".join(head.split()) == " ".join(["NAME", *columns])
    listed = cluster.kubectl("-n", NAMESPACE, "get", "lockflight", "-o", "name")
    # Few people may list audit records, and kubectl fails for a category of which it cannot list every kind.
    assert (f"{kind.name.lower()}.lockflight.dev/" in listed) is (kind.name != "AuditRecord")


def test_columns_show_the_next_step_of_a_change(cluster: ClusterLike, server: Server) -> None:
    stored = server.create(documented("ChangeRequest")[0])
    status: Json = {
        "phase": "Authorize",
        "subject": "payments-2.4.0",
        "approvalsSummary": "1/2 cab",
        "waitsFor": "cab: 1 of 2 approvals",
        "nextSteps": [
            {
                "action": "Approve",
                "who": who,
                "what": what,
                "object": {"kind": "ChangeRequest", "namespace": "a", "name": "b"},
            }
            for who, what in (("security", "approve it"), ("cab", "review it"))
        ],
    }
    server.patch_status(stored, {"status": status}, MERGE_PATCH)
    narrow = cluster.kubectl("-n", NAMESPACE, "get", "lfchg", stored["metadata"]["name"], "--no-headers")
    assert narrow.split()[-3:] == ["security", "approve", "it"]
    row = cluster.kubectl(
        "-n", NAMESPACE, "get", "lfchg", stored["metadata"]["name"], "-o", "wide", "--no-headers"
    ).strip()
    expected = (
        "Normal", "payments-2.4.0", "1/2 cab", "2026-12-01T20:00:00+01:00", "Authorize", "cab: 1 of 2 approvals"
    )  # fmt: skip
    assert all(text in row for text in expected), row


def test_kubectl_waits_for_a_condition(cluster: ClusterLike, server: Server) -> None:
    stored = server.create(documented("Promotion")[0])
    condition = {
        "type": "Succeeded",
        "status": "True",
        "reason": "Verified",
        "message": "",
        "lastTransitionTime": "2026-11-24T12:00:00Z",
    }
    server.patch_status(stored, {"status": {"conditions": [condition]}}, MERGE_PATCH)
    name = f"lfpromo/{stored['metadata']['name']}"
    with pytest.raises(CommandFailedError):
        # kubectl believes a condition only where the spec as it is was looked at.
        cluster.kubectl("-n", NAMESPACE, "wait", "--for=condition=Succeeded", name, "--timeout=1s")
    server.patch_status(stored, {"status": {"observedGeneration": 1}}, MERGE_PATCH)
    cluster.kubectl("-n", NAMESPACE, "wait", "--for=condition=Succeeded", name, "--timeout=170s")
    with pytest.raises(CommandFailedError):
        cluster.kubectl("-n", NAMESPACE, "wait", "--for=condition=Ready", name, "--timeout=1s")


@pytest.mark.usefixtures("server")
def test_explain_describes_every_field(cluster: ClusterLike) -> None:
    told = " ".join(cluster.kubectl("explain", "lfenv.spec.soak").split())
    assert "Minimum time that a release must run verified and uninterrupted in the upstream environment." in told
