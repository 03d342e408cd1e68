"""Reads and repairs Helm's storage directly, which is much faster than running ``helm history``.

It has one Secret for each revision, with labels from Helm (name, version, status) and from Lockflight.
"""

import asyncio
import base64
import gzip
import json
import re
import time
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from lockflight.adapters.api_client import KubeClient, items_of, path_of
from lockflight.adapters.helm_program import split
from lockflight.api.schema import METADATA_LIST, read_json
from lockflight.memory import MIB
from lockflight.memory.caches import SizedCache
from lockflight.memory.large_work import make_room
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans import model as plan
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.ports.errors import ConflictError, GoneError, UnreachableError
from lockflight.ports.helm import Recorded, RenderError

# Up to 18 digits without leading zeros: Helm uses 64-bit numbers and writes them only in this form.
_SECRET = re.compile(r"^sh\.helm\.release\.v1\.(?P<name>.+)\.v(?P<revision>[1-9][0-9]{0,17})$")
_TIME = re.compile(r"[0-9]{1,11}")
_MAX_RECORD_BYTES = 64 * MIB
_ABANDONED = "Lockflight: the action that created this revision ended before it was complete"
_PARTLY_REMOVED = "Lockflight: its removal failed, and may have deleted objects"
_NOT_REMOVED = "Lockflight: its removal ended at a hook, and deleted nothing"
_INCOMPLETE = re.compile(r'(Release|Upgrade|Rollback) "[^"]+" failed|Initial install underway|Preparing upgrade')
"""How Helm describes a revision that it has not completed. The description stays when it is superseded."""
_ALL = "owner=helm"
_JUST_NOW = 10.0
_MAX_KNOWN_BYTES = 4 * MIB
_MAX_EARLIER_STATUSES = 4096
_CACHE_LAG = 1.0
"""How far the API server's cache may lag behind etcd."""
_HOOK = ("name", "kind", "path", "manifest", "events", "weight", "delete_policies")


