"""Decides who is behind a user name or a Git author: a person, a program, or nobody in particular.

Only persons may decide, and nobody may approve their own work under another name. So ``oidc:sam@bank.example`` and
``Sam <sam@bank.example>`` are one person, and ``kubernetes-admin`` is nobody. See docs/persons.md.

``admission/persons.py`` generates the same function in CEL from the tables here, so their regular expressions use only
what Python and RE2 have in common. They apply to names in lower case. A company adds its own names as chart values,
because admission policies cannot read a rule object, and must not trust the operator. Those patterns know only ``*``,
because CEL in Kubernetes 1.30 has no capture groups, and Python's regular expressions can take exponential time.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cached_property, lru_cache
from typing import Final, NamedTuple
from unicodedata import normalize

from lockflight.api.environment import Environment
from lockflight.api.identities import NO_IDENTITIES, Identities, alias_key


class Kind(StrEnum):
    """What a name stands for. Only a person can decide."""

    PERSON = "Person"
    PROGRAM = "Program"
    UNATTRIBUTED = "Unattributed"


class WhyNoPerson(NamedTuple):
    """Why a name cannot decide, to follow the name in a message, and what to do about it."""

    kind: Kind
    text: str
    fix: str


PROGRAM: Final = WhyNoPerson(Kind.PROGRAM, "is a program", "a person must do this")
SHARED: Final = WhyNoPerson(
    Kind.UNATTRIBUTED,
    "cannot be attributed to a person, because several people can use this name",
    "sign in with your personal account",
)
DEFAULT_SESSION: Final = WhyNoPerson(
    Kind.UNATTRIBUTED,
    "cannot be attributed to a person, because everybody who uses --role-arn has the session name EKSGetTokenAuth",
    "use an AWS profile of Identity Center, or of a role that the chart value identities.federatedRoles lists, "
    "without --role-arn",
)
CHOSEN_SESSION: Final = WhyNoPerson(
    Kind.UNATTRIBUTED,
    "cannot be attributed to a person, because whoever assumes this role chooses the session name",
    "sign in through Identity Center or, if an identity provider sets the session name, ask the platform team to add "
    "the role to the chart value identities.federatedRoles",
)
_NOT_APPROVED: Final = WhyNoPerson(
    Kind.UNATTRIBUTED,
    "cannot be attributed to a person while the chart value identities waits for approval",
    "ask somebody else, or have the baselines approved",
)

PROGRAMS: Final = (
    r"^(system|lockflight|eks|aws|amazon|spiffe|serviceaccount):",
    r"[:#]system:serviceaccount:",
    # Tokens of GitHub Actions and GitLab CI, and clients of Keycloak.
    r"(^|[:#])(repo:[^:/]+/|project_path:|service-account-)",
    # Their customized subjects.
    r"(^|[:#])((job_)?workflow_(ref|sha)|repo(sitory|_property)_[^:]+|ref_type):",
    # Azure Pipelines, and the URL of a job in Jenkins.
    r"(^|[:#])(sc|p)://|/job/[^#]+/$",
    # GitLab's access tokens and service accounts.
    r"(^|[:#])((project|group)_[0-9]+_bot[0-9]*($|[_@])|service_account_)",
    r"\.gserviceaccount\.com$|/workloadidentitypools/",
    # An EC2 instance.
    r":assumed-role/[^/]+/i-[0-9a-f]{8,17}$",
    r"^(aks|hcp)service$",
    r"\[bot\]|^(noreply|actions?|github-actions)@github\.com$",
)
"""Names of programs. No person is barred because of what they did."""

UNATTRIBUTED: Final = (
    (r"(^|[:/])eksgettokenauth$", DEFAULT_SESSION),
    # The administrators that OpenShift, kubeadm, AKS, and clusters for laptops come with.
    (
        r"^(kube:admin|kubeadmin|kubernetes-(super-)?admin|cluster-?admin|masterclient|clusteruser|minikube-user|"
        r"docker-for-desktop)$",
        SHARED,
    ),
    (r"^arn:aws[^:]*:(iam::[0-9]*:(root$|role/)|sts::[0-9]*:federated-user/)", SHARED),
    # No name, or only a prefix.
    (r"(^|[:#])$", SHARED),
)
"""Names that say nothing about who holds them."""

SESSION: Final = r"^arn:aws[^:]*:sts::[0-9]*:assumed-role/"
"""A session of an IAM role. Its name counts only if the role is federated."""
IDENTITY_CENTER: Final = r"^arn:aws[^:]*:sts::[0-9]*:assumed-role/awsreservedsso_[^/]+/"
"""Only Identity Center can create and assume roles with this prefix."""
OBJECT_ID: Final = r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
"""AKS names both guests and service principals by their object ID in Entra ID."""
GIT_AUTHOR: Final = r"<[^<>]*>$"
NOT_IN_ACCOUNT: Final = r"[:#/]"
"""What the ``*`` of a pattern does not match."""


class Rewrite(NamedTuple):
    """In names that match ``when``, the last occurrence of the text that ``cut`` finds is replaced by ``put``."""

    when: str
    cut: str
    put: str = ""


REWRITES: Final = (
    # A guest in Entra ID: sam_partner.example#EXT#@bank.onmicrosoft.com.
    Rewrite(r"_[^@]*#ext#@", "_", "@"),
    Rewrite(r"#ext#@", r"#ext#@.*"),
    # IAM users and sessions, and Google's workforce identities.
    Rewrite(r"^(arn:aws|principal://)", r"^.*/"),
    # Prefixes and issuers: oidc:sam, https://issuer#sam.
    Rewrite(r"[:#]", r"^.*[:#]"),
    # The addresses that hide a Git author's own: 123+sam@users.noreply.github.com.
    Rewrite(r"^[0-9]+(\+.*noreply\.github|-.*noreply\.gitlab)\.com$", r"^[0-9]+[-+]"),
    Rewrite(r"@users\.noreply\.git(hub|lab)\.com$", r"@.*"),
    # One mailbox: sam+cab@bank.example.
    Rewrite(r".\+[^@]*@", r"\+[^@]*@", "@"),
)
"""The steps from a name to its account, in order."""


@dataclass(frozen=True, slots=True)
class Identity:
    """How a name is understood."""

    name: str
    id: str
    """The person's ID. For other kinds, the ID of the person who may be behind the name, or empty."""
    cause: WhyNoPerson | None = None
    """Why the name cannot decide. None: it is a person."""
    display_name: str = ""
    """The name before the address of a Git author, in lower case."""

    @property
    def kind(self) -> Kind:
        """What the name stands for."""
        return self.cause.kind if self.cause else Kind.PERSON

    @property
    def is_person(self) -> bool:
        """Whether the name can decide."""
        return self.cause is None

    @property
    def needs_submitter(self) -> bool:
        """Whether a person has to submit the changes that this name creates: it is not certain to be a person."""
        return not self.is_person or (self.id == fold(self.name) and re.search(OBJECT_ID, self.id) is not None)

    @property
    def refusal(self) -> str:
        """Why the name cannot decide and what to do, beginning with the name. Empty for a person."""
        return f"{self.name} {self.cause.text}: {self.cause.fix}" if self.cause else ""

    def may_be(self, other: Identity) -> bool:
        """Whether one person may hold both names. Then one bars the other, and the two count once.

        This is symmetric but not transitive: ``sam`` may be ``sam@bank.example`` or ``sam@partner.example``, who are
        two persons. So compare pairs, and do not use IDs as keys.
        """
        return fold(self.name) == fold(other.name) or _is_short_for(self, other) or _is_short_for(other, self)


