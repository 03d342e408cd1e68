"""Evaluates a release's evidence: which entries count, which are signed, and whether each required type has passed.

Evidence is a reported result, such as "unit-tests Passed". The release's creator can claim it in the spec, and others
add entries to the status. An entry counts if its author has the right to attest that type. A "waiver" is an entry
NotApplicable, with which an authorized person excuses the release from that type.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from email.utils import parseaddr
from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, Field, ValidationError

from lockflight.api.environment import EnvironmentSpec
from lockflight.api.environment_rules import Trust
from lockflight.api.evidence import PULL_REQUEST, Evidence, EvidenceWord
from lockflight.api.release import Release
from lockflight.policy.approvals.persons import BUILT_IN, Kind, Persons
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    ATTEST,
    EVIDENCE_TYPES,
    WAIVE,
    NamedRight,
    Question,
    Rights,
    Signature,
    Signer,
    TrustedSignature,
    UntrustedSignature,
)
from lockflight.policy.approvals.separation_of_duties import (
    authors_of,
    editors_of,
    is_among,
    is_person,
    same_person,
    why_barred,
)
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.releases.failed_evidence import standing_failures
from lockflight.policy.supply_chain.signed_statements import IN_TOTO

# Signed evidence: in-toto test-result statements.

PAYLOAD_TYPE: Final = IN_TOTO


class _Configuration(BaseModel):
    name: str = ""


class _Predicate(BaseModel):
    result: Literal["PASSED", "WARNED", "FAILED"]
    configuration: Annotated[list[_Configuration], Field(min_length=1, max_length=64)]


class _Subject(BaseModel):
    digest: dict[str, str]


class _Statement(BaseModel):
    type: Literal["https://in-toto.io/Statement/v1", "https://in-toto.io/Statement/v0.1"] = Field(alias="_type")
    """cosign writes v0.1, which has the same fields."""
    predicate_type: Literal["https://in-toto.io/attestation/test-result/v0.1"] = Field(alias="predicateType")
    subject: Annotated[list[_Subject], Field(min_length=1, max_length=256)]
    predicate: _Predicate


def read_test_result(payload: bytes) -> tuple[str, tuple[str, ...]]:
    """Result and configuration names of a test-result statement. Raises ValueError if the payload is not one."""
    statement = _parse_statement(payload)
    return statement.predicate.result, tuple(row.name for row in statement.predicate.configuration)


def signature_objection(signature: Signature | None, release: Release, kind: str, now: datetime) -> str | None:
    """Why the signature does not prove evidence of type ``kind`` for the release; None if it does."""
    if signature is None:
        return "could not be verified"
    if isinstance(signature, UntrustedSignature):
        return signature.reason
    if signature.payload_type != PAYLOAD_TYPE:
        return f"signed a payload of type {signature.payload_type[:64]}, not {PAYLOAD_TYPE}"
    try:
        statement = _parse_statement(signature.payload)
    except ValueError as error:
        return f"signed something other than a test result: {error}"
    return _statement_objection(statement, release, kind) or _signer_objection(signature, kind, now)


def _statement_objection(statement: _Statement, release: Release, kind: str) -> str | None:
    """None if it says that a test of this type has passed for every chart of the release."""
    if not any(row.name == kind for row in statement.predicate.configuration):
        return f"signed another type of result: predicate.configuration does not name {kind}"
    if statement.predicate.result != "PASSED":
        return f"signed the result {statement.predicate.result}"
    subjects = {row.digest.get("sha256", "") for row in statement.subject}
    other = [
        part.name for part in release.status.components if part.chart_digest.removeprefix("sha256:") not in subjects
    ]
    if other or not release.status.components:
        return f"signed different content: no subject matches the chart of {', '.join(other) or 'any component'}"
    return None


def _signer_objection(signature: TrustedSignature, kind: str, now: datetime) -> str | None:
    """None if one of the signers may sign this type of evidence now."""
    allowed = [row for row in signature.signers if row.types is None or kind in row.types]
    if not allowed:
        return f"is signed by {', '.join(row.name for row in signature.signers)}, who may not sign {kind}"
    if not _trusted_signers(tuple(allowed), now):
        expired = ", ".join(f"{row.name} since {format_utc(row.not_after)}" for row in allowed if row.not_after)
        return f"is signed by a signer that is no longer trusted: {expired}"
    return None


def signature_expires(signature: TrustedSignature, kind: str, now: datetime) -> datetime | None:
    """When the last trusted signer expires; None if one never does."""
    trusted = _trusted_signers(tuple(row for row in signature.signers if row.types is None or kind in row.types), now)
    ends = [row.not_after for row in trusted]
    return None if None in ends else max((end for end in ends if end is not None), default=None)


def _trusted_signers(signers: tuple[Signer, ...], now: datetime) -> tuple[Signer, ...]:
    return tuple(row for row in signers if row.not_after is None or now < row.not_after)


def _parse_statement(payload: bytes) -> _Statement:
    try:
        statement: Any = json.loads(payload)
        if not isinstance(statement, Mapping):
            msg = "it is not a JSON object"
            raise ValueError(msg)
        return _Statement.model_validate(statement)
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        msg = f"{'.'.join(map(str, first['loc']))}: {first['msg']}"
        raise ValueError(msg) from error
    except (ValueError, RecursionError) as error:
        msg = "it is not a JSON object"
        raise ValueError(msg) from error


# Evidence of one type, from the release's spec and status.

_UNSTAMPED: Final = "somebody without a stamped identity"


@dataclass(frozen=True, slots=True)
class EvidenceStatus:
    """The state of one type of evidence; ``ignored`` lists the entries that do not count, with reasons."""

    kind: str
    passed_by: tuple[str, ...] = ()
    waived_by: str = ""
    """Who waived it, in which role, and why."""
    failed_by: str = ""
    final: bool = False
    """It failed in the release's spec, which is immutable."""
    ignored: tuple[str, ...] = ()
    unsigned: bool = False
    """An authorized entry reports a pass, but lacks a valid signature."""
    until: datetime | None = None
    """When the evidence expires; None if it does not."""
    unverified: bool = False
    """The signature of a pass could not be checked."""

    @property
    def given(self) -> bool:
        """Whether it passed or was waived."""
        return not self.failed_by and bool(self.passed_by or self.waived_by)

    @property
    def providers(self) -> str:
        """Who reported or waived it, for messages."""
        if self.passed_by:
            return f"{self.kind} Passed by {', '.join(self.passed_by)}"
        return f"{self.kind} NotApplicable, waived by {self.waived_by}"


