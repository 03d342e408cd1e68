"""With the manual's policies in a real store, each role can do what the manual says, and no more.

The bucket has object lock, is encrypted with a key of its own, and has the manual's lifecycle rule.
"""

import asyncio
import json
import shlex
from copy import copy
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from minio.error import S3Error
from minio.sseconfig import Rule, SSEConfig

from lockflight.adapters.archive_s3 import S3Archive
from tests.documents import commands_in
from tests.examples import Program, samples
from tests.external.drill.conftest import KMS_KEY, REGION, Store
from tests.s3 import log_in
from tests.unit.cli.fakes import run
from tests.unit.cli.test_archive_access import announce
from tests.workflow.histories.test_pruned_reports import REPORTS, State, states

__all__ = ["states"]

BUCKET = "lockflight-archive"
TIMED_OUT = 4
ROLES = ("operator", "auditor", "on-call")
"""In the order of their policies."""
BACKUP, OF_OTHERS = "backups/20270105-090000.json.gz", "releases/payments-eu/a.json"
LATER = datetime.now(UTC) + timedelta(days=1)


@pytest.fixture
def operator(store: Store, tmp_path: Path) -> S3Archive:
    store.client().make_bucket(BUCKET, object_lock=True)
    store.client().set_bucket_encryption(BUCKET, SSEConfig(Rule.new_sse_kms_rule(KMS_KEY)))
    for rules in samples(Program.BUCKET_LIFECYCLE):
        store.set_lifecycle(BUCKET, rules.content)
    for role, policy in zip(ROLES, samples(Program.BUCKET_POLICY), strict=True):
        store.add_user(role, json.dumps(policy.content))
    (tmp_path / "accessKey").write_text("operator")
    (tmp_path / "secretKey").write_text(store.secrets["operator"])
    return S3Archive(store.url, REGION, BUCKET, "", tmp_path, "Compliance")


@pytest.fixture
def state(operator: S3Archive, states: dict[str, State]) -> State:
    """A hub whose past the operator has moved to the bucket."""
    folder = states["archived"].folder
    files = {str(each.relative_to(folder)): each.read_bytes() for each in folder.rglob("*") if each.is_file()}
    for name, content in (files | {BACKUP: b"backup", OF_OTHERS: b"{}"}).items():
        asyncio.run(operator.put(name, content, LATER))
    return states["archived"]


@pytest.fixture
def command(store: Store, state: State, monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    """Runs a line with the login of a role, and returns its output. Each one gets a fresh copy of the hub."""

    def run_as(role: str, line: str, *, may_read_records: bool = True, exit_code: int = 0) -> str:
        log_in(monkeypatch, store.url, role, store.secrets[role])
        server = state.server()
        server.may_read_records = may_read_records
        announce(server, store.url, f"s3://{BUCKET}/")
        result = run(server, *shlex.split(line.removeprefix("lockflight ")), clock=copy(state.clock))
        assert result.exit_code == exit_code, f"{line}\n{result.output}"
        assert "leaves out the archive" not in result.output
        return result.output

    monkeypatch.chdir(tmp_path)
    return run_as


def test_each_policy_belongs_to_a_role_that_is_tried() -> None:
    assert len(samples(Program.BUCKET_POLICY)) == len(ROLES)


async def test_the_operator_writes_locked_files_of_any_size_and_age(operator: S3Archive, store: Store) -> None:
    await operator.put(BACKUP, bytes(11 * 2**20), LATER)
    await operator.put("records/old", b"old", datetime(2020, 1, 1, tzinfo=UTC))
    assert await operator.names("") == [BACKUP, "records/old"]
    for name in (BACKUP, "records/old"):
        headers = store.client().stat_object(BUCKET, name).metadata
        assert (headers["x-amz-object-lock-mode"], headers["x-amz-server-side-encryption"]) == ("COMPLIANCE", "aws:kms")


@pytest.mark.usefixtures("operator")
def test_the_operator_can_cancel_an_upload(store: Store) -> None:
    client = store.aws_client("operator")
    upload = client.create_multipart_upload(Bucket=BUCKET, Key=BACKUP)["UploadId"]
    client.abort_multipart_upload(Bucket=BUCKET, Key=BACKUP, UploadId=upload)
    assert not store.aws_client().list_multipart_uploads(Bucket=BUCKET).get("Uploads")


@pytest.mark.usefixtures("state")
def test_only_backups_expire(store: Store) -> None:
    names = (each.object_name for each in store.client().list_objects(BUCKET, recursive=True))
    expiring = [name for name in names if "x-amz-expiration" in store.client().stat_object(BUCKET, name).metadata]
    assert expiring == [BACKUP]


def test_auditors_read_the_whole_past(command, states: dict[str, State]) -> None:
    for line in commands_in("archive.md", "Read it")[:2]:
        command("auditor", line)
    command("auditor", f"audit verify --chain-only --archive s3://{BUCKET}")
    for line in REPORTS:
        assert command("auditor", f"{line} --format md") == states["whole"].document(line)


@pytest.mark.parametrize("may_read_records", [False, True])
def test_the_people_on_call_read_the_past_of_their_stack(command, may_read_records: bool) -> None:
    report, restore = commands_in("archive.md", "Read it")[2:]
    reports = [each for each in REPORTS if may_read_records or each != "report cadence"]
    for line in (report, f"{report} --archive s3://{BUCKET}", *reports):
        command("on-call", line, may_read_records=may_read_records)
    # No operator runs here, so the command gives up waiting for it.
    restored = command("on-call", f"{restore} --timeout 1s", may_read_records=may_read_records, exit_code=TIMED_OUT)
    assert "payments-1.0.0 created" in restored


def test_a_verification_does_not_pass_without_the_company_wide_records(command) -> None:
    refusal = command("on-call", f"-n payments audit verify --chain-only --archive s3://{BUCKET}", exit_code=1)
    assert "AccessDenied for records/lockflight-system/" in refusal


@pytest.mark.usefixtures("state")
def test_nobody_deletes_and_readers_get_only_their_folders(store: Store) -> None:
    for role, name in (("auditor", BACKUP), ("on-call", BACKUP), ("on-call", OF_OTHERS)):
        with pytest.raises(S3Error, match="AccessDenied"):
            store.client(role).get_object(BUCKET, name)
        with pytest.raises(S3Error, match="AccessDenied"):
            list(store.client(role).list_objects(BUCKET, f"{name.rpartition('/')[0]}/"))
    for role in ROLES:
        with pytest.raises(S3Error, match="AccessDenied"):
            store.client(role).remove_object(BUCKET, OF_OTHERS)
