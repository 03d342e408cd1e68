"""Files with several attestations, as ``cosign download attestation`` writes them."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.signing import envelope, p256, statement
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.cli.test_attest_release import DIGEST, NAME, release, words


def line(**said: Any) -> str:
    return json.dumps(envelope(p256(), statement(DIGEST, **said))) + "\n"


PASSED, FAILED = line(), line(result="FAILED")
SBOM = line(predicateType="https://spdx.dev/Document", padding="x" * 300_000)


def attested(tmp_path: Path, text: str, *options: str, encoding: str = "utf-8") -> list[dict[str, Any]]:
    (tmp_path / "signed.json").write_text(text, encoding=encoding)
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--attestation", str(tmp_path / "signed.json"), *options)
    assert result.exit_code == 0, result.output
    return words(api)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_test_result_is_found_among_other_attestations(tmp_path: Path, encoding: str) -> None:
    (word,) = attested(tmp_path, SBOM + PASSED + "\r\n" + SBOM, encoding=encoding)
    assert (word["result"], json.loads(word["attestation"])) == ("Passed", json.loads(PASSED))


@pytest.mark.parametrize(
    "text",
    [PASSED + FAILED, FAILED + PASSED, PASSED + line(result="FAILED", padding="x" * 30_000)],
    ids=["last", "first", "too large to store"],
)
def test_a_failure_counts_wherever_it_is(tmp_path: Path, text: str) -> None:
    assert [word["result"] for word in attested(tmp_path, text)] == ["Failed"]


def test_a_reason_records_the_failure_and_the_pass_that_replaces_it(tmp_path: Path) -> None:
    found = attested(tmp_path, PASSED + FAILED, "--reason", "flaky")
    assert [(word["result"], word.get("reason"), json.loads(word["attestation"])) for word in found] == [
        ("Failed", None, json.loads(FAILED)),
        ("Passed", "flaky", json.loads(PASSED)),
    ]


def test_a_reason_does_not_turn_a_failure_into_a_pass(tmp_path: Path) -> None:
    assert [word["result"] for word in attested(tmp_path, FAILED, "--reason", "flaky")] == ["Failed"]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (PASSED + FAILED[:100], "it is not a DSSE envelope or Sigstore bundle"),
        (PASSED + line(result="failed"), "attestation 2 does not contain an in-toto test-result statement"),
        (SBOM, "only https://spdx.dev/Document: sign with --type"),
    ],
    ids=["cut off", "unknown result", "no test result"],
)
def test_nothing_is_attested_if_a_line_might_be_a_failure(tmp_path: Path, text: str, says: str) -> None:
    (tmp_path / "signed.json").write_text(text)
    api = FakeApi(release())
    result = run(api, "attest", NAME, "--attestation", str(tmp_path / "signed.json"))
    assert says in result.stderr
    assert api.writes == []