class HelmStorage:
    """Reads and unlocks revisions as the virtual deployer of each namespace."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._listed: dict[str, tuple[float, str]] = {}
        """By namespace: when it was last listed afresh, and the resourceVersion of that list."""
        self._written: dict[tuple[str, str], float] = {}
        """By namespace and Helm release: when this process last changed it."""
        self._changed: dict[str, float] = {}
        """By namespace: the same for any of its Helm releases."""
        self._known: SizedCache[tuple[str, str], tuple[float, tuple[Revision, ...]]] = SizedCache(_MAX_KNOWN_BYTES)
        """By namespace and selector: when the revisions were last listed, and what was found."""
        self._earlier: SizedCache[str, HelmStatus | None] = SizedCache(MIB, max_entries=_MAX_EARLIER_STATUSES)
        """By ``Revision.stored``."""

    async def list(
        self, namespace: str, selector: str = _ALL, *, fresh: bool = True, since: str = ""
    ) -> tuple[Revision, ...]:
        """All revisions in a namespace that match ``selector``, without contents: one request. Raises PortError.

        ``since`` is a resourceVersion: what was written later may be missing. Unless ``fresh``, the answer can be ten
        seconds old, but never older than what this process has changed.
        """
        started_at, changed = time.monotonic(), self._changed.get(namespace, 0.0)
        known_at, known = self._known.get((namespace, selector), (0.0, ()))
        if not fresh and not since and started_at - known_at < _JUST_NOW and known_at > changed:
            return known
        query = {"labelSelector": selector}
        if since:
            query |= {"resourceVersion": since, "resourceVersionMatch": "NotOlderThan"}
        elif not fresh:
            query["resourceVersion"] = "0"
        # Otherwise, the list can wait up to 0.1 s for the API server's cache to catch up with etcd.
        try:
            answer = await self._client.get(
                secrets_path(namespace), query, accept=METADATA_LIST, impersonate=plan.deployer_user(namespace)
            )
        except UnreachableError:
            if not since:
                raise
            # The API server's cache may not reach that version until another Secret changes.
            return await self.list(namespace, selector)
        if fresh and not since:
            version = str((answer.get("metadata") or {}).get("resourceVersion", ""))
            self._listed[namespace] = (started_at, version)
        revisions = tuple(one for item in items_of(answer) if (one := stored(item["metadata"])) is not None)
        if fresh or started_at > changed + _CACHE_LAG:
            self._known[namespace, selector] = started_at, revisions
        return revisions

    async def with_earlier_statuses(self, namespace: str, revisions: Sequence[Revision]) -> tuple[Revision, ...]:
        """The revisions with ``earlier_status``. Raises PortError.

        A revision is read once if it has failed, or if it is superseded and may be the one that runs.
        """
        deployed = {each.helm_release: each.revision for each in revisions if each.status is HelmStatus.DEPLOYED}
        later = {each for each in revisions if each.revision > deployed.get(each.helm_release, 0)}
        unclear = {each.helm_release for each in later if each.status is HelmStatus.SUPERSEDED}
        found: dict[Revision, HelmStatus] = {}
        for each in sorted(revisions, key=lambda each: each.revision, reverse=True):
            follows_deployed = each in later and each.helm_release in deployed
            may_have_run = each.status is HelmStatus.FAILED and not follows_deployed
            if not may_have_run and not (each in later and each.helm_release in unclear):
                continue
            earlier = await self._earlier_status(namespace, each)
            if earlier is HelmStatus.DEPLOYED and follows_deployed:
                earlier = HelmStatus.FAILED
            if earlier is not None and earlier is not each.status:
                found[each] = earlier
            if (earlier or each.status) in (HelmStatus.UNINSTALLING, HelmStatus.DEPLOYED, HelmStatus.SUPERSEDED):
                unclear.discard(each.helm_release)
        return tuple(
            replace(each, earlier_status=found[each]) if found and each in found else each for each in revisions
        )

    async def _earlier_status(self, namespace: str, revision: Revision) -> HelmStatus | None:
        if revision.stored in self._earlier:
            return self._earlier[revision.stored]
        path = secrets_path(namespace, secret_name(revision.helm_release, revision.revision))
        try:
            secret = await self._client.get(path, impersonate=plan.deployer_user(namespace))
            text = (secret.get("data") or {}).get("release", "")
            await make_room(_unpacked_size(text))
            status = await asyncio.to_thread(_earlier_status, text)
        except GoneError, AttributeError, KeyError, TypeError, ValueError, zlib.error:
            status = None
        self._earlier[revision.stored] = status
        return status

    def last_listed_version(self, namespace: str, helm_release: str) -> str:
        """The resourceVersion of the last fresh list of a namespace.

        Empty if that was more than ten seconds ago, or if this process has changed the Helm release since.
        """
        listed_at, version = self._listed.get(namespace, (0.0, ""))
        recent = time.monotonic() - listed_at < _JUST_NOW and listed_at > self._written.get(
            (namespace, helm_release), 0.0
        )
        return version if recent else ""

    def note_change(self, namespace: str, helm_release: str) -> None:
        """Note that this process has just changed the Helm release."""
        self._written[namespace, helm_release] = self._changed[namespace] = time.monotonic()

    async def latest(self, namespace: str, helm_release: str, *, since: str = "") -> Revision | None:
        """The latest revision of a Helm release; None if there is none. Raises PortError.

        ``since`` is as in ``list``. If it is that of the last list of all revisions, that list is the answer.
        """
        known_at, revisions = self._known.get((namespace, _ALL), (0.0, ()))
        if not since or self._listed.get(namespace) != (known_at, since):
            revisions = await self.list(namespace, f"{_ALL},name={helm_release}", since=since)
        return max((r for r in revisions if r.helm_release == helm_release), key=lambda r: r.revision, default=None)

    async def unlock(self, namespace: str, helm_release: str, revision: int) -> None:
        """Mark a pending revision as failed; no effect if it is not pending.

        Raises PortError; ConflictError if Helm has changed it, and GoneError if it does not exist.
        """
        await self._set_status(namespace, helm_release, revision, HelmStatus.FAILED, _ABANDONED)

    async def status_before_uninstall(self, namespace: str, revision: Revision) -> HelmStatus | None:
        """Return the status that ``end_uninstall`` may restore; None if it was overwritten. Raises PortError."""
        earlier = None if revision.status is HelmStatus.DEPLOYED else await self._earlier_status(namespace, revision)
        return None if earlier is HelmStatus.DEPLOYED else earlier or revision.status

    async def end_uninstall(self, namespace: str, revision: Revision, before: HelmStatus | None) -> None:
        """Unlock what a failed uninstall has left, as it was ``before`` if nothing was deleted. Raises PortError."""
        name, number = revision.helm_release, revision.revision
        ended_at_hook = await self._earlier_status(namespace, revision) is HelmStatus.DEPLOYED
        if not ended_at_hook or before is HelmStatus.UNINSTALLING:
            await self._set_status(namespace, name, number, HelmStatus.FAILED, _PARTLY_REMOVED)
        elif before is HelmStatus.DEPLOYED:
            await self._set_status(namespace, name, number, before, _NOT_REMOVED, is_intact=True)
        else:
            await self._set_status(namespace, name, number, HelmStatus.FAILED, _ABANDONED, is_intact=before is not None)

    async def set_status(self, namespace: str, helm_release: str, revision: int, status: HelmStatus) -> None:
        """End a pending revision, supersede a deployed one, or reopen a failed one. Raises like ``unlock`` if not."""
        if not await self._set_status(namespace, helm_release, revision, status, ""):
            msg = f"somebody else has changed revision {revision} of {helm_release} in {namespace}"
            raise ConflictError(msg)

    async def _set_status(
        self,
        namespace: str,
        helm_release: str,
        revision: int,
        status: HelmStatus,
        description: str,
        *,
        is_intact: bool = False,
    ) -> bool:
        """Returns whether the revision could get that status. ``is_intact`` takes back the mark of an uninstall."""
        user = plan.deployer_user(namespace)
        path = secrets_path(namespace, secret_name(helm_release, revision))
        secret = await self._client.get(path, impersonate=user)
        before = _status(secret["metadata"].get("labels") or {})
        if before is status is HelmStatus.DEPLOYED:
            return True
        if not _may_follow(before, status):
            return False
        text = (secret.get("data") or {}).get("release", "")
        try:
            secret["data"]["release"] = await asyncio.to_thread(
                _with_status, text, status, description, is_intact=is_intact
            )
        except (KeyError, TypeError, ValueError, zlib.error) as error:
            msg = f"revision {revision} of {helm_release} in {namespace} cannot be read as a Helm release: {error}"
            raise UnreachableError(msg) from error
        secret["metadata"]["labels"] |= {
            "status": status.value,
            "modifiedAt": str(int(datetime.now(UTC).timestamp())),
        }
        # Unlike Helm itself, includes the resourceVersion, so that no concurrent write is lost.
        await self._client.write("PUT", path, secret, impersonate=user)
        self.note_change(namespace, helm_release)
        return True

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        """The content of a revision; None if it does not exist or cannot be read. Raises PortError."""
        path = secrets_path(namespace, secret_name(helm_release, revision))
        try:
            secret = await self._client.get(path, impersonate=plan.deployer_user(namespace))
        except GoneError:
            return None
        try:
            text = (secret.get("data") or {}).get("release", "")
            await make_room(_unpacked_size(text))
            recorded = await asyncio.to_thread(_recorded, text, str(secret["metadata"].get("uid", "")))
            return replace(recorded, stored=_version(secret["metadata"]))
        except KeyError, TypeError, ValueError, OSError, EOFError, zlib.error, RenderError:
            return None


def secret_name(helm_release: str, revision: int) -> str:
    """The name of the Secret that stores a revision."""
    return f"sh.helm.release.v1.{helm_release}.v{revision}"


def secrets_path(namespace: str, *name: str) -> str:
    """The API path of a namespace's Secrets, or of one of them."""
    return path_of("api", "v1", "namespaces", namespace, "secrets", *name)


