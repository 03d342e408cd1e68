"""Files and keys of Secrets work as people save them, or the message names the file and the cause."""

import io
import traceback

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lockflight.adapters import network
from lockflight.adapters.archive_s3 import S3Archive
from lockflight.adapters.signatures import CheckpointKey
from lockflight.api.text import NotTextError, text_of
from lockflight.cli.audit import pack
from lockflight.memory import files
from lockflight.ports.errors import RefusedError
from lockflight.readers.reports.files import read_source
from lockflight.readers.reports.text import ReportError
from tests.s3 import Bucket, served

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"]
as_people_save = pytest.mark.parametrize("encoding", ENCODINGS)


@as_people_save
def test_a_key_is_the_same_however_it_is_saved(tmp_path, encoding):
    (tmp_path / "key").write_bytes("pässword\r\n".encode(encoding))
    assert files.read_key(tmp_path / "key") == "pässword"


def test_what_is_not_text_is_named_but_not_quoted():
    content = "first\npässword".encode("cp1252")
    with pytest.raises(NotTextError) as raised:
        text_of(content, "secretKey")
    assert str(raised.value) == "secretKey is not text in UTF-8 or UTF-16: save it as UTF-8"
    assert raised.value.line == 2
    assert "0xe4" not in "".join(traceback.format_exception(raised.value))


@as_people_save
async def test_the_archive_accepts_its_keys(tmp_path, encoding):
    (tmp_path / "accessKey").write_bytes("access\r\n".encode(encoding))
    (tmp_path / "secretKey").write_bytes("secret\r\n".encode(encoding))
    with served(Bucket("audit", "access", "secret")) as bucket:
        bucket.objects["a/one"] = b"1"
        archive = S3Archive(bucket.url, "us-east-1", "audit", "", tmp_path)
        assert list(await archive.names("a/")) == ["a/one"]
        (tmp_path / "secretKey").write_bytes("sécret".encode("cp1252"))
        with pytest.raises(RefusedError, match="secretKey is not text in UTF-8 or UTF-16"):
            await archive.names("a/")


@as_people_save
def test_a_private_key_signs_the_same(tmp_path, encoding):
    key = Ed25519PrivateKey.generate()
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    (file := tmp_path / "key.pem").write_bytes(pem.replace("\n", "\r\n").encode(encoding))
    assert CheckpointKey(file).sign(b"a") == pack.sign({pack.MANIFEST: b"a"}, file) == key.sign(b"a")


@as_people_save
def test_the_login_of_the_proxy_is_the_same(tmp_path, monkeypatch, encoding):
    (tmp_path / "username").write_bytes("jo\r\n".encode(encoding))
    (tmp_path / "password").write_bytes("pä ss\r\n".encode(encoding))
    monkeypatch.setenv(network.PROXY_CREDENTIALS, str(tmp_path))
    for name, value in {"HTTPS_PROXY": "http://proxy.example:3128", "NO_PROXY": ""}.items():
        monkeypatch.setenv(name, value)
        monkeypatch.setenv(name.lower(), value)
    assert network.proxy_for("https://registry.example") == "http://jo:p%C3%A4%20ss@proxy.example:3128"


@as_people_save
def test_a_log_has_the_same_lines(monkeypatch, encoding):
    monkeypatch.setattr(files, "CHUNK_BYTES", 5)
    log = io.BytesIO("für\r\nzwei Zeilen".encode(encoding))
    assert [line.strip() for line in files.lines(log, 20)] == ["für", "zwei Zeilen"]


@pytest.mark.parametrize("encoding", ["ISO-2022-JP", "IBM500"])
def test_a_report_whose_markup_is_not_ascii_is_refused_with_the_cause(tmp_path, encoding):
    report = f'<?xml version="1.0" encoding="{encoding}"?><testsuite><testcase name="次"/></testsuite>'
    (tmp_path / "junit.xml").write_bytes(report.encode(encoding, "replace"))
    for path in (tmp_path, tmp_path / "junit.xml"):
        with pytest.raises(ReportError, match=r"junit\.xml: .*save it as UTF-8"):
            read_source(path)
