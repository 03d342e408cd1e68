"""`audit export` and `audit verify-pack`: evidence that leaves the cluster, and verifies without it."""

import io
import tarfile
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from lockflight.api.auditrecord import AuditAction
from lockflight.cli.audit.pack import read
from lockflight.operations.audit import packs
from tests.unit.cli.fakes import FakeApi, change, data, promotion, run
from tests.unit.cli.test_audit import ROOT, bulk, manifests, sealed


def api() -> FakeApi:
    return FakeApi(change(), promotion("2.4.0", "production"), *manifests())


@pytest.fixture
def keys(tmp_path: Path) -> tuple[str, str]:
    """A private key and its public key, in files."""
    private = Ed25519PrivateKey.generate()
    secret, public = tmp_path / "key.pem", tmp_path / "public.pem"
    secret.write_bytes(private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    public.write_bytes(private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return str(secret), str(public)


@pytest.mark.parametrize("name", ["pack.tar.gz", "pack"])
def test_a_pack_verifies_without_a_cluster(tmp_path: Path, name: str) -> None:
    pack = str(tmp_path / name)
    assert run(api(), "audit", "export", "--to", pack).exit_code == 0

    result = run(FakeApi(), "audit", "verify-pack", pack, "-o", "json")
    assert result.exit_code == 0
    (chain,) = data(result)["chains"]
    assert (chain["stack"], chain["records"]) == ("payments", len(manifests()))


def test_the_pack_of_one_stack_includes_the_rules_for_all_stacks(tmp_path: Path) -> None:
    server = api()
    server.put(sealed(ROOT, bulk(AuditAction.RULES_CHANGED, "ReleaseCalendar", "four-weekly"), 0))
    server.put(sealed("ledger", bulk(AuditAction.APPLIED, "Promotion", "other"), 0))
    pack = str(tmp_path / "pack")
    assert run(server, "audit", "export", "-n", "payments", "--to", pack).exit_code == 0
    chains = data(run(FakeApi(), "audit", "verify-pack", pack, "-o", "json"))["chains"]
    assert {chain["stack"] for chain in chains} == {"payments", ROOT}


def test_the_report_lists_deployments_and_approvers(tmp_path: Path) -> None:
    run(api(), "audit", "export", "--to", str(tmp_path / "pack"))
    report = (tmp_path / "pack" / "report.md").read_text()
    assert "| production | payments | version 2.4.0 | chg-1042 | Lockflight | alice (cab) | Succeeded |" in report


def test_names_are_escaped_in_the_report() -> None:
    assert packs._cell(["<img src=x>", "[a](https://evil)", "b|c\r\n\u202ed"]) == (
        r"\<img src=x>, \[a\](https://evil), b\|c d"
    )


def test_a_signed_pack_is_verified_with_the_public_key(tmp_path: Path, keys: tuple[str, str]) -> None:
    secret, public = keys
    pack = str(tmp_path / "pack.tgz")
    run(api(), "audit", "export", "--to", pack, "--sign", secret)
    assert run(FakeApi(), "audit", "verify-pack", pack, "--key", public).exit_code == 0
    assert b"--key PUBLIC.pem" in read(Path(pack))["report.md"]


def test_a_pack_with_another_signature_is_refused(tmp_path: Path, keys: tuple[str, str]) -> None:
    pack = str(tmp_path / "pack.tgz")
    run(api(), "audit", "export", "--to", pack)
    result = run(FakeApi(), "audit", "verify-pack", pack, "--key", keys[1])
    assert result.exit_code == 1
    assert "the signature of the pack does not match" in result.stderr


def test_a_modified_pack_is_refused_with_the_place_of_the_change(tmp_path: Path) -> None:
    pack = tmp_path / "pack"
    run(api(), "audit", "export", "--to", str(pack))
    report = pack / "report.md"
    report.write_text(report.read_text().replace("alice", "bob"))
    result = run(FakeApi(), "audit", "verify-pack", str(pack))
    assert result.exit_code == 1
    assert "Edited: report.md" in result.stdout


@pytest.mark.parametrize(
    ("kind", "name", "said"),
    [
        (tarfile.REGTYPE, "report.md", "report.md twice"),
        (tarfile.LNKTYPE, "other.md", "other.md as a link"),
        (tarfile.SYMTYPE, "other.md", "other.md as a link"),
    ],
)
def test_a_pack_with_ambiguous_entries_is_refused(tmp_path: Path, kind: bytes, name: str, said: str) -> None:
    pack, forged = tmp_path / "pack.tgz", tmp_path / "forged.tgz"
    run(api(), "audit", "export", "--to", str(pack))
    with tarfile.open(pack) as old, tarfile.open(forged, "w:gz") as new:
        more = tarfile.TarInfo(name)
        more.type, more.linkname = kind, "report.md" if kind != tarfile.REGTYPE else ""
        new.addfile(more, io.BytesIO())
        for entry in old:
            new.addfile(entry, old.extractfile(entry))
    result = run(FakeApi(), "audit", "verify-pack", str(forged))
    assert result.exit_code == 1
    assert said in result.stderr


def test_a_damaged_pack_is_reported(tmp_path: Path) -> None:
    pack = tmp_path / "pack.tgz"
    run(api(), "audit", "export", "--to", str(pack))
    content = bytearray(pack.read_bytes())
    content[len(content) // 2 : len(content) // 2 + 40] = b"\xff" * 40
    pack.write_bytes(content)
    result = run(FakeApi(), "audit", "verify-pack", str(pack))
    assert result.exit_code == 1
    assert "cannot be read" in result.stderr


def test_an_existing_file_is_not_overwritten(tmp_path: Path) -> None:
    (tmp_path / "pack").mkdir()
    result = run(api(), "audit", "export", "--to", str(tmp_path / "pack"))
    assert result.exit_code == 1
    assert "already exists: choose another name" in result.stderr


def test_a_key_of_another_type_is_refused(tmp_path: Path) -> None:
    wrong = tmp_path / "key.pem"
    wrong.write_text("nothing")
    result = run(api(), "audit", "export", "--to", str(tmp_path / "pack"), "--sign", str(wrong))
    assert "openssl genpkey -algorithm ed25519" in result.stderr


def test_a_file_that_is_not_a_pack_is_refused(tmp_path: Path) -> None:
    (tmp_path / "pack").mkdir()
    result = run(FakeApi(), "audit", "verify-pack", str(tmp_path / "pack"))
    assert "manifest.json is missing" in result.stderr