def _status(labels: Mapping[str, str]) -> HelmStatus:
    try:
        return HelmStatus(labels.get("status", ""))
    except ValueError:
        return HelmStatus.UNKNOWN


def stored(metadata: Mapping[str, Any]) -> Revision | None:
    """The revision stored in a Secret according to its metadata; None if it is not Helm's.

    The labels can contain anything if people can write Secrets.
    """
    name = _SECRET.match(metadata["name"])
    labels: Mapping[str, str] = metadata.get("labels") or {}
    if name is None or labels.get("name", name["name"]) != name["name"]:
        # Helm finds the revisions of a release by this label.
        return None
    written = max(_seconds(labels.get(label)) for label in ("createdAt", "modifiedAt"))
    return Revision(
        helm_release=name["name"],
        revision=int(name["revision"]),
        status=_status(labels),
        release_digest=labels.get(plan.RELEASE_DIGEST_LABEL, ""),
        plan=labels.get(plan.PLAN_LABEL, ""),
        promotion_uid=labels.get(plan.PROMOTION_LABEL, ""),
        version=labels.get(plan.VERSION_LABEL, ""),
        changed_at=datetime.fromtimestamp(written, UTC),
        created_at=datetime.fromisoformat(created) if (created := metadata.get("creationTimestamp")) else None,
        stored=_version(metadata),
        tool=plan.tool_of(labels),
        artifact=labels.get(plan.ARTIFACT_LABEL, ""),
    )