@dataclass(frozen=True, slots=True)
class _Entry:
    """One piece of evidence from spec or status, with its author."""

    entry: Evidence | EvidenceWord
    by: str
    groups: tuple[str, ...]

    @property
    def claim(self) -> bool:
        """Whether the entry comes from the release's spec, and so from the release's creator."""
        return isinstance(self.entry, Evidence)

    @property
    def attestation(self) -> str | None:
        return self.entry.attestation if isinstance(self.entry, EvidenceWord) else None

    @property
    def who(self) -> str:
        name = self.by or _UNSTAMPED
        return f"{name}, who created the release," if self.claim else name


def required_evidence(spec: EnvironmentSpec) -> tuple[str, ...]:
    """The types of evidence that an environment requires."""
    if spec.entry is None:
        return ()
    reviews = (PULL_REQUEST,) if spec.entry.reviews else ()
    return tuple(dict.fromkeys((*(spec.entry.evidence or ()), *(spec.entry.signed or ()), *reviews)))


def comes_from_git_server(spec: EnvironmentSpec, kind: str) -> bool:
    """Whether the Git server proves this type, so that no report is needed, or enough. A failure still counts."""
    entry = spec.entry
    return kind == PULL_REQUEST and entry is not None and entry.reviews is not None and kind not in (entry.signed or ())


def counted_waivers(release: Release, spec: EnvironmentSpec, kind: str, rights: Rights) -> tuple[EvidenceWord, ...]:
    """The standing waivers of a type whose authors may give them."""
    return tuple(waiver for waiver, objection in _waivers(release, spec, kind, rights) if objection is None)


def ignored_waivers(release: Release, spec: EnvironmentSpec, kind: str, rights: Rights) -> tuple[str, ...]:
    """Return who has waived that type without effect, and why."""
    return tuple(f"{waiver.by} {objection}" for waiver, objection in _waivers(release, spec, kind, rights) if objection)


def _waivers(
    release: Release, spec: EnvironmentSpec, kind: str, rights: Rights
) -> Iterator[tuple[EvidenceWord, str | None]]:
    for statement in _standing_entries(release, kind, rights.persons):
        if isinstance(statement.entry, EvidenceWord) and statement.entry.result == "NotApplicable":
            yield statement.entry, _entry_objection(release, spec, statement, rights)


def vouched_for_by(release: Release, kind: str) -> list[str]:
    """Who has a standing pass or waiver of that type, whether or not they may give one."""
    standing = _standing_entries(release, kind, BUILT_IN)
    return [each.by for each in standing if each.entry.result in ("Passed", "NotApplicable")]


def attestations_to_verify(release: Release, spec: EnvironmentSpec) -> Iterator[str]:
    """The attestations whose signatures must be verified before the evidence can be counted."""
    if spec.entry is None or spec.entry.trust is None:
        return
    for kind in required_evidence(spec):
        for statement in _latest_entries(release, kind):
            if statement.entry.result == "Passed" and statement.attestation:
                yield statement.attestation


