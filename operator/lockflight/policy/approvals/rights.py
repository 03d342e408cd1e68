"""Defines the questions about users' permissions that the operator asks the API server, and holds the answers.

Decisions are pure, so the operator asks beforehand, and passes the answers in as ``Rights``. A role is an RBAC
permission, such as ``approve`` on ``approvalroles/cab``. The last classes are the results of checking a signature on
evidence.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from lockflight.api.common import CANARY
from lockflight.policy.approvals.persons import BUILT_IN, Persons

APPROVAL_ROLES: Final = "approvalroles"
APPROVE: Final = "approve"
SIGN_OFF: Final = "sign-off"
WAIVE: Final = "waive"
DEPUTIZE: Final = "deputize"
"""Decide on behalf of a person who delegated it."""
RELAY: Final = "relay"
"""Record decisions that people made in another system."""
RELEASE_MANAGER: Final = "release-manager"
"""The role in which release managers review. It takes ``approve`` to review an emergency or a change by hand in it."""
EVIDENCE_TYPES: Final = "evidencetypes"
ATTEST: Final = "attest"
RESPOND: Final = ("respond", "promotions")
"""The verb and the resource by which the job on call is known."""
ON_CALL_DUTIES: Final = "be on call (abort, roll back, hold, freeze, and raise emergencies)"
DELIVER: Final = ("deliver", "promotions")
BEYOND_ON_CALL: Final = (("create", "releases"), DELIVER)
"""Rights of developers and release managers. Whoever has one of them is more than on call, and has no such limits."""


def is_only_on_call(may: Callable[[str, str], bool | None]) -> bool:
    """Whether the API server limits somebody to the job on call. ``may`` answers for a verb and a resource."""
    return bool(may(*RESPOND)) and all(may(*each) is False for each in BEYOND_ON_CALL)


@dataclass(frozen=True, slots=True)
class Question:
    """A SubjectAccessReview: user and groups as stamped when the user wrote the entry."""

    namespace: str
    user: str
    groups: tuple[str, ...]
    verb: str
    resource: str
    name: str = ""


@dataclass(frozen=True, slots=True)
class Rights:
    """The API server's answers. A question without an answer could not be asked."""

    answers: Mapping[Question, bool] = field(default_factory=dict)
    persons: Persons = field(default=BUILT_IN, kw_only=True)
    """Who is behind the names of these users."""

    def may(self, question: Question) -> bool | None:
        """The answer, or None."""
        return self.answers.get(question)


class AssumedRights(Rights):
    """Assumes that everybody holds every role, and that nobody may create releases.

    For output, forecasts, and decisions that revoke something. Never use it to open a gate.
    """

    def may(self, question: Question) -> bool | None:
        """Without an answer: true for a role by its name, false for everything else."""
        is_role = CANARY not in (question.verb, question.resource) and question.verb != "create"
        return self.answers.get(question, is_role)


ASSUMED_RIGHTS: Final = AssumedRights()


@dataclass(frozen=True, slots=True)
class NamedRight:
    """A permission that must be granted by name: wildcards would give administrators every role by accident."""

    namespace: str
    user: str
    groups: tuple[str, ...]
    verb: str
    resource: str
    name: str

    @property
    def questions(self) -> tuple[Question, Question, Question]:
        """The permission itself, then a verb and a resource that do not exist: only wildcards allow those."""
        subject = self.namespace, self.user, self.groups
        return (
            Question(*subject, self.verb, self.resource, self.name),
            Question(*subject, CANARY, self.resource, self.name),
            Question(*subject, self.verb, CANARY, self.name),
        )

    def objection(self, rights: Rights) -> str | None:
        """Why the user does not hold the permission, to follow the user's name; None if the user holds it."""
        has_right, *wildcards = (rights.may(question) for question in self.questions)
        required_right = f"{self.verb} on {self.resource}/{self.name}"
        if has_right is None or None in wildcards:
            return f"could not be checked for {required_right}"
        if not has_right:
            return f"does not hold {required_right}"
        return f"holds {required_right} only through a wildcard" if any(wildcards) else None


@dataclass(frozen=True, slots=True)
class Signer:
    """A trusted signer of an attestation."""

    name: str
    types: tuple[str, ...] | None = None
    """The evidence types that this signer may sign; None: any."""
    not_after: datetime | None = None


@dataclass(frozen=True, slots=True)
class TrustedSignature:
    """A payload with a valid signature, and all trusted signers of it."""

    payload_type: str
    payload: bytes
    signers: tuple[Signer, ...]


@dataclass(frozen=True, slots=True)
class UntrustedSignature:
    """No signature of the attestation counts; ``reason`` says why."""

    reason: str
    is_error: bool = False
    """It could not be checked, and may be valid."""


Signature = TrustedSignature | UntrustedSignature
