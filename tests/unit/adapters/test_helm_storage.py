"""Helm's storage, in namespaces where people can write Secrets that look like revisions."""

import base64
import gzip
import json
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, cast

import pytest

from lockflight.adapters import helm_storage
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.helm_storage import HelmStorage, stored
from lockflight.policy.plans.model import HelmStatus
from lockflight.ports.errors import UnreachableError


def secret(called: str = "sh.helm.release.v1.payments-app.v7", **labels: str) -> dict[str, Any]:
    return {"name": called, "labels": {"owner": "helm", "name": "payments-app", "status": "deployed", **labels}}


def test_a_revision_is_read_from_name_and_labels() -> None:
    found = stored(secret(createdAt="1700000000", modifiedAt="1700000060"))
    assert found is not None
    assert (found.helm_release, found.revision, found.status) == ("payments-app", 7, HelmStatus.DEPLOYED)
    assert found.changed_at == datetime(2023, 11, 14, 22, 14, 20, tzinfo=UTC)


@pytest.mark.parametrize("time", ["yesterday", "-1", "1e9", "9" * 63, ""])
def test_an_invalid_time_label_does_not_hide_other_revisions(time: str) -> None:
    found = stored(secret(createdAt=time))
    assert found is not None
    assert found.changed_at == datetime(1970, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("number", ["007", "0", "9" * 19])
def test_revision_numbers_that_helm_never_writes_are_ignored(number: str) -> None:
    assert stored(secret(f"sh.helm.release.v1.payments-app.v{number}")) is None


def test_a_secret_labeled_as_another_release_is_ignored() -> None:
    assert stored(secret("sh.helm.release.v1.payments-app.v8", name="elsewhere")) is None


class Secrets:
    """An API server with one revision."""

    def __init__(self) -> None:
        self.lists = 0

    async def get(self, *_: object, **__: object) -> dict[str, Any]:
        self.lists += 1
        return {"metadata": {"resourceVersion": "1"}, "items": [{"metadata": secret()}]}


async def test_revisions_are_listed_again_only_for_decisions_after_changes_and_after_ten_seconds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = SimpleNamespace(now=1000.0)
    monkeypatch.setattr(helm_storage, "time", SimpleNamespace(monotonic=lambda: clock.now))
    secrets = Secrets()
    storage = HelmStorage(cast(KubeClient, secrets))

    async def lists(seconds: float, *, fresh: bool = False) -> int:
        clock.now += seconds
        before = secrets.lists
        assert len(await storage.list("payments-production", fresh=fresh)) == 1
        return secrets.lists - before

    assert [await lists(0), await lists(5), await lists(1, fresh=True), await lists(9), await lists(2)] == [
        1,
        0,
        1,
        0,
        1,
    ]
    clock.now += 1
    storage.note_change("payments-production", "payments-app")
    # The API server's cache may not have the change yet, so its answer is not kept.
    assert [await lists(0.5), await lists(0.1), await lists(1), await lists(1)] == [1, 1, 1, 0]


async def test_revisions_are_listed_afresh_if_the_cache_does_not_reach_a_version() -> None:
    class Behind(Secrets):
        async def get(self, *arguments: Any, **_: object) -> dict[str, Any]:
            if "resourceVersion" in arguments[1]:
                msg = "Timeout: Too large resource version: 642, current: 527"
                raise UnreachableError(msg)
            return await super().get()

    latest = await HelmStorage(cast(KubeClient, Behind())).latest("payments-uat", "payments-app", since="642")
    assert latest is not None
    assert latest.revision == 7


async def test_the_list_for_the_gates_also_tells_the_revision_before_an_upgrade() -> None:
    class Versioned(Secrets):
        async def get(self, *_: Any, **__: object) -> dict[str, Any]:
            return {**await super().get(), "metadata": {"resourceVersion": "642"}}

    secrets, namespace = Versioned(), "payments-uat"
    storage = HelmStorage(cast(KubeClient, secrets))
    (listed,) = await storage.list(namespace)

    async def latest(name: str) -> object:
        return await storage.latest(namespace, name, since=storage.last_listed_version(namespace, name))

    assert (await latest("payments-app"), await latest("payments-db"), secrets.lists) == (listed, None, 1)
    storage.note_change(namespace, "payments-app")
    assert (await latest("payments-app"), secrets.lists) == (listed, 2)


def with_test(**changes: object) -> Any:
    hook = {"name": "test", "kind": "Pod", "manifest": "", "events": ["test"], **changes}
    chart = {"metadata": {"name": "app", "version": "1.0.0"}}
    release = {"name": "payments-app", "version": 1, "chart": chart, "hooks": [hook]}
    packed = base64.b64encode(base64.b64encode(gzip.compress(json.dumps(release).encode())))
    return helm_storage._recorded(packed.decode(), "uid")


def test_running_a_test_does_not_change_the_digest_that_a_rollback_checks() -> None:
    tested = with_test(delete_policies=["before-hook-creation"], last_run={"phase": "Succeeded"})
    assert tested.has_contents(with_test().contents)
    assert not with_test(delete_policies=["hook-succeeded"]).has_contents(with_test().contents)


def test_a_digest_that_an_earlier_version_stored_after_the_test_still_matches() -> None:
    tested = with_test(delete_policies=["before-hook-creation"], last_run={"phase": "Succeeded"})
    assert tested.has_contents("sha256:1502538fe44291d290ed1231a57d52e7085315f4bd38092e983982285202ec32")
