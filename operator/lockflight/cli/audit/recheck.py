"""Checks an evidence pack's chain of custody again, with the auditor's own clones and keys, for ``audit verify-pack``.

The chain of custody is the way from reviewed commits, through signed artifacts, to deployments.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from lockflight.adapters.signed_documents import verify_document
from lockflight.api.common import counted
from lockflight.api.signatures import VerifiedSignature
from lockflight.api.text import text_of
from lockflight.cli import output
from lockflight.insight.audit import packs
from lockflight.insight.audit.chain_survey import MissingRecords
from lockflight.insight.audit.queries import Scope
from lockflight.insight.supply_chain import view
from lockflight.insight.supply_chain.offline import Clone, Recheck, Verifier, recheck_commits, recheck_signatures
from lockflight.insight.supply_chain.report import WHOLE_TRAIL, Custody, custody_of
from lockflight.memory import MIB
from lockflight.memory import files as bounded
from lockflight.operations.common.errors import CliError
from lockflight.policy.audit.events import Applied
from lockflight.policy.supply_chain.trusted_signers import Anchors, fingerprint
from lockflight.ports.signatures import VerifierError


@dataclass(frozen=True, slots=True)
class PackCustody:
    """The chain of custody according to the records in a pack. None: that link was not checked again."""

    custody: Custody
    commits: Recheck | None
    signatures: Recheck | None

    @property
    def is_asked_for(self) -> bool:
        """Whether the auditor has given a clone or something to trust."""
        return self.commits is not None or self.signatures is not None

    def problems(self) -> Iterator[str]:
        """Everything that breaks the chain, if the auditor has asked for that."""
        if self.is_asked_for and self.custody.failure:
            yield self.custody.failure
        for recheck, noun in ((self.commits, "commit"), (self.signatures, "signature")):
            if recheck is not None and self.custody.is_checked and not (recheck.checked or recheck.problems):
                yield f"the records name no {noun} that could be checked"
            for deployment, text in recheck.problems if recheck else ():
                yield f"{deployment.first.record.metadata.name} ({deployment.first.title}): {text}"

    def links(self) -> Mapping[str, str]:
        """On whose word each link rests."""
        commits = _basis(self.commits, "commit", "your clone", "the connector's word; to check them, give --git")
        signed = _basis(self.signatures, "document", "your keys and roots", "the operator's word; give --trust")
        return {
            "Commits, tags, and authors": commits,
            "Reviews and branches": "the connector's word for what the Git server answered",
            "Signatures, provenance, and SBOMs": signed,
            "Sign-offs, approvals, and waivers": "the API server's word for who decided",
            "Plans and deployments": "the operator's word",
        }

    def data(self) -> dict[str, Any]:
        return {
            "summary": view.summary(self.custody),
            "exceptions": view.exception_data(self.custody),
            "problems": list(self.problems()),
            "checkedCommits": len(self.commits.checked) if self.commits else None,
            "checkedDocuments": len(self.signatures.checked) if self.signatures else None,
            "signers": sorted(self.signatures.signers) if self.signatures else [],
            "links": dict(self.links()),
        }

    def show(self) -> None:
        """Print the summary, the exceptions, and the problems."""
        output.heading(f"Chain of custody: {view.summary(self.custody)}")
        if exceptions := [view.exception_row(each) for each in self.custody.exceptions]:
            output.show_table(output.table(view.EXCEPTION_HEADERS, exceptions, whole_words=True))
        output.show_table(output.table(("Link", "Rests on"), list(self.links().items())))
        for signer in sorted(self.signatures.signers) if self.signatures else ():
            output.line(f"Signed by {signer}")
        for problem in self.problems():
            output.line(f"Broken: {problem}")


def _basis(recheck: Recheck | None, noun: str, source: str, otherwise: str) -> str:
    if recheck is None:
        return otherwise
    result = counted(len(recheck.problems), "problem") if recheck.problems else "no problem"
    return f"{source}: {counted(len(recheck.checked), noun)} checked, {result}"


def recheck_pack(
    files: Mapping[str, bytes],
    chains: Sequence[packs.Chain],
    clones: Sequence[Clone],
    verifier: Verifier | None,
    applications: Sequence[str],
) -> PackCustody | None:
    """Rebuild the chain from the pack's records; None if no auditor or rule asked for it. Raises CliError."""
    records = [record for chain in chains for record in chain.records]
    had_rules = any(each.had_rules_of_custody for each in Applied.among(records))
    if not (had_rules or clones or verifier or applications):
        return None
    try:
        shared = [record for record in records if record.spec.stack == record.metadata.namespace]
        stated = packs.scope_of(files)
        scope = WHOLE_TRAIL if stated is None else Scope.of(stated)
        custody = custody_of(scope, records, shared, applications, MissingRecords(records).stand_ins())
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        msg = f"the pack has a period or facts that this lockflight cannot read: {str(error).splitlines()[0]}"
        raise CliError(msg) from error
    if missing := set(applications) - {application for _, _, application in custody.by_place}:
        msg = f"the pack has no deployment of {', '.join(sorted(missing))}: check --application"
        raise CliError(msg)
    return PackCustody(
        custody,
        recheck_commits(custody.deployments, clones) if clones else None,
        recheck_signatures(custody.deployments, files, verifier) if verifier else None,
    )


def trusting(trusted: Sequence[Path]) -> Verifier:
    """A verifier for the keys and roots in these files. Raises CliError."""
    contents = {str(file): _trusted_text(file) for file in trusted}
    keys = tuple(text for text in contents.values() if text.startswith("-----"))
    roots = (text for text in contents.values() if text not in keys)
    anchors = Anchors(keys, {f"root-{number}": text for number, text in enumerate(roots, 1)})

    @cache
    def verify(document: bytes, digest: str) -> tuple[Sequence[VerifiedSignature], str]:
        try:
            verification = verify_document(document, digest, anchors)
        except VerifierError as error:
            return (), f"could not be checked: {error}"
        return verification.signatures, verification.problem

    return verify


def _trusted_text(file: Path) -> str:
    """A public key in PEM format, or a trusted_root.json."""
    try:
        text = text_of(bounded.read(file, MIB)).strip()
        if (text.startswith("-----BEGIN PUBLIC KEY-----") and fingerprint(text)) or "mediaType" in json.loads(text):
            return text
    except OSError as error:
        msg = f"--trust {file}: {error.strerror}"
        raise CliError(msg) from error
    except ValueError, TypeError, RecursionError:
        pass
    msg = f"--trust {file} is neither a public key in PEM format, such as cosign.pub, nor one trusted_root.json"
    raise CliError(msg)
