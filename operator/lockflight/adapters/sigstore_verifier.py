"""Verifies keyless Sigstore bundles offline, with the program ``sigstore-verifier``. See tools/sigstore-verifier."""

import base64
import json
import shlex
import shutil
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from lockflight.assets import asset
from lockflight.policy.supply_chain.trusted_signers import Anchors
from lockflight.ports.signatures import VerifierError

PROGRAM: Final = "sigstore-verifier"
MAX_AT_ONCE: Final = 2
"""For callers: each verification is a process, which counts toward the operator's memory."""
_SECONDS: Final = 30
_MAX_CAUSE_LENGTH: Final = 400


class InvalidDocumentError(ValueError):
    """No trusted key or root vouches for a document. The message completes "the document …"."""


@dataclass(frozen=True, slots=True)
class Signed:
    """Who signed a bundle, and the content of its envelope, if it has one."""

    signers: tuple[Mapping[str, str], ...]
    """Fields of VerifiedSignature."""
    payload_type: str = ""
    payload: bytes = b""


def verify_keyless(bundle: Mapping[str, Any], anchors: Anchors, message_digest: bytes = b"") -> Signed:
    """Return who has signed the bundle. Raises InvalidDocumentError, or VerifierError if it cannot be judged."""
    request = {"bundle": bundle, "digest": base64.b64encode(message_digest).decode(), "roots": dict(anchors.roots)}
    answer = _ask(request) if anchors.roots else {}
    if signers := answer.get("signers"):
        return Signed(tuple(signers), answer.get("payloadType", ""), base64.b64decode(answer.get("payload", "")))
    if anchors.missing_roots:
        name = anchors.missing_roots[0]
        msg = f"the operator has no trust root {name}: set trustRoots.{name} in its chart, or correct entry.trust"
        raise VerifierError(msg)
    if unusable := answer.get("unusableRoots"):
        msg = f"a trust root is unusable ({_one_line(*unusable)}): replace it with a complete trusted_root.json"
        raise VerifierError(msg)
    if not anchors.roots:
        msg = "is signed by an identity, but entry.trust has no sigstore"
        raise InvalidDocumentError(msg)
    msg = f"cannot be verified: {_one_line(*answer.get('refusals', ()))}"
    raise InvalidDocumentError(msg)


def _ask(request: Mapping[str, Any]) -> dict[str, Any]:
    try:
        # Without the operator's environment, which contains credentials.
        done = subprocess.run(
            [_program()], input=json.dumps(request).encode(), env={}, capture_output=True, timeout=_SECONDS, check=True
        )
        return dict(json.loads(done.stdout))
    except subprocess.CalledProcessError as error:
        cause = _one_line(error.stderr.decode(errors="replace"))
        msg = f"{PROGRAM} failed with exit code {error.returncode}: {cause}"
        raise VerifierError(msg) from error
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        msg = f"{PROGRAM} gave no answer: {error}"
        raise VerifierError(msg) from error


def _program() -> str:
    """Return the verifier's path: on PATH, in a checkout, or next to Python. Raises VerifierError."""
    folder = Path(sys.executable).parent
    if path := shutil.which(PROGRAM) or shutil.which(PROGRAM, path=folder):
        return path
    with suppress(FileNotFoundError):
        return str(asset(f".tools/bin/{PROGRAM}"))
    try:
        source = asset(f"tools/{PROGRAM}")
    except FileNotFoundError:
        advice = "use an image that contains it"
    else:
        advice = f"build it with {shlex.join(['go', 'build', '-C', str(source), '-o', str(folder / PROGRAM)])}"
    msg = f"keyless signatures need the program {PROGRAM}, which is not installed: {advice}"
    raise VerifierError(msg)


def _one_line(*causes: str) -> str:
    return " ".join("; ".join(causes).split())[:_MAX_CAUSE_LENGTH]
