"""Reads signed test results from a file, as signing tools write them. The operator verifies the signatures."""

import base64
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from lockflight.api.evidence import MOST_SIGNED
from lockflight.api.text import text_of
from lockflight.memory import files
from lockflight.operations.common.errors import CliError
lazy from lockflight.policy.releases.evidence import read_test_result

MAX_FILE_BYTES: Final = 64 * 1024 * 1024
"""A download has all attestations of a chart, and a bill of materials among them can be large."""

_TEST_RESULT: Final = "https://in-toto.io/attestation/test-result/v0.1"
_NOT_SPACE: Final = re.compile(r"\S")


@dataclass(frozen=True, slots=True)
class Attestation:
    """A signed attestation, with the type and result that it claims. The signature is not verified here."""

    text: str
    """Empty for a failure that is too large to store: a failure counts without a signature."""
    kind: str | None
    result: str
    also_passed: Attestation | None = None
    """For a failure: an attestation in the same file that says that the same check passed."""


class _UnfitError(ValueError):
    """The file has attestations, but they cannot be used."""


@dataclass(frozen=True, slots=True)
class _TestResult:
    text: str
    result: str
    kinds: tuple[str, ...]


def read_attestation(path: Path, kind: str | None) -> Attestation:
    """Read one attestation, or one per line. ``kind`` selects the type if there are several. Raises CliError.

    A registry lists attestations in no particular order, so a failure counts wherever it is.
    """
    try:
        return _worst(list(_test_results(path)), kind)
    except (OSError, _UnfitError) as error:
        msg = f"{path}: {error}"
        raise CliError(msg) from error
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        msg = f"{path}: it is not a DSSE envelope or Sigstore bundle, or one of them per line"
        raise CliError(msg) from error


def _worst(results: list[_TestResult], kind: str | None) -> Attestation:
    kinds = list(dict.fromkeys(name for each in results for name in each.kinds))
    if kind is not None and kind not in kinds:
        msg = f"its statement is about {', '.join(kinds) or 'nothing'} (predicate.configuration), not {kind}"
        raise _UnfitError(msg)
    if kind is None and len(kinds) != 1:
        msg = f"its statement is about {', '.join(kinds)}: say which with --type"
        raise _UnfitError(msg)
    kind = kind or kinds[0]
    of_kind = [each for each in results if kind in each.kinds]
    storable = {each.result: each.text for each in of_kind if len(each.text) <= MOST_SIGNED}
    passed = Attestation(storable["PASSED"], kind, "Passed") if "PASSED" in storable else None
    if any(each.result == "FAILED" for each in of_kind):
        return Attestation(storable.get("FAILED", ""), kind, "Failed", also_passed=passed)
    if passed is not None:
        return passed
    if sizes := [len(each.text) for each in of_kind if each.result == "PASSED"]:
        msg = f"it has {min(sizes)} characters, the limit is {MOST_SIGNED}: leave out the names of individual tests"
    else:
        msg = "its result is WARNED, which is neither passed nor failed"
    raise _UnfitError(msg)


def _test_results(path: Path) -> Iterator[_TestResult]:
    """The test results in the file. Other attestations, such as provenance, are skipped."""
    predicate_types = []
    for number, document in enumerate(_documents(path), 1):
        envelope = document.get("dsseEnvelope") or document
        payload = base64.b64decode(envelope["payload"].replace("-", "+").replace("_", "/"))
        predicate_types.append(str(json.loads(payload)["predicateType"]))
        if predicate_types[-1] != _TEST_RESULT:
            continue
        try:
            result, kinds = read_test_result(payload)
        except ValueError as error:
            # It may be a failure, so it is not skipped.
            msg = f"attestation {number} does not contain an in-toto test-result statement: {error}"
            raise _UnfitError(msg) from error
        yield _TestResult(json.dumps(document, separators=(",", ":")), result, kinds)
    if _TEST_RESULT not in predicate_types:
        found = ", ".join(dict.fromkeys(predicate_types))[:200]
        msg = f"it does not contain an in-toto test-result statement, only {found}: sign with --type {_TEST_RESULT}"
        raise _UnfitError(msg)


def _documents(path: Path) -> Iterator[Any]:
    """The JSON documents in the file, at least one. Raises ValueError."""
    try:
        data = files.read(path, MAX_FILE_BYTES)
    except files.TooLargeError as error:
        msg = f"{error}: download only test results, with --predicate-type"
        raise _UnfitError(msg) from error
    text = text_of(data).lstrip()
    decoder, position = json.JSONDecoder(), 0
    while True:
        document, end = decoder.raw_decode(text, position)
        yield document
        following = _NOT_SPACE.search(text, end)
        if following is None:
            return
        position = following.start()
