"""Runs the cases of outputs.jsonl with limited rights. This also runs with the code of the latest release.

The file in ``roles`` has these lines, which record_rights.py writes:

    role NAME: VERBS:GROUPS:RESOURCES[:NAMES] ...
    holder NAME: ROLE[@NAMESPACE] ...
    cases 0-3,7: HOW:HOLDER ...

Cases are counted from 0. They worked for a holder as a ``table``, or with ``-o json``; with ``data``, they also printed
the same as without limits.

Of the rights that admission policies ask for, only those to approve, review, and sign off are checked here.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from lockflight.cli.client import refusal
from tests.compatibility.surface.outputs import run_case, server_of
from tests.unit.cli.fakes import FakeApi

FOLDER = Path(__file__).with_name("roles")
OUTPUTS = {"table": "table", "json": "json", "data": "json"}
"""The output format for each way in which a case may have worked."""
_GROUP = "lockflight.dev"

Lines = Mapping[str, Sequence[str]]


class Request(NamedTuple):
    verb: str
    group: str
    resource: str
    namespace: str = ""
    name: str = ""

    def __str__(self) -> str:
        return f"{self.verb} {self.resource} in {self.namespace or 'the cluster'}"


Rights = Callable[[Request], bool]


def _listing(path: str) -> Request:
    steps = path.partition("?")[0].split("/")
    group, rest = (steps[2], steps[4:]) if steps[1] == "apis" else ("", steps[3:])
    return Request("list", group, rest[-1], rest[1] if len(rest) == 3 else "")


_REQUESTS: dict[str, Callable[..., Request]] = {
    "get": lambda kind, namespace, name: Request("get", _GROUP, kind.plural, namespace, name),
    "list": lambda kind, namespace, selector=None: Request("list", _GROUP, kind.plural, namespace or ""),
    "stream": lambda kind, namespace, selector=None: Request("list", _GROUP, kind.plural, namespace or ""),
    "try_create": lambda kind, namespace, _: Request("create", _GROUP, kind.plural, namespace),
    "create": lambda kind, namespace, _: Request("create", _GROUP, kind.plural, namespace),
    "merge": lambda kind, namespace, name, _: Request("patch", _GROUP, kind.plural, namespace, name),
    "items": _listing,
    "may": lambda *_: Request("create", "authorization.k8s.io", "subjectaccessreviews"),
    "config": lambda kind, namespace, name: Request("get", "", f"{kind.lower()}s", namespace, name),
    # For RBAC, a Namespace is in itself.
    "read_namespace": lambda name: Request("get", "", "namespaces", name, name),
    "annotate_namespace": lambda name, _: Request("patch", "", "namespaces", name, name),
    "lease": lambda namespace, name: Request("get", "coordination.k8s.io", "leases", namespace, name),
    "metrics": lambda: Request("get", "", "/metrics"),
    "bound_namespaces": lambda _: Request("list", "", "namespaces"),
    "helm_secrets": lambda namespace: Request("list", "", "secrets", namespace),
    "token": lambda namespace, name, _: Request("create", "", "serviceaccounts/token", namespace, name),
}
_FOR_EVERYBODY = {"address", "namespace", "own_rules", "whoami"}
_DECIDING = {"approvals": "approve", "review": "review", "signOffs": "sign-off"}
"""The verb that an admission policy requires for an entry in each list. Later commands ask for it beforehand."""


class LimitedApi:
    """Refuses what RBAC would refuse, and remembers each of its answers.

    Without ``rights``, it refuses nothing, and leaves questions to the case: whoever may do all can approve nothing.
    """

    def __init__(self, api: FakeApi, rights: Rights | None) -> None:
        self._api, self._rights = api, rights
        self.answers: dict[Request, bool | None] = {}

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        request = Request(verb, _GROUP, resource, namespace, name)
        if self._rights is None:
            self.answers[request] = None
            return self._api.can_i(verb, resource, namespace, name)
        return self._allows(request)

    def append(self, kind: Any, namespace: str, name: str, field: str, entry: Mapping[str, Any]) -> Any:
        self._require(Request("patch", _GROUP, f"{kind.plural}/status", namespace, name))
        if field in _DECIDING:
            self._require(Request(_DECIDING[field], _GROUP, "approvalroles", namespace, entry["role"]))
        return self._api.append(kind, namespace, name, field, entry)

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._api, name)
        if name in _FOR_EVERYBODY:
            return member

        def limited(*arguments: Any, **named: Any) -> Any:
            self._require(_REQUESTS[name](*arguments, **named))
            return member(*arguments, **named)

        return limited

    def _require(self, request: Request) -> None:
        if not self._allows(request):
            scope = f'in the namespace "{request.namespace}"' if request.namespace else "at the cluster scope"
            message = f'{request.resource} is forbidden: User "alice" cannot {request.verb} it {scope}'
            status = {"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403, "message": message}
            raise refusal(403, json.dumps(status).encode())

    def _allows(self, request: Request) -> bool:
        is_allowed = self._rights is None or self._rights(request)
        self.answers.setdefault(request, is_allowed)
        return is_allowed


def holders(lines: Lines) -> dict[str, Rights]:
    names = (key.removeprefix("holder ") for key in lines if key.startswith("holder "))
    return {name: _rights_of(lines, name) for name in names}


def _rights_of(lines: Lines, holder: str) -> Rights:
    rules = [
        (namespace, [part.split(",") for part in rule.split(":")])
        for role, _, namespace in (binding.partition("@") for binding in lines[f"holder {holder}"])
        for rule in lines[f"role {role}"]
    ]

    @cache
    def allows(request: Request) -> bool:
        asked = (request.verb, request.group, request.resource, request.name)
        return any(
            namespace in ("", request.namespace)
            and all(word in words or "*" in words for word, words in zip(asked, rule, strict=False))
            for namespace, rule in rules
        )

    return allows


@dataclass(frozen=True)
class Outcome:
    exit_code: int
    stdout: str
    objects: Mapping[Any, Any]
    answers: Mapping[Request, bool | None]

    @property
    def refused(self) -> list[str]:
        return sorted({str(request) for request, is_allowed in self.answers.items() if not is_allowed})


class Trial:
    """One case in one output format. It runs again only for rights that answer one of its requests differently."""

    def __init__(self, case: dict[str, Any], output: str) -> None:
        self._case, self._output = case, output
        self.unlimited = self._run(None)
        self._outcomes = [self.unlimited]

    def outcome(self, rights: Rights) -> Outcome:
        for each in self._outcomes:
            if all(rights(request) == answer for request, answer in each.answers.items()):
                return each
        self._outcomes.append(self._run(rights))
        return self._outcomes[-1]

    def _run(self, rights: Rights | None) -> Outcome:
        server = server_of(self._case)
        api = LimitedApi(server, rights)
        result = run_case(self._case, api, self._output)
        return Outcome(result.exit_code, result.stdout, server.objects, api.answers)

    def works(self, rights: Rights, how: str) -> bool:
        """Whether it ends as without limits, leaves the same objects, and prints something if that does."""
        full, limited = self.unlimited, self.outcome(rights)
        printed = limited.stdout == full.stdout if how == "data" else bool(limited.stdout) >= bool(full.stdout)
        return printed and (limited.exit_code, limited.objects) == (full.exit_code, full.objects)


def read(commit: str) -> Lines:
    lines = (line.partition(": ") for line in (FOLDER / f"{commit}.txt").read_text().splitlines())
    return {key: words.split() for key, _, words in lines}


def worked(lines: Lines) -> Iterator[tuple[int, str, str]]:
    """The number of a case, how it worked, and for which holder."""
    for key, words in lines.items():
        if key.startswith("cases "):
            ends = (each.split("-") for each in key.removeprefix("cases ").split(","))
            numbers = [number for each in ends for number in range(int(each[0]), int(each[-1]) + 1)]
            for how, _, holder in (word.partition(":") for word in words):
                yield from ((number, how, holder) for number in numbers)
