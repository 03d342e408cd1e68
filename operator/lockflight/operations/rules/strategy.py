"""Reads the rules in force, and what is installed around them, for the document of the release process."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import Manifest
from lockflight.insight.audit.record_choice import about_rules
from lockflight.insight.common.document import Document
from lockflight.insight.rules.process.rules import RULE_MODELS, Process, Rule
from lockflight.insight.rules.strategy.document import strategy_document
from lockflight.insight.rules.strategy.installation import Installation
from lockflight.operations.audit.trail import read_trail
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.policy.targets.access.guard import namespace_of

_RBAC: Final = "/apis/rbac.authorization.k8s.io/v1"
_POLICY_BINDINGS: Final = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings"


def process_document(app: Session, stacks: Sequence[str]) -> tuple[Document, ZoneInfo]:
    """The document of these stacks, or of all, and its time zone. Raises CliError.

    It refuses to describe a stack without the rules for all stacks, which would be laxer than what is enforced.
    """
    stacks = [stack for stack in stacks if stack != app.root]
    namespaces = list(dict.fromkeys((app.root, *stacks))) if stacks else [None]

    models: Sequence[type[Rule]] = RULE_MODELS
    try:
        rules = [rule for model in models for namespace in namespaces for rule in list_all(app, model, namespace)]
    except ForbiddenError as error:
        advice = "ask for the ClusterRole lockflight-auditor" if stacks else "name one with -n STACK"
        msg = f"you may not read the rules of {', '.join(filter(None, namespaces)) or 'all stacks'}: {advice} ({error})"
        raise ForbiddenError(msg) from error
    process = Process(rules, app.root, app.now())
    if not process.stages:
        msg = f"{', '.join(stacks) or 'the cluster'} has no environments: name a stack with -n, or a folder with rules"
        raise NotFoundError(msg)
    reader = _Reader(app, sorted({stage.stack for stage in process.stages}))
    controls = (stage.effective.spec.change_control for stage in process.stages)
    systems = None
    if any(control and control.change_system_ref for control in controls):
        systems = reader.if_allowed("the ticket systems", lambda: list_all(app, ChangeSystem, app.root))
    installation = reader.installation()
    unread = [*(f"{kind} {namespace}/{name}" for kind, namespace, name in app.unreadable), *reader.damaged]
    return strategy_document(process, systems or (), unread=unread, installation=installation, is_partial=bool(stacks))


class _Reader:
    """Reads what the person may read, and notes the rest."""

    def __init__(self, app: Session, stacks: Sequence[str]) -> None:
        self._app, self._stacks = app, stacks
        self._forbidden: list[str] = []
        self.damaged: list[str] = []

    def if_allowed[Read](self, what: str, read: Callable[[], Read]) -> Read | None:
        try:
            return read()
        except ForbiddenError:
            self._forbidden.append(what)
        except NotFoundError:
            self.damaged.append(what)
        return None

    def installation(self) -> Installation:
        api = self._app.api
        records = self.if_allowed("the audit trail", self._records)
        return Installation(
            rbac=self.if_allowed("who holds which role", lambda: list(self._rbac())),
            policy_bindings=self.if_allowed("the admission policies", lambda: api.items(_POLICY_BINDINGS)),
            namespaces=self.if_allowed(
                "the namespaces", lambda: [namespace_of(each["metadata"]) for each in api.items("/api/v1/namespaces")]
            ),
            records=records,
            forbidden=self._forbidden,
        )

    def _records(self) -> list[AuditRecord]:
        trail = read_trail(self._app, self._app.root, None, self._stacks, about_rules, subjects=())
        self.damaged += [f"AuditRecord {each.record}" for each in trail.unreadable]
        return [record for chain in trail.chains.values() for record in chain]

    def _rbac(self) -> Iterator[Manifest]:
        lists = [(kind, _RBAC) for kind in ("ClusterRole", "ClusterRoleBinding")]
        for namespace in (self._app.root, *self._stacks):
            lists += [(kind, f"{_RBAC}/namespaces/{namespace}") for kind in ("Role", "RoleBinding")]
        for kind, path in lists:
            yield from ({**each, "kind": kind} for each in self._app.api.items(f"{path}/{kind.lower()}s"))
