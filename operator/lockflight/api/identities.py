"""What the platform team adds to the built-in forms of names: the values ``identities`` of the operator's chart."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import Schema

# Printable ASCII without the characters that Helm's and Python's JSON write differently: " & < >.
_TEXT = r"[ !#-%'-)+-;=?-~]*"
_ID = r"[-A-Za-z0-9._'@|=]*"

Glob = Annotated[str, Field(min_length=1, max_length=160, pattern=r"^[ !#-%'-;=?-~]+$")]
"""A name in which ``*`` stands for any text."""
RoleArn = Annotated[
    str, Field(max_length=256, pattern=r"^arn:aws[-a-z]*:iam::([0-9]{12}|\*):role/[-A-Za-z0-9_+=,.@/*]*[^/ \"&<>]$")
]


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

    @property
    def is_empty(self) -> bool:
        """Whether only the built-in forms apply."""
        return not (self.patterns or self.aliases or self.federated_roles or self.programs or self.shared)