def questions(release: Release, spec: EnvironmentSpec) -> Iterator[Question]:
    """The access reviews needed before the evidence can be counted."""
    for kind in required_evidence(spec):
        for statement in _latest_entries(release, kind):
            if statement.by and statement.entry.result in ("Passed", "NotApplicable"):
                yield from _required_right(release, statement).questions


def evidence_status(
    release: Release,
    spec: EnvironmentSpec,
    kind: str,
    rights: Rights,
    signatures: Mapping[str, Signature],
    now: datetime,
) -> EvidenceStatus:
    """Evaluate evidence of type ``kind``: each author's latest entry counts, and one failure fails it."""
    latest = _standing_entries(release, kind, rights.persons)
    if reporter := evidence_failed_by(release, kind):
        return EvidenceStatus(kind, failed_by=reporter, final=_failed_in_spec(release, kind))
    passed: list[str] = []
    waived: list[str] = []
    ignored: list[str] = []
    ends: list[datetime | None] = []
    unsigned = False
    for statement in latest:
        if statement.entry.result not in ("Passed", "NotApplicable"):
            continue
        objection = _entry_objection(release, spec, statement, rights)
        unproven = (
            None
            if objection or statement.entry.result != "Passed"
            else _missing_signature(release, spec, statement, signatures, now)
        )
        unsigned = unsigned or unproven is not None
        if objection or unproven:
            ignored.append(f"{statement.who} {objection or unproven}")
        elif isinstance(statement.entry, EvidenceWord) and statement.entry.result == "NotApplicable":
            waived.append(f"{statement.by} as {statement.entry.role}: {statement.entry.reason}")
        else:
            passed.append(statement.by)
            ends.append(_entry_expires(statement, kind, signatures, now))
    until = None if waived or None in ends else max((end for end in ends if end is not None), default=None)
    return EvidenceStatus(
        kind,
        tuple(dict.fromkeys(passed)),
        next(iter(waived), ""),
        ignored=tuple(ignored),
        unsigned=unsigned,
        until=until,
        unverified=unsigned and any(_could_not_be_checked(statement, signatures) for statement in latest),
    )


def _could_not_be_checked(statement: _Entry, signatures: Mapping[str, Signature]) -> bool:
    signature = signatures.get(statement.attestation or "")
    return isinstance(signature, UntrustedSignature) and signature.is_error


def evidence_failed_by(release: Release, kind: str) -> str:
    """Who reported a failure for this digest and has not replaced it with a reason; empty if nobody did."""
    if _failed_in_spec(release, kind):
        return "spec.evidence"
    return next((each.by or _UNSTAMPED for each in standing_failures(release, kind)), "")


def _failed_in_spec(release: Release, kind: str) -> bool:
    return any(claim.type == kind and claim.result == "Failed" for claim in release.spec.evidence)


def _missing_signature(
    release: Release, spec: EnvironmentSpec, statement: _Entry, signatures: Mapping[str, Signature], now: datetime
) -> str | None:
    """Why an entry lacks a required signature or carries an invalid one; None if it is fine."""
    entry, rules, attestation = statement.entry, spec.entry, statement.attestation
    if attestation is None:
        return "did not sign it, as entry.signed requires" if rules and entry.type in (rules.signed or ()) else None
    if rules is None or rules.trust is None:
        return None
    return signature_objection(signatures.get(attestation), release, entry.type, now)


def _entry_expires(statement: _Entry, kind: str, signatures: Mapping[str, Signature], now: datetime) -> datetime | None:
    signature = signatures.get(statement.attestation) if statement.attestation else None
    return signature_expires(signature, kind, now) if isinstance(signature, TrustedSignature) else None


def pull_request_objection(entry: Evidence | EvidenceWord, release: Release, persons: Persons) -> str | None:
    """Why the pull request was not independently reviewed; None if someone other than its authors reviewed it."""
    authors = (*(entry.authors or ()), *(release.spec.source.authors if release.spec.source else ()))
    author_names = {name for author in authors for name in _aliases(author)}
    if not entry.reviewers:
        return "names no reviewer"
    reviewers = [name for name in entry.reviewers if is_person(name, persons)]
    if not reviewers:
        return f"names no person as a reviewer, only {', '.join(entry.reviewers)}"
    if all(author_names & set(_aliases(name)) or is_among(name, authors, persons) for name in reviewers):
        return f"names only its own authors as reviewers: {', '.join(reviewers)}"
    return None


def _aliases(person: str) -> Iterator[str]:
    """The names a person may go by: Git writes ``Jo <jo@example>``, GitHub or GitLab use only one of the two."""
    for alias in (person, *parseaddr(person)):
        if alias:
            yield same_person(alias)


