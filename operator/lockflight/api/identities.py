"""Models of the value ``identities`` of the operator's chart, which says which user names stand for which persons.

It adds to the forms of names that Lockflight knows by itself.
"""

import json
from typing import Annotated, Any, Final, Self

from pydantic import Field, model_validator

from lockflight.api.common import Schema

MAX_BYTES: Final = 60_000
"""Maximum size as JSON. The API server compiles no expression over 100,000 characters."""

# Printable ASCII without the characters that Helm's and Python's JSON write differently: " & < >.
_TEXT = r"[ !#-%'-)+-;=?-~]*"
_ID = r"[-A-Za-z0-9._'@|=]*"

Glob = Annotated[str, Field(min_length=1, max_length=160, pattern=r"^[ !#-%'-;=?-~]+$")]
"""A name in which ``*`` stands for any text."""
RoleArn = Annotated[
    str,
    Field(
        max_length=256, pattern=r"^arn:aws[-a-z]*:iam::([0-9]{12}|\*):role/[-A-Za-z0-9_+=,.@/*]*[-A-Za-z0-9_+=,.@*]$"
    ),
]


def alias_key(name: str) -> str:
    """The name as EKS would write it, so that an alias also applies to sessions."""
    return name.lower().replace("@", "-")


class NamePattern(Schema):
    """Turns names of one form into IDs of persons."""

    match: Annotated[str, Field(max_length=160, pattern=rf"^{_TEXT}\*{_TEXT}$")] = Field(
        description="A name with exactly one *, such as oidc-* or *@old.bank.example."
    )
    person: Annotated[str, Field(max_length=160, pattern=rf"^{_ID}\*{_ID}$")] = Field(
        description="The person's ID, with * for what * matched, such as *@bank.example."
    )


class Alias(Schema):
    """Other names of one person."""

    person: Annotated[str, Field(min_length=1, max_length=160, pattern=rf"^{_ID}$")] = Field(
        description="The person's ID, usually the email address at the company."
    )
    names: Annotated[
        tuple[Annotated[str, Field(min_length=1, max_length=160, pattern=rf"^{_TEXT}$")], ...],
        Field(min_length=1, max_length=16),
    ] = Field(description="User names, addresses in Git, and accounts in ticket systems.")


class Identities(Schema):
    """How names are attributed to persons, in addition to the built-in forms. Case does not matter."""

    patterns: Annotated[tuple[NamePattern, ...], Field(max_length=16)] = Field(
        (), description="Further forms of names. The first one that matches applies."
    )
    aliases: Annotated[tuple[Alias, ...], Field(max_length=500)] = Field(
        (), description="Persons with names that follow no pattern."
    )
    federated_roles: Annotated[tuple[RoleArn, ...], Field(max_length=64)] = Field(
        (), description="IAM roles whose session names an identity provider sets. * stands for any text."
    )
    programs: Annotated[tuple[Glob, ...], Field(max_length=64)] = Field(
        (), description="Names of programs, such as pipelines. * stands for any text."
    )
    shared: Annotated[tuple[Glob, ...], Field(max_length=64)] = Field(
        (), description="Names that several people use or that their holder can choose. * stands for any text."
    )

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        """Refuse settings that are too large, or that give one alias to two persons, as the chart does."""
        if len(json.dumps(self.as_written(), separators=(",", ":"))) > MAX_BYTES:
            msg = f"identities is larger than {MAX_BYTES} bytes: replace aliases by patterns"
            raise ValueError(msg)
        owners: dict[str, str] = {}
        for alias in self.aliases:
            for name in (alias.person, *alias.names):
                owner = owners.setdefault(alias_key(name), alias.person.lower())
                if owner != alias.person.lower():
                    msg = f"identities.aliases gives {name} to both {owner} and {alias.person.lower()}: keep one"
                    raise ValueError(msg)
        return self

    def as_written(self) -> dict[str, Any]:
        """The settings without empty lists, so that new ones in a later version change no digest."""
        return self.model_dump(mode="json", by_alias=True, exclude_defaults=True)


NO_IDENTITIES: Final = Identities.model_construct()
