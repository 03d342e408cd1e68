"""Builds the CEL that decides whether two user names belong to one person, for the four-eyes rule.

It is ``policy/approvals/persons.py`` for the API server, generated from the same tables. CEL has no functions or local
variables, so ``[x].map(n, …)[0]`` names a value, and one variable identifies all names that a policy needs.

The policies are only a first check. They ignore case only in ASCII letters, compare a limited number of authors, and
accept two names of one person. The gates compare all, and count persons.
"""

import json
from collections.abc import Mapping
from typing import Final

from lockflight.admission.manifest import literal
from lockflight.api.identities import Identities
from lockflight.policy.approvals import persons
from lockflight.policy.approvals.persons import Persons, Rewrite, WhyNoPerson

MAX_COMPARED: Final = 100
"""How many barred names are compared by person, to stay within the cost budget. The gates compare all of them."""
_MAX_LENGTH: Final = 256
"""Longer barred names are left to the gates, too."""

USER: Final = "variables.persons[0]"
"""CEL: the identity of the requester, with the keys name, folded, address, account, id, and display."""
OTHER: Final = "variables.persons[1]"
"""CEL: the identity of the person whom the requester names: a principal or a deputy."""
CREATOR: Final = "variables.persons[2]"
USER_REFUSAL: Final = "variables.refusals[0]"
"""CEL: why the requester cannot decide and what to do; empty for a person."""
USER_IS_PROGRAM: Final = "variables.programs[0]"
OTHER_REFUSAL: Final = "variables.refusals[1]"
CREATOR_NEEDS_SUBMITTER: Final = (
    f"(variables.refusals[2] != '' || {CREATOR}.id == {CREATOR}.folded && "
    f"{CREATOR}.id.matches({literal(persons.OBJECT_ID)}))"
)
SEPARATE: Final = "If these are two persons, the platform team can say so in the chart value identities.aliases"

_TOKEN: Final = "LOCKFLIGHT_IDENTITIES_"  # noqa: S105


def _placeholders(settings: Identities) -> Mapping[str, str]:
    """The placeholders, each with its CEL value. The chart's ``lockflight.identities`` does the same."""
    known = Persons(settings)
    values = {
        "PATTERNS": [[*pattern.match.lower().split("*"), pattern.person.lower()] for pattern in settings.patterns],
        "ALIASES": known.aliases,
        "FEDERATED": known.federated_sessions,
        "PROGRAMS": [glob.lower() for glob in settings.programs],
        "SHARED": [glob.lower() for glob in settings.shared],
    }
    return {_TOKEN + key: json.dumps(value, sort_keys=True, separators=(",", ":")) for key, value in values.items()}


def resolve(text: str, settings: Identities) -> str:
    """``text`` with the placeholders of this module replaced."""
    for placeholder, value in _placeholders(settings).items():
        text = text.replace(placeholder, value)
    return text


def variables(*, other: str, creator: str = "''", barred: str = "[]") -> dict[str, str]:
    """The variables that the expressions of this module need, after ``variables.user``.

    ``other`` and ``creator`` are CEL for a name, and ``barred`` for a list of names, the most important first.
    """
    return {
        # The line break makes YAML keep the JSON that replaces a placeholder as text.
        "namePatterns": f"{_TOKEN}PATTERNS\n",
        "aliases": f"{_TOKEN}ALIASES\n",
        "federatedSessions": f"{_TOKEN}FEDERATED\n",
        "programNames": f"{_TOKEN}PROGRAMS\n",
        "sharedNames": f"{_TOKEN}SHARED\n",
        "barred": f"({barred}).map(n, string(n)).join('\\n').findAll('[^\\\\n]+', {MAX_COMPARED})"
        f".filter(n, size(n) <= {_MAX_LENGTH})",
        "persons": f"([string(variables.user), string({other}), string({creator})] + variables.barred)"
        f".map(name, {_identity()})",
        "programs": f"[{USER}, {OTHER}, {CREATOR}].map(p, {_is_program('p.address')} || "
        f"{_matches('programNames', 'p.address', 'p.account')})",
        "refusals": f"[0, 1, 2].map(i, {_let('p', 'variables.persons[i]', _refusal())})",
        "userIsBarredAs": _barred_as(USER),
        "otherIsBarredAs": _barred_as(OTHER),
    }


def may_be(one: str, other: str) -> str:
    """CEL: whether one person may be behind both identities."""
    return f"({one}.folded == {other}.folded || {_is_short_for(one, other)} || {_is_short_for(other, one)})"