def _standing_entries(release: Release, kind: str, persons: Persons) -> Sequence[_Entry]:
    """Return each author's latest entry, unless the same person has withdrawn it later under another user name."""
    latest = _latest_entries(release, kind)
    return tuple(
        statement
        for index, statement in enumerate(latest, 1)
        if not is_among(statement.by, (e.by for e in latest[index:] if e.entry.result == "Withdrawn"), persons)
    )


def _latest_entries(release: Release, kind: str) -> Sequence[_Entry]:
    """The latest entry of each author, those from the spec first. Entries without an author never replace others."""
    creator = (release.metadata.creator or "", release.metadata.creator_groups)
    entries: Iterable[_Entry] = (
        *(_Entry(claim, *creator) for claim in release.spec.evidence if claim.type == kind),
        *(
            _Entry(reported, reported.by or "", reported.groups)
            for reported in release.status.evidence
            if reported.type == kind and not reported.findings
        ),
    )
    latest: dict[str, _Entry] = {}
    for number, statement in enumerate(entries):
        key = statement.by or f"#{number}"
        latest.pop(key, None)
        latest[key] = statement
    return tuple(latest.values())


def _names_this_release(release: Release, statement: _Entry) -> bool:
    """Whether the entry refers to this release's digest. Evidence in the immutable spec always does."""
    return isinstance(statement.entry, Evidence) or (
        release.status.digest is not None and statement.entry.release_digest == release.status.digest
    )


def _entry_objection(release: Release, spec: EnvironmentSpec, statement: _Entry, rights: Rights) -> str | None:
    """Return why a pass or a waiver does not count, in words that follow its author's name; None if it counts."""
    entry = statement.entry
    if not statement.by:
        return "cannot be checked"
    if not _names_this_release(release, statement):
        return "refers to another digest"
    if (
        entry.type == PULL_REQUEST
        and entry.result == "Passed"
        and (objection := pull_request_objection(entry, release, rights.persons))
    ):
        return objection
    if isinstance(entry, EvidenceWord) and entry.result == "NotApplicable":
        needs_range = entry.type == PULL_REQUEST and spec.entry is not None and spec.entry.reviews is not None
        if needs_range != (entry.since is not None):
            return "waived it without --since" if needs_range else "waived only a range of commits"
        waivable = (spec.entry.waivable if spec.entry else None) or ()
        if entry.type not in waivable:
            return f"waived it, but entry.waivable does not list {entry.type}"
        if objection := waiver_objection(statement.by, release, rights.persons):
            return objection
    return _required_right(release, statement).objection(rights)


def waiver_objection(name: str, release: Release, persons: Persons) -> str | None:
    """Why this user cannot waive anything for the release, whatever their rights; None if they can."""
    if (cause := persons.identify(name).cause) is not None:
        problem = "is not a human user" if cause.kind is Kind.PROGRAM else f"{cause.text}: {cause.fix}"
        return f"waived it, but {problem}"
    reason = why_barred(name, _barred_from_waiving(release), persons)
    return f"waived it, but is {reason}" if reason else None


def _barred_from_waiving(release: Release) -> Mapping[str, str]:
    return {**editors_of(release.metadata, "the release"), **authors_of(release)}


def _required_right(release: Release, statement: _Entry) -> NamedRight:
    """The right that the entry's author needs."""
    entry, author = statement.entry, (release.metadata.namespace, statement.by, statement.groups)
    if isinstance(entry, EvidenceWord) and entry.result == "NotApplicable":
        return NamedRight(*author, WAIVE, APPROVAL_ROLES, entry.role or "")
    return NamedRight(*author, ATTEST, EVIDENCE_TYPES, entry.type)


def merge_trust(own: Trust | None, base: Trust | None, refuse: Callable[[str, object, str], None]) -> Trust | None:
    """The trusted signers of an environment, which must not exceed those of its baseline ``base``."""
    if own is None or base is None:
        return own or base
    wider = [key.name for key in own.keys if key not in base.keys]
    if wider:
        refuse("entry.trust.keys", ", ".join(wider), "keys of the baseline, unchanged")
    if own.sigstore is not None:
        base_sigstore = base.sigstore
        if base_sigstore is None or own.sigstore.trusted_root not in (None, base_sigstore.trusted_root):
            refuse("entry.trust.sigstore.trustedRoot", "different", "the same as in the baseline")
            wider.append("sigstore")
        elif any(identity not in base_sigstore.identities for identity in own.sigstore.identities):
            refuse("entry.trust.sigstore.identities", "wider", "identities of the baseline, unchanged")
            wider.append("sigstore")
    return base if wider else own
