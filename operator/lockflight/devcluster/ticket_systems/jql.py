"""Parses and evaluates, for the simulated Jira, the part of its query language (JQL) that the connector needs."""

import operator
import re
from collections.abc import Callable, Collection
from datetime import UTC, datetime, timedelta
from typing import Final

from lockflight.devcluster.ticket_systems.jira import (
    FIELDS,
    SITE_ZONE,
    Issue,
    account_id,
    project_of,
    status_of,
)
from lockflight.devcluster.ticket_systems.jira_workflows import CATEGORIES
from lockflight.devcluster.ticket_systems.stand_in import USER, RefusalError

Condition = Callable[[Issue], bool]

_TOKEN: Final = re.compile(
    r"""\s*("(?:[^"\\\n]|\\["'\\ tnr])*"|'(?:[^'\\\n]|\\.)*'|!=|>=|<=|!~|[=<>~(),]|[\w.\[\]-]+)"""
)
_COMPARISONS: Final = {">": operator.gt, ">=": operator.ge, "<": operator.lt, "<=": operator.le}
_UNITS: Final = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks"}
_CATEGORIES: Final = {"new": "To Do", "indeterminate": "In Progress", "done": "Done"}


def _category(issue: Issue) -> list[str]:
    key = CATEGORIES.get(status_of(issue), "indeterminate")
    return [key, _CATEGORIES[key]]


def _stored(*names: str) -> Callable[[Issue], list[str]]:
    def values(issue: Issue) -> list[str]:
        found = [issue["fields"].get(name) for name in names]
        return [each for value in found if value for each in (value if isinstance(value, list) else [value])]

    return values


_VALUES: Final[dict[str, Callable[[Issue], list[str]]]] = {
    **dict.fromkeys(("id", "key", "issue", "issuekey"), lambda issue: [issue["id"], *issue["keys"]]),
    **dict.fromkeys(("reporter", "creator"), lambda issue: [account_id(issue["reporter"])]),
    **dict.fromkeys(("issuetype", "type"), lambda _: ["[System] Change"]),
    "project": lambda issue: list(project_of(issue)),
    "status": lambda issue: [status_of(issue)],
    "statuscategory": _category,
    "created": lambda issue: [issue["created"]],
    "updated": lambda issue: [issue["updated"]],
    "comment": lambda issue: [comment["body"] for comment in issue["comments"]],
    "text": _stored("summary", "description"),
    **{field.name.lower(): _stored(name) for name, field in FIELDS.items()},
    **{f"cf[{name.partition('_')[2]}]": _stored(name) for name in FIELDS if "_" in name},
}


class Query:
    """A parsed query. Raises RefusalError if it is not valid. Conditions on ``ignored`` fields always hold."""

    def __init__(self, text: str, now: datetime, ignored: Collection[str] = ()) -> None:
        self._tokens = _TOKEN.findall(text)[::-1]
        if _TOKEN.sub("", text).strip():
            raise RefusalError(400, "Error in the JQL Query: a character is reserved, or a quote is not closed.")
        if not self._tokens or self._tokens[-1].lower() == "order":
            raise RefusalError(400, "Unbounded JQL queries are not allowed here.")
        self._now, self._ignored = now, ignored
        self._condition = self._any_of()
        self._order: list[tuple[str, bool]] = []
        more = self._take("order") and self._take("by")
        while more:
            self._order.append((self._field(), not self._take("asc") and self._take("desc")))
            more = self._take(",")
        if self._tokens:
            raise RefusalError(400, f"Error in the JQL Query: expecting 'OR' or 'AND' but got '{self._tokens[-1]}'.")

    def run(self, issues: list[Issue]) -> list[Issue]:
        found = [issue for issue in reversed(issues) if self._condition(issue)]
        for name, descending in reversed(self._order):
            found.sort(key=_VALUES[name], reverse=descending)
        return found

    def _any_of(self) -> Condition:
        conditions = [self._all_of()]
        while self._take("or"):
            conditions.append(self._all_of())
        return lambda issue: any(holds(issue) for holds in conditions)

    def _all_of(self) -> Condition:
        conditions = [self._term()]
        while self._take("and"):
            conditions.append(self._term())
        return lambda issue: all(holds(issue) for holds in conditions)

    def _term(self) -> Condition:
        if self._take("not"):
            negated = self._term()
            return lambda issue: not negated(issue)
        if self._take("("):
            inner = self._any_of()
            self._expect(")")
            return inner
        name = self._field()
        holds = self._comparison()
        if "*" in self._ignored or name in self._ignored:
            return lambda _: True
        return lambda issue: holds(_VALUES[name](issue))

    def _comparison(self) -> Callable[[list[str]], bool]:
        sign = self._next().lower()
        if sign == "is":
            filled = self._take("not")
            self._expect("empty")
            return lambda values: bool(values) == filled
        if sign in _COMPARISONS:
            time, compare = self._time(self._value()), _COMPARISONS[sign]
            return lambda values: any(compare(datetime.fromisoformat(value), time) for value in values)
        if sign in {"~", "!~"}:
            # A text search ignores punctuation, and the order of words.
            words = _words(self._value())
            return lambda values: (words <= _words(" ".join(values))) == (sign == "~")
        if sign == "not":
            self._expect("in")
        elif sign not in {"=", "!=", "in"}:
            raise RefusalError(400, f"Error in the JQL Query: expecting an operator but got '{sign}'.")
        wanted = {value.lower() for value in (self._values() if sign in {"in", "not"} else [self._value()])}
        return lambda values: bool(values) and any(each.lower() in wanted for each in values) == (sign in {"=", "in"})

    def _values(self) -> list[str]:
        self._expect("(")
        values = [self._value()]
        while self._take(","):
            values.append(self._value())
        self._expect(")")
        return values

    def _value(self) -> str:
        token = self._next()
        if token.lower() == "currentuser":
            self._expect("(")
            self._expect(")")
            return account_id(USER)
        return re.sub(r"\\(.)", r"\1", token[1:-1]) if token[0] in "\"'" else token

    def _field(self) -> str:
        name = self._value().lower()
        if name not in _VALUES:
            raise RefusalError(400, f"Field '{name}' does not exist or you do not have permission to view it.")
        return name

    def _time(self, text: str) -> datetime:
        if relative := re.fullmatch(r"(-?\d+)([mhdw])", text):
            return self._now + timedelta(**{_UNITS[relative[2]]: int(relative[1])})
        if text.isdecimal():
            return datetime.fromtimestamp(int(text) / 1000, UTC)
        if re.fullmatch(r"\d{4}[/-]\d\d[/-]\d\d( \d\d:\d\d)?", text):
            return datetime.fromisoformat(text.replace("/", "-")).replace(tzinfo=SITE_ZONE)
        raise RefusalError(400, f"Date value '{text}' is invalid.")

    def _next(self) -> str:
        if not self._tokens:
            raise RefusalError(400, "Error in the JQL Query: it ends too early.")
        return str(self._tokens.pop())

    def _take(self, word: str) -> bool:
        return bool(self._tokens) and self._tokens[-1].lower() == word and bool(self._tokens.pop())

    def _expect(self, word: str) -> None:
        if not self._take(word):
            raise RefusalError(400, f"Error in the JQL Query: expecting '{word}'.")


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.lower()))
