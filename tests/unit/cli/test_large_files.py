"""No option reads a large or endless file whole, and no wrong file ends in a traceback."""

import ast
import json
import re
import tracemalloc
from pathlib import Path

import click
import pytest

from lockflight import cli as package
from lockflight.adapters.kubeconfig_files import KubeconfigFileError, _read
from lockflight.cli.audit.pack import sign
from lockflight.cli.main import cli
from lockflight.cli.reference import _commands
from lockflight.memory import MIB, files
from lockflight.operations.common.errors import CliError
from lockflight.policy.audit.checkpoints import FORMAT
from tests.unit.cli import fakes
from tests.unit.cli.fakes import FakeApi
from tests.unit.cli.test_attest_release import NAME, release

CREATE = "release create --application a --version 1.0.0"
CHART = f"--chart oci://registry.example/a --digest {fakes.DIGEST}"
CASES = {
    "attest --junit": f"attest {NAME} --junit FILE",
    "attest --sarif": f"attest {NAME} --sarif FILE",
    "attest --scan": f"attest {NAME} --scan FILE",
    "attest --attestation": f"attest {NAME} --attestation FILE",
    "release create --evidence": f"{CREATE} {CHART} --evidence FILE",
    "release create --values": f"{CREATE} {CHART} --values FILE",
    "release create --env-values": f"{CREATE} {CHART} --env-values prod=FILE",
    "release create --manifests": f"{CREATE} --manifests FILE --push oci://registry.example/a",
    "ci login --ca": "ci login --server https://hub.example --kubeconfig out --ca FILE",
    "ci login --token-file": "ci login --server https://hub.example --kubeconfig out --token-file FILE",
    "ci token --token-file": "ci token --token-file FILE",
    "guard policies --values": "guard policies out --values FILE",
    "guard try --audit-log": "guard try a --audit-log FILE",
    "upgrade check --values": "upgrade check --values FILE",
    "process check paths": "process check FILE --offline",
    "diff --file": "diff -f FILE",
    "diff --example-values": "diff -f . --example-values FILE",
    "doctor --values": "doctor --values FILE",
    "tickets check --file": "tickets check --file FILE",
    "audit verify --checkpoint": "audit verify --checkpoint FILE",
    "audit verify --archive-keys": "audit verify --archive s3://a --archive-keys .",
    "audit verify-pack pack": "audit verify-pack FILE",
    "audit verify-pack --trust": "audit verify-pack . --trust FILE",
    "audit verify --key": "audit verify --checkpoint checkpoint --key FILE",
    "audit overview --font": "audit overview --file a.pdf --font FILE",
    "stack rights chart": "stack rights FILE",
    "stack rights --values": "stack rights . --values FILE",
    "stack rights --stack-values": "stack rights . --stack-values FILE",
}
SAME = re.compile(
    r".* --(font|archive-keys|key|checkpoint|stack-values|manifests)"
    r"|emergency deploy --(values|env-values|evidence)|stack rights --env-values"
    r"|(process rehearse|report process) paths"
)
"""Read by the same function as in one of the cases."""
NOT_A_FILE_TO_READ = re.compile(
    r"(cab|report|audit) \S+ --(file|to)|.* --(set|sign|git|ics|save-values|output-dir|clone|login|archive|kubeconfig)"
    r"|guard policies folder|dev push chart|process init folder|source check --version-file|.* --set-json"
)
"""What is written, folders, paths of values, and what has a test of its own."""
OWN_READS = {
    ("reference.py", "page.read_text"),
    ("stack_values.py", "(asset('charts/lockflight-stack') / 'values.yaml').read_text"),
    ("process_sources.py", "(asset('charts/lockflight') / 'values.yaml').read_text"),
    ("ui.py", "webbrowser.open"),
    ("programs.py", "gzip.open"),
    ("archives.py", "archive.open"),
    ("archives.py", "tarfile.open"),
    ("chart.py", "tarfile.open"),
    ("archive.py", "tarfile.open"),
    ("pack.py", "tarfile.open"),
    ("pack.py", "content.read"),
    ("files.py", "file.open"),
}
"""Files that no option names, one that is only opened for its time, and archives with limits of their own."""
CHECKPOINT = {"checkpoint": {"format": FORMAT, "at": "", "chains": []}, "signature": ""}


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("checkpoint").write_text(json.dumps(CHECKPOINT))