def _is_short_for(one: Identity, other: Identity) -> bool:
    """Whether the ID of ``one`` is a form of ``other``, such as ``sam`` of ``sam@bank.example``."""
    # EKS writes the @ of a session name as -.
    forms = other.id, other.id.partition("@")[0], other.id.replace("@", "-"), other.display_name
    return bool(one.id) and one.id in forms


@dataclass(frozen=True)
class Persons:
    """The built-in forms of names together with the platform team's settings."""

    settings: Identities = NO_IDENTITIES  # It is frozen.
    approved: tuple[Persons, ...] = ()
    """While ``settings`` wait for approval: the last approved versions. The answer that lets less through applies."""

    @property
    def versions(self) -> tuple[Persons, ...]:
        """These settings and the last approved ones. All of them have to agree before a name may decide."""
        return (self, *self.approved)

    def identify(self, name: str) -> Identity:
        """Who is behind a user name, a Git author, or an account in a ticket system."""
        return self._cached(name)

    @cached_property
    def _cached(self) -> Callable[[str], Identity]:
        return lru_cache(maxsize=4096)(self._identify)

    def _identify(self, name: str) -> Identity:
        address, display_name = _split_author(fold(name))
        if any(re.search(pattern, address) for pattern in PROGRAMS):
            return Identity(name, "", PROGRAM, display_name)
        account = _account(address)
        identity = Identity(name, self._id(address, account), self._cause(address, account), display_name)
        is_disputed = any(each.identify(name).kind is not identity.kind for each in self.approved)
        return replace(identity, cause=_NOT_APPROVED) if is_disputed else identity

    def same(self, name: str, other: str) -> bool:
        """Whether one person may hold both names: see ``Identity.may_be``."""
        return any(each.identify(name).may_be(each.identify(other)) for each in self.versions)

    def _id(self, address: str, account: str) -> str:
        patterned = next(
            (
                person
                for pattern in self.settings.patterns
                for name in (address, account)
                if (person := _apply(pattern.match.lower(), pattern.person.lower(), name))
            ),
            account,
        )
        keys = map(alias_key, (address, account, patterned))
        return next((self.aliases[key] for key in keys if key in self.aliases), patterned)

    def _cause(self, address: str, account: str) -> WhyNoPerson | None:
        if _matches(self.settings.programs, address, account):
            return PROGRAM
        for pattern, cause in UNATTRIBUTED:
            if re.search(pattern, address):
                return cause
        if _matches(self.settings.shared, address, account):
            return SHARED
        if re.search(SESSION, address) and not re.search(IDENTITY_CENTER, address):
            return None if _matches(self.federated_sessions, address) else CHOSEN_SESSION
        return None

    @cached_property
    def aliases(self) -> Mapping[str, str]:
        """IDs by the ``alias_key`` of other names."""
        return {alias_key(name): alias.person.lower() for alias in self.settings.aliases for name in alias.names}

    @cached_property
    def federated_sessions(self) -> tuple[str, ...]:
        """The user names of the federated roles, with ``*``. They lack the path of the role."""
        roles = (role.lower() for role in self.settings.federated_roles)
        return tuple(f"arn:*:sts::{role.split(':')[4]}:assumed-role/{role.rpartition('/')[2]}/*" for role in roles)