def _version(metadata: Mapping[str, Any]) -> str:
    return f"{metadata.get('uid', '')}/{metadata.get('resourceVersion', '')}"


def _seconds(text: str | None) -> int:
    """A time in the format of Helm's labels; 0 for anything else."""
    return int(text) if text is not None and _TIME.fullmatch(text) else 0


def _unpacked_size(text: str) -> int:
    """The size of a stored release according to its gzip trailer. Raises ValueError."""
    return min(int.from_bytes(base64.b64decode(base64.b64decode(text))[-4:], "little"), _MAX_RECORD_BYTES)


def _unpacked(text: str) -> dict[str, Any]:
    """Decodes a release from Helm's storage: base64 (API), base64 (Helm), gzip, JSON. Raises ValueError and similar
    errors."""
    unpacking = zlib.decompressobj(wbits=31)
    data = unpacking.decompress(base64.b64decode(base64.b64decode(text)), _MAX_RECORD_BYTES)
    if unpacking.unconsumed_tail:
        msg = f"it is larger than {_MAX_RECORD_BYTES // MIB} MiB when unpacked"
        raise ValueError(msg)
    release = read_json(data)
    if not isinstance(release, dict):
        msg = "it is not a JSON object"
        raise TypeError(msg)
    return release


def _earlier_status(text: str) -> HelmStatus | None:
    """Whether Helm began to uninstall a stored revision, or never completed it. Raises like ``_unpacked``.

    ``deployed`` if the uninstall got no further than its hooks. Helm has overwritten whether it was complete before.
    """
    release = _unpacked(text)
    info = release["info"]
    description = info.get("description") or ""
    # Helm writes a time that is not set as an empty string, or as the year 1.
    if not (info.get("deleted") or "0001").startswith("0001"):
        # Helm stores the success of the last of these hooks right before it deletes anything.
        hooks = filter(_runs_before_deletion, release.get("hooks") or ())
        is_at_hook = any(_ran_since(each, info["deleted"]) and each["last_run"]["phase"] == "Running" for each in hooks)
        return HelmStatus.DEPLOYED if is_at_hook and description != _PARTLY_REMOVED else HelmStatus.UNINSTALLING
    return HelmStatus.FAILED if description == _ABANDONED or _INCOMPLETE.match(description) else None


def _runs_before_deletion(hook: Mapping[str, Any]) -> bool:
    return "pre-delete" in (hook.get("events") or ())


