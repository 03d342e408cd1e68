"""The audit commands with an archive, checkpoints, legal holds, and restores."""

import asyncio
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from lockflight.adapters.archive import FolderArchive
from lockflight.api.auditrecord import AuditRecord
from lockflight.policy.audit.archive import archived_entry, record_line, record_path
from lockflight.policy.audit.chain import Head, head_of, next_record
from lockflight.policy.audit.checkpoints import checkpoint_content, checkpoint_text, signed_bytes
from tests.s3 import Bucket, served
from tests.unit.cli.fakes import STACK, FakeApi, data, run
from tests.unit.cli.test_audit import ROOT, api, manifests

__all__ = ["api"]
LATER = datetime(2027, 3, 1, tzinfo=UTC)
SPAN = ("--from", "2026-11-01", "--to", "2026-11-30")


def record(sequence: int) -> str:
    return f"{STACK}-{sequence:010}"


def parsed() -> list[AuditRecord]:
    return [AuditRecord.model_validate(one) for one in manifests()]


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    """All four records."""
    folder = tmp_path / "archive"
    folder.mkdir()
    for one in parsed():
        asyncio.run(FolderArchive(folder).put(record_path(STACK, one.spec.sequence), record_line(one), LATER))
    return folder


@pytest.fixture
def pruned(api: FakeApi, archive: Path) -> FakeApi:
    """The first three are only in the archive, and a record says so."""
    records = parsed()
    entry = archived_entry(records, records[:3], {}, summary=None, late_decisions=None)
    spec = next_record(STACK, head_of(records[-1].spec), entry, LATER)
    for sequence in (1, 2, 3):
        del api.objects["AuditRecord", ROOT, record(sequence)]
    meta = {"name": record(5), "namespace": ROOT}
    api.put({"kind": "AuditRecord", "metadata": meta, "spec": spec.dump()})
    return api


def test_records_that_are_only_archived_are_mentioned(pruned: FakeApi) -> None:
    result = run(pruned, "audit", "verify", "--chain-only")
    assert result.exit_code == 0, result.output
    assert "is in the archive: give it, --archive" in result.output


def test_the_archive_completes_the_chain(pruned: FakeApi, archive: Path) -> None:
    result = run(pruned, "audit", "verify", "--archive", str(archive), "-o", "json")
    assert result.exit_code == 0, result.output
    assert data(result)["stacks"][0]["from"] == 1
    assert data(result)["stacks"][0]["to"] == 5


def test_a_record_that_is_sealed_while_the_archive_is_read_is_no_finding(api: FakeApi, archive: Path, monkeypatch):
    last, names = api.objects.pop(("AuditRecord", ROOT, record(4))), FolderArchive.names
    command = ("audit", "verify", "--chain-only", "--archive", str(archive))
    assert "CutOff" in run(api, *command).output
    monkeypatch.setattr(FolderArchive, "names", lambda *arguments: (api.put(last), names(*arguments))[1])
    assert run(api, *command).exit_code == 0


def test_the_archive_can_be_a_bucket(pruned: FakeApi, tmp_path: Path) -> None:
    keys = tmp_path / "keys"
    keys.mkdir()
    (keys / "accessKey").write_text("AKID")
    (keys / "secretKey").write_text("s3cret")
    with served(Bucket("trail", "AKID", "s3cret")) as bucket:
        for one in parsed():
            bucket.objects["bank/" + record_path(STACK, one.spec.sequence)] = record_line(one)
        where = ("--archive", "s3://trail/bank", "--archive-endpoint", bucket.url, "--archive-keys", str(keys))
        result = run(pruned, "audit", "verify", *where, "-o", "json")
        assert result.exit_code == 0, result.output
        assert data(result)["stacks"][0]["from"] == 1
        (keys / "secretKey").write_text("another")
        result = run(pruned, "audit", "verify", *where)
        assert result.exit_code != 0
        assert "SignatureDoesNotMatch" in result.output