BUILT_IN: Final = Persons()


@lru_cache(maxsize=8)
def persons_with(settings: Identities | None) -> Persons:
    """The attribution with these settings; without any, the built-in one."""
    return Persons(settings) if settings else BUILT_IN


def persons_of(environments: Iterable[Environment | None]) -> Persons:
    """The attribution that the operator has published in the status of these environments."""
    return persons_with(next((e.status.identities for e in environments if e and e.status.identities), None))


def fold(name: str) -> str:
    """The name without differences in case and Unicode composition."""
    return normalize("NFKC", normalize("NFKC", name).casefold()).strip()


def _split_author(name: str) -> tuple[str, str]:
    """The address and the display name of ``Sam <sam@bank.example>``. Any other name is an address."""
    found = re.search(GIT_AUTHOR, name)
    return (found[0][1:-1].strip(), name[: found.start()].strip().replace('"', "")) if found else (name, "")


def _account(name: str) -> str:
    for rewrite in REWRITES:
        if re.search(rewrite.when, name) and (found := re.search(rewrite.cut, name)):
            before, _, after = name.rpartition(found[0])
            name = before + rewrite.put + after
    return name


def _apply(match: str, person: str, name: str) -> str:
    """The ID that a pattern gives the name; empty if it does not apply."""
    prefix, suffix = match.split("*")
    if len(name) < len(match) or not name.startswith(prefix) or not name.endswith(suffix):
        return ""
    matched = name[len(prefix) : len(name) - len(suffix)]
    if re.search(NOT_IN_ACCOUNT, matched) or ("@" in matched and "@" in person):
        return ""
    return person.replace("*", matched)


def _matches(globs: Iterable[str], *names: str) -> bool:
    """Only ``*`` is special. fnmatch does not backtrack across several of them."""
    return any(fnmatchcase(name, re.sub(r"[?[]", r"[\g<0>]", glob.lower())) for glob in globs for name in names)