def _recorded(text: str, uid: str) -> Recorded:
    """Chart, values and manifests of a revision. Raises ValueError and similar errors if it is not a Helm release."""
    release = _unpacked(text)
    metadata = release["chart"]["metadata"]
    hooks = release.get("hooks") or ()
    began = (release.get("info") or {}).get("last_deployed")
    rendered = split(release.get("manifest") or "", *(hook.get("manifest") or "" for hook in hooks))
    objects = (*rendered.objects, *rendered.hooks)
    idle = split(*(hook.get("manifest") or "" for hook in hooks if not _ran_since(hook, began)))
    idle_objects = (*idle.objects, *idle.hooks)
    uncertain = split(*(hook.get("manifest") or "" for hook in hooks if _ran_since(hook, began) and _uncertain(hook)))
    as_deployed = [hook if _may_run_in_deployment(hook) else _before_first_run(hook) for hook in hooks]
    before_removal = [_before_first_run(hook) if _runs_before_deletion(hook) else hook for hook in as_deployed]
    return Recorded(
        chart=str(metadata["name"]),
        chart_version=str(metadata["version"]),
        values=release.get("config") or {},
        objects=objects,
        contents=_contents(release, uid, as_deployed),
        contents_after_tests=_contents(release, uid, hooks) if as_deployed != list(hooks) else "",
        contents_before_removal=_contents(release, uid, before_removal) if before_removal != as_deployed else "",
        idle_hooks=tuple(obj for obj in objects if obj in idle_objects),
        uncertain_hooks=(*uncertain.objects, *uncertain.hooks),
        description=str((release.get("info") or {}).get("description") or ""),
    )


def _uncertain(hook: Mapping[str, Any]) -> bool:
    """Whether the hook's live object may still be that of an earlier run, because it did not replace that."""
    policies = hook.get("delete_policies") or ("before-hook-creation",)
    return hook["last_run"].get("phase") != "Succeeded" and "before-hook-creation" not in policies


def _ran_since(hook: Mapping[str, Any], began: str | None) -> bool:
    """Whether the hook ran for this revision. A rollback copies the times of the revision that it returns to."""
    started = (hook.get("last_run") or {}).get("started_at")
    return bool(started and (not began or datetime.fromisoformat(started) >= datetime.fromisoformat(began)))


def _contents(release: Mapping[str, Any], uid: str, hooks: Sequence[Mapping[str, Any]]) -> str:
    """Return a digest of what a rollback applies, which stays the same when later revisions are deployed."""
    fields = [[str(hook.get(key)) for key in _HOOK] for hook in hooks]
    identity = [release.get("namespace"), release.get("name"), release.get("version")]
    return canonical_digest([uid, identity, release.get("manifest") or "", fields])


def _may_run_in_deployment(hook: Mapping[str, Any]) -> bool:
    events = hook.get("events") or ()
    return events != ["test"] and not {"pre-delete", "post-delete"}.issuperset(events)


def _before_first_run(hook: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the hook without the default delete policy that Helm stores when it first runs it."""
    has_default = hook.get("delete_policies") == ["before-hook-creation"]
    is_stated = "helm.sh/hook-delete-policy" in (hook.get("manifest") or "")
    return {**hook, "delete_policies": None} if has_default and not is_stated else hook


def _may_follow(before: HelmStatus, status: HelmStatus) -> bool:
    if status is HelmStatus.SUPERSEDED:
        return before is HelmStatus.DEPLOYED
    return before is HelmStatus.FAILED if status.pending else before.pending


def _with_status(text: str, status: HelmStatus, description: str, *, is_intact: bool) -> str:
    """The stored release with another status and, if there is one, another description."""
    release = _unpacked(text)
    release["info"] |= {"status": status.value, **({"description": description} if description else {})}
    if is_intact:
        release["info"].pop("deleted", None)
    return packed(release)


def packed(release: Mapping[str, Any]) -> str:
    """Encodes a release for Helm's storage."""
    compressed = gzip.compress(json.dumps(release, ensure_ascii=False).encode(), compresslevel=9)
    return base64.b64encode(base64.b64encode(compressed)).decode()