def test_a_bucket_is_read_with_the_callers_own_aws_login(
    pruned: FakeApi, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    (tmp_path / "credentials").write_text("[audit]\naws_access_key_id = AKID\naws_secret_access_key = s3cret\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with served(Bucket("trail", "AKID", "s3cret")) as bucket:
        for one in parsed():
            bucket.objects[record_path(STACK, one.spec.sequence)] = record_line(one)
        verify = ("audit", "verify", "--archive", "s3://trail", "--archive-endpoint", bucket.url)
        assert "no login for AWS was found" in run(pruned, *verify).output
        monkeypatch.setenv("AWS_PROFILE", "typo")
        assert "(typo) could not be found" in run(pruned, *verify).output
        monkeypatch.setenv("AWS_PROFILE", "audit")
        assert data(run(pruned, *verify, "-o", "json"))["stacks"][0]["from"] == 1
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKID")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "another")
        assert "check your login for AWS" in run(pruned, *verify).output


def test_records_deleted_without_archiving_are_a_gap(api: FakeApi) -> None:
    for sequence in (1, 2):
        del api.objects["AuditRecord", ROOT, record(sequence)]
    result = run(api, "audit", "verify", "--chain-only", "-o", "json")
    assert result.exit_code == 1
    assert [f["flaw"] for f in data(result)["findings"]] == ["Gap"]


def test_an_edited_archived_record_is_a_finding(pruned: FakeApi, archive: Path) -> None:
    path = archive / record_path(STACK, 2)
    path.chmod(0o644)
    path.write_bytes(path.read_bytes().replace(b"alice", b"mallory"))
    result = run(pruned, "audit", "verify", "--archive", str(archive), "-o", "json")
    assert result.exit_code == 1
    assert ("Edited", record(2)) in {(f["flaw"], f["record"]) for f in data(result)["findings"]}


def test_records_missing_at_the_beginning_of_the_archive_are_a_gap(pruned: FakeApi, archive: Path) -> None:
    for sequence in (1, 2):
        (archive / record_path(STACK, sequence)).unlink()
    result = run(pruned, "audit", "verify", "--chain-only", "--archive", str(archive))
    assert result.exit_code == 1
    assert "missing before it: payments-0000000001 to payments-0000000002" in result.stdout


def test_differences_between_archive_and_cluster_are_findings(api: FakeApi, archive: Path) -> None:
    api.objects["AuditRecord", ROOT, record(2)]["spec"]["by"] = "mallory"
    result = run(api, "audit", "verify", "--archive", str(archive))
    assert result.exit_code == 1
    assert "the record in the archive differs and has hash" in result.stdout


def test_records_newer_than_the_cluster_are_a_finding(api: FakeApi, archive: Path) -> None:
    del api.objects["AuditRecord", ROOT, record(4)]
    result = run(api, "audit", "verify", "--chain-only", "--archive", str(archive))
    assert result.exit_code == 1
    assert "CutOff: payments-0000000004" in result.stdout


def test_a_population_with_archived_records_needs_the_archive(pruned: FakeApi, archive: Path) -> None:
    result = run(pruned, "audit", "population", *SPAN)
    assert result.exit_code == 1
    assert "NOT shown to be complete" in result.stdout
    result = run(pruned, "audit", "population", *SPAN, "--archive", str(archive))
    assert result.exit_code == 0, result.output
    assert "2.4.0" in result.stdout


def test_show_and_rules_need_the_archive_for_archived_records(pruned: FakeApi, archive: Path) -> None:
    shown = run(pruned, "audit", "show", "chg-1042", "-n", STACK, "--archive", str(archive))
    assert "alice" in shown.stdout
    asked = ("audit", "rules", "-n", STACK, "--env", "production", "--on", "2026-12-01")
    assert "the rules at that time cannot be determined" in run(pruned, *asked).output
    assert run(pruned, *asked, "--archive", str(archive)).exit_code == 0


def test_a_pack_contains_archived_records(pruned: FakeApi, archive: Path, tmp_path: Path) -> None:
    short = run(pruned, "audit", "export", "--to", str(tmp_path / "short"), "-n", STACK)
    assert "is in the archive: give it, --archive" in short.output
    made = run(pruned, "audit", "export", "--to", str(tmp_path / "whole"), "-n", STACK, "--archive", str(archive))
    assert made.exit_code == 0, made.output
    result = run(pruned, "audit", "verify-pack", str(tmp_path / "whole"), "-o", "json")
    (chain,) = data(result)["chains"]
    assert (result.exit_code, chain["from"], chain["records"]) == (0, 1, 5)


def test_a_missing_archive_is_an_error(api: FakeApi, tmp_path: Path) -> None:
    result = run(api, "audit", "verify", "--archive", str(tmp_path / "nowhere"))
    assert result.exit_code != 0
    assert "not mounted" in result.output


# Checkpoints.


@pytest.fixture
def keys(tmp_path: Path) -> tuple[Ed25519PrivateKey, Path]:
    made, path = Ed25519PrivateKey.generate(), tmp_path / "public.pem"
    path.write_bytes(made.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return made, path


def checkpoint(folder: Path, key: Ed25519PrivateKey, **heads: Head) -> str:
    content = checkpoint_content(heads, ROOT, LATER)
    path = folder / f"checkpoint-{len(list(folder.glob('checkpoint-*')))}.json"
    path.write_bytes(checkpoint_text(content, key.sign(signed_bytes(content))))
    return str(path)


def test_a_chain_that_contains_its_checkpoint_is_intact(
    api: FakeApi, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    file = checkpoint(tmp_path, keys[0], payments=head_of(parsed()[2].spec))
    result = run(api, "audit", "verify", "--checkpoint", file, "--key", str(keys[1]))
    assert result.exit_code == 0, result.output


def test_a_checkpoint_reveals_a_truncated_chain(
    api: FakeApi, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    file = checkpoint(tmp_path, keys[0], payments=head_of(parsed()[3].spec))
    del api.objects["AuditRecord", ROOT, record(4)]
    result = run(api, "audit", "verify", "--chain-only", "--checkpoint", file, "--key", str(keys[1]))
    assert result.exit_code == 1
    assert "CutOff: payments-0000000004" in result.stdout


def test_a_checkpoint_reveals_a_rewritten_chain(
    api: FakeApi, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    """The newer checkpoint is of the new end, because the operator signs what exists."""
    older = checkpoint(tmp_path, keys[0], payments=Head(3, "sha256:" + "a" * 64))
    younger = checkpoint(tmp_path, keys[0], payments=head_of(parsed()[3].spec))
    args = ("--checkpoint", older, "--checkpoint", younger, "--key", str(keys[1]))
    result = run(api, "audit", "verify", "--chain-only", *args)
    assert result.exit_code == 1
    assert "CutOff: payments-0000000003" in result.stdout


def test_a_checkpoint_reveals_a_deleted_chain(
    api: FakeApi, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    file = checkpoint(tmp_path, keys[0], ledger=Head(7, "sha256:" + "a" * 64))
    result = run(api, "audit", "verify", "--chain-only", "--checkpoint", file, "--key", str(keys[1]))
    assert result.exit_code == 1
    assert "CutOff: ledger-0000000007" in result.stdout


def test_a_checkpoint_with_another_signature_is_refused(
    api: FakeApi, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    file = checkpoint(tmp_path, Ed25519PrivateKey.generate(), payments=head_of(parsed()[3].spec))
    result = run(api, "audit", "verify", "--checkpoint", file, "--key", str(keys[1]))
    assert result.exit_code != 0
    assert "the signature does not match" in result.output


# Orders.


def annotations(api: FakeApi) -> dict[str, str]:
    found: dict[str, str] = api.read_namespace(ROOT)["metadata"].get("annotations") or {}
    return found


@pytest.fixture
def rooted(api: FakeApi) -> FakeApi:
    api.put({"kind": "Namespace", "metadata": {"name": ROOT, "namespace": ""}})
    return api


@pytest.mark.parametrize(("args", "key"), [((STACK,), STACK), (("--all",), "all.stacks")])
def test_a_legal_hold_has_an_author_and_a_reason_and_can_be_ended(
    rooted: FakeApi, args: tuple[str, ...], key: str
) -> None:
    result = run(rooted, "audit", "hold", *args, "--reason", "case 7")
    assert result.exit_code == 0, result.output
    who = rooted.whoami().user
    assert annotations(rooted) == {f"legal-hold.lockflight.dev/{key}": f"{who}: case 7"}
    assert "legal hold ended" in run(rooted, "audit", "unhold", *args).stdout
    assert annotations(rooted) == {}
    assert "there was no legal hold" in run(rooted, "audit", "unhold", *args).stdout


def test_a_legal_hold_needs_a_stack_or_all(rooted: FakeApi) -> None:
    assert "give either STACK or --all" in run(rooted, "audit", "hold", "--reason", "x").output
    assert "give either STACK or --all" in run(rooted, "audit", "hold", STACK, "--all", "--reason", "x").output


def test_restore_continues_after_the_verified_archive(
    rooted: FakeApi, archive: Path, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path]
) -> None:
    head = head_of(parsed()[-1].spec)
    file = checkpoint(tmp_path, keys[0], payments=head)
    args = ("audit", "restore", STACK, "--archive", str(archive), "--checkpoint", file, "--key", str(keys[1]))
    assert run(rooted, *args, "--dry-run").exit_code == 0
    assert annotations(rooted) == {}
    result = run(rooted, *args)
    assert result.exit_code == 0, result.output
    assert "payments-0000000005" in result.stdout
    who = rooted.whoami().user
    assert annotations(rooted) == {"restore.lockflight.dev/payments": f"{who}: 4 {head.hash}"}


@pytest.mark.parametrize("how", ["edited", "cut in the middle", "cut off behind a checkpoint", "empty"])
def test_restore_refuses_a_broken_archive(
    rooted: FakeApi, archive: Path, tmp_path: Path, keys: tuple[Ed25519PrivateKey, Path], how: str
) -> None:
    file = checkpoint(tmp_path, keys[0], payments=head_of(parsed()[-1].spec))
    if how == "edited":
        path = archive / record_path(STACK, 2)
        path.chmod(0o644)
        path.write_bytes(path.read_bytes().replace(b"alice", b"mallory"))
    for sequence in {"cut in the middle": (2,), "cut off behind a checkpoint": (4,), "empty": (1, 2, 3, 4)}.get(
        how, ()
    ):
        (archive / record_path(STACK, sequence)).unlink()
    args = ("--archive", str(archive), "--checkpoint", file, "--key", str(keys[1]))
    result = run(rooted, "audit", "restore", STACK, *args)
    assert result.exit_code != 0
    assert "does not contain a complete chain" in result.output
    assert annotations(rooted) == {}