def _is_short_for(one: str, other: str) -> str:
    forms = f"{other}.id, {other}.id.split('@')[0], {other}.id.replace('@', '-'), {other}.display"
    return f"{one}.id != '' && {one}.id in [{forms}]"


def _barred_as(identity: str) -> str:
    """The barred names that the person behind ``identity`` may hold."""
    return f"variables.persons.filter(p, {may_be(identity, 'p')} && p.name in variables.barred).map(p, p.name)"


def _let(name: str, value: str, body: str) -> str:
    return f"[{value}].map({name}, {body})[0]"


def _identity() -> str:
    """The identity of ``name``."""
    address = "author == '' ? folded : author.substring(1, size(author) - 1).trim()"
    display = "author == '' ? '' : folded.substring(0, size(folded) - size(author)).trim().replace('\"', '')"
    account = "[address]" + "".join(f".map(n, {_rewritten(rewrite)})" for rewrite in persons.REWRITES) + "[0]"
    fields = {
        "name": "name",
        "folded": "folded",
        "address": "address",
        "account": "account",
        "display": f"({display})",
        "id": f"({_is_program('address')} ? '' : {_id()})",
    }
    identity = "{" + ", ".join(f"'{key}': {value}" for key, value in fields.items()) + "}"
    for name, value in (
        ("account", account),
        ("address", address),
        ("author", f"folded.find({literal(persons.GIT_AUTHOR)})"),
        ("folded", "name.lowerAscii().trim()"),
    ):
        identity = _let(name, value, identity)
    return identity


def _rewritten(rewrite: Rewrite) -> str:
    put = f" + {literal(rewrite.put)}" if rewrite.put else ""
    replaced = f"n.substring(0, n.lastIndexOf(cut)){put} + n.substring(n.lastIndexOf(cut) + size(cut))"
    return f"n.matches({literal(rewrite.when)}) ? {_let('cut', f'n.find({literal(rewrite.cut)})', replaced)} : n"


def _id() -> str:
    """The ID for ``address`` and ``account``. A pattern ``p`` is a list of prefix, suffix, and person."""
    matched = (
        "[address, account].filter(n, n.startsWith(p[0]) && n.endsWith(p[1]) && size(n) > size(p[0]) + size(p[1]))"
        ".map(n, n.substring(size(p[0]), size(n) - size(p[1])))"
        f".filter(m, !m.matches({literal(persons.NOT_IN_ACCOUNT)}) && !(m.contains('@') && p[2].contains('@')))"
        ".map(m, p[2].replace('*', m))"
    )
    patterned = f"(variables.namePatterns.map(p, {matched}).filter(ids, size(ids) > 0) + [[account]])[0][0]"
    aliased = (
        "([address, account, patterned].map(n, n.replace('@', '-')).filter(key, key in variables.aliases)"
        ".map(key, string(variables.aliases[key])) + [patterned])[0]"
    )
    return _let("patterned", patterned, aliased)


def _is_program(address: str) -> str:
    return "(" + " || ".join(f"{address}.matches({literal(pattern)})" for pattern in persons.PROGRAMS) + ")"


def _matches(globs: str, *names: str) -> str:
    """Return CEL for whether a name matches a glob. Globs are in lower case, so they cannot end RE2's quoting."""
    pattern = r"'^\\Q' + glob.replace('*', '\\E(?s:.*)\\Q') + '\\E$'"
    matches = " || ".join(f"{name}.matches(pattern)" for name in names)
    return f"variables.{globs}.map(glob, {pattern}).exists(pattern, {matches})"


def _refusal() -> str:
    """The refusal of identity ``p`` at index ``i``: the first cause that applies."""
    causes: list[tuple[str, WhyNoPerson]] = [
        ("variables.programs[i]", persons.PROGRAM),
        *((f"p.address.matches({literal(pattern)})", cause) for pattern, cause in persons.UNATTRIBUTED),
        (_matches("sharedNames", "p.address", "p.account"), persons.SHARED),
        (
            f"p.address.matches({literal(persons.SESSION)}) && !p.address.matches({literal(persons.IDENTITY_CENTER)}) "
            f"&& !{_matches('federatedSessions', 'p.address')}",
            persons.CHOSEN_SESSION,
        ),
    ]
    return "".join(f"{applies} ? p.name + {literal(f' {c.text}: {c.fix}')} : " for applies, c in causes) + "''"