class WithDiscovery(FakeApi):
    def read(self, path, accept=None):
        return {"gitVersion": "v1.36.0", "major": "1", "minor": "36", "items": []}


def run(case):
    return fakes.run(WithDiscovery(release()), *CASES[case].replace("FILE", "./accessKey").split())


@pytest.mark.parametrize("case", CASES)
def test_a_large_file_is_refused_with_its_name_and_the_limit(case):
    with Path("accessKey").open("wb") as file:
        file.truncate(1 << 31)
    result = run(case)
    assert result.exit_code != 0
    assert re.search(r"accessKey.*(larger than|more than|at most) \d+", result.stderr), result.stderr


@pytest.mark.parametrize("case", [case for case in CASES if "--font" not in case])
def test_an_endless_file_is_refused(case):
    Path("accessKey").symlink_to("/dev/zero")
    result = run(case)
    assert result.exit_code != 0
    assert "accessKey" in result.stderr


@pytest.mark.parametrize(
    "case", [case for case in CASES if not re.search("doctor|--font|--archive|rights (c|--v)", case)]
)
def test_a_wrong_file_ends_in_no_traceback(case):
    for content in (b"", b"\xff\xfe\x00", b"[1]", b'{"a":' * 2000, b"serviceAccount: 1\nidentities: 1\nspec: 1"):
        Path("accessKey").write_bytes(content)
        run(case)


def test_an_endless_file_takes_no_more_memory_than_its_limit():
    tracemalloc.start()
    try:
        with pytest.raises(files.TooLargeError, match="larger than 1 MiB"):
            files.read(Path("/dev/zero"), MIB)
        assert tracemalloc.get_traced_memory()[1] < 2 * MIB
    finally:
        tracemalloc.stop()


def test_an_endless_kubeconfig_is_refused():
    with pytest.raises(KubeconfigFileError, match="larger than 16 MiB"):
        _read(Path("/dev/zero"))


def test_an_endless_signing_key_is_refused():
    with pytest.raises(CliError, match="larger than 65536 bytes"):
        sign({}, Path("/dev/zero"))


def test_every_option_that_names_a_file_has_a_case():
    names = {
        f"{context.command_path.removeprefix('lockflight ')} {parameter.opts[-1]}"
        for context, command in _commands(click.Context(cli, info_name="lockflight"))
        for parameter in command.params
        if isinstance(parameter.type, click.Path | click.File)
        or re.search(r"FILE|FOLDER|(?<!/)PATH", parameter.metavar or "")
    }
    assert {
        name for name in names - set(CASES) if not SAME.fullmatch(name) and not NOT_A_FILE_TO_READ.fullmatch(name)
    } == set()


def test_commands_read_files_only_through_the_bounded_reader():
    def is_a_read(call):
        name = getattr(call.func, "attr", getattr(call.func, "id", ""))
        reads_all = (
            name in ("read", "readlines") and not call.args and not ast.unparse(call.func).endswith("stream.read")
        )
        writes = name == "open" and [ast.unparse(each) for each in call.args] == ["'wb'"]
        return (name in ("open", "read_text", "read_bytes") and not writes) or reads_all

    reads = {
        (path.name, ast.unparse(node.func))
        for path in Path(package.__file__).parent.rglob("*.py")
        if path.name != "json_stream.py" and re.search(r"open\(|\.read(_text|_bytes|lines)?\(", path.read_text())
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and is_a_read(node)
    }
    assert reads - OWN_READS == set()
