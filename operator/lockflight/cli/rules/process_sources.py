"""Reads a company's rules, and who has which role, from files and from the cluster, for the ``process`` commands.

A ``Source`` is one file or the cluster. A file may have manifests, or values of the chart lockflight-stack, which are
rendered with Helm. Later sources replace earlier ones, which gives the state after the files are applied.
"""

import re
import shlex
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final, cast

import click
from pydantic import ValidationError

from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import API_VERSION, GROUP, STACK_LABEL, Manifest
from lockflight.api.in_force import as_written
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import Living
from lockflight.api.text import text_of
from lockflight.assets import asset
from lockflight.cli.app import App
from lockflight.cli.approvals.rights import RBAC, subjects_with_right
from lockflight.cli.rules.stack import render_roles, render_stack
from lockflight.insight.rules.process.conflicts import Holder, RuleConflict
from lockflight.insight.rules.process.rules import RULE_MODELS, Rule, RuleKey, key_of, name_of
from lockflight.memory import files
from lockflight.operations.common.errors import USAGE, CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import first_problem, list_all
from lockflight.policy.changes.ticket_roles import how_to_name_members, unprovable_roles
from lockflight.policy.common.typed_file import Document, describe_mistake, describe_repeated_keys, read_json, read_yaml
from lockflight.policy.common.yaml import YamlError, read_document, read_documents
from lockflight.policy.plans.replacing import selector_matches
from lockflight.policy.rules.unknown_names import FIELDS
from lockflight.readers.crd_schema import validate
from lockflight.writers.notes import warn_of_file

STANDARD_INPUT: Final = "-"
_MAX_BYTES: Final = 16 * 1024 * 1024
_SUFFIXES: Final = (".json", ".yaml", ".yml")
_MANIFEST_KEY: Final = re.compile(r"""\b(apiVersion|kind)["']?\s*:""")
_RULE_KINDS: Final[Mapping[str, type[Rule]]] = {model.__name__: model for model in RULE_MODELS}
_ROLE_KINDS: Final = ("ClusterRole", "Role")
_BINDING_KINDS: Final = ("ClusterRoleBinding", "RoleBinding")
_BOARDS: Final = {"cab": "lockflight-cab", "emergencyCab": "lockflight-emergency-cab"}
"""The ClusterRoles behind ``people`` and ``roles`` in the values of the chart lockflight."""
_OUTLINE: Final = {"kind": (str, "Environment"), "metadata": (dict, "{name: uat}"), "stack": (str, "payments")}
_RELEASERS: Final = ("lockflight-release-manager", "lockflight-train-manager")


class InvalidFileError(CliError):
    """A file cannot be used. The command line is right, so its usage is not shown."""

    exit_code = USAGE


@dataclass(slots=True)
class Source:
    """What one file, or the cluster, contains."""

    name: str
    rules: dict[RuleKey, Rule] = field(default_factory=dict)
    rbac: dict[RuleKey, Manifest] = field(default_factory=dict)
    stack: str | None = None
    """Set if the file has values for the chart lockflight-stack."""
    namespaces: dict[str, str] = field(default_factory=dict)
    """The stack that each namespace belongs to."""
    can_be_applied: bool = False
    change_systems: dict[str, ChangeSystem] = field(default_factory=dict)
    findings: list[RuleConflict] = field(default_factory=list)
    """The rules of the CRDs that its objects break."""
    assumed_namespace: str | None = None
    """Set if an object names no namespace."""
    repeated_keys: Sequence[str] = ()
    """A sentence about each."""
    others: list[Living] = field(default_factory=list)
    """The objects that hold no rules, but have names to check."""
    config_maps: dict[tuple[str, str], Manifest] = field(default_factory=dict)
    """By namespace and name."""

    def objects(self) -> list[Living]:
        """Its rules and its other objects."""
        return [*self.rules.values(), *self.change_systems.values(), *self.others]

    def apply_command(self, root: str) -> str:
        """The command that applies the file."""
        file = shlex.quote(self.name)
        if self.stack is None:
            namespace = ["-n", self.assumed_namespace] if self.assumed_namespace else []
            return shlex.join(["kubectl", "apply", "-f", self.name, *namespace])
        return f'helm upgrade --install {self.stack} "$(lockflight chart lockflight-stack)" -n {root} -f {file}'

    def differs_from(self, cluster: Source) -> bool:
        """Whether applying it would change a rule or, as far as they could be read, who has a role."""
        if any(key not in cluster.rules or cluster.rules[key].spec != rule.spec for key, rule in self.rules.items()):
            return True
        bindings = {key: each for key, each in self.rbac.items() if key[0] in _BINDING_KINDS and cluster.rbac}
        return any(_subjects(each) != _subjects(cluster.rbac.get(key, {})) for key, each in bindings.items())


def _subjects(binding: Manifest) -> set[tuple[str, str]]:
    return {(subject["kind"], subject["name"]) for subject in binding.get("subjects") or ()}


# Files


def read_files(
    paths: Sequence[str], root: str, helm: str | None, namespace: str | None, *, warns: bool = True
) -> list[Source]:
    """What these files and folders contain. Raises InvalidFileError, also if that is nothing.

    ``warns`` is False if the caller reports repeated keys itself.
    """
    sources = [parse_source(name, text, root, helm, namespace) for name, text in read_texts(paths).items()]
    for source in sources if warns else ():
        warn_of_file(source.name, source.repeated_keys)
    if paths and not any(source.rules or source.rbac or source.change_systems for source in sources):
        msg = f"{', '.join(paths)} has no rules: name the folder that lockflight process init FOLDER --team NAME wrote"
        raise InvalidFileError(msg)
    return sources


def read_texts(paths: Sequence[str]) -> dict[str, bytes]:
    """The YAML and JSON files in these files and folders, by path. Raises InvalidFileError."""
    texts: dict[str, bytes] = {}
    for given in paths:
        path = Path(given)
        with _reading(given):
            if given == STANDARD_INPUT:
                texts[given] = files.read(sys.stdin.buffer, _MAX_BYTES)
            elif path.is_dir():
                texts.update(_read_folder(path))
            else:
                texts[str(path)] = files.read(path, _MAX_BYTES)
    return texts


@contextmanager
def _reading(name: str | Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        msg = f"{error.filename or name} cannot be read: {error.strerror}"
        raise InvalidFileError(msg) from error


def _read_folder(folder: Path) -> Iterator[tuple[str, bytes]]:
    """What kubectl would apply of a folder, and of each subfolder that is not hidden."""
    for path in sorted(folder.iterdir()):
        is_hidden = path.name.startswith(".")
        if path.is_dir():
            if not is_hidden and not path.is_symlink():
                yield from _read_folder(path)
        elif path.name.endswith(_SUFFIXES):
            with _reading(path):
                content = files.read(path, _MAX_BYTES)
            # Other tools keep their settings in such files, in dialects of their own.
            may_be_settings = is_hidden or path.suffix == ".json"
            if not may_be_settings or _MANIFEST_KEY.search(text_of(content, errors="replace")):
                yield str(path), content


def parse_source(name: str, content: bytes, root: str, helm: str | None, namespace: str | None = None) -> Source:
    """The manifests or chart values in a file. Without ``helm``, values of stacks are left out.

    ``namespace`` is for objects that name none. Raises InvalidFileError if the file is invalid, or if Helm is missing.
    """
    source = Source(name)
    try:
        documents = _documents(content)
    except YamlError as error:
        raise InvalidFileError(describe_mistake(name, error)) from error
    for document in documents:
        _check_outline(name, document)
        try:
            for manifest in _manifests(source, document.value, root, helm):
                _add(source, _place(source, manifest, namespace))
        except (AttributeError, KeyError, TypeError, YamlError) as error:
            problem = f"lacks the field {error}" if isinstance(error, KeyError) else f"has a wrong value: {error}"
            msg = f"{document.place(name)}: the object that begins here {problem}"
            raise InvalidFileError(msg) from error
    if source.can_be_applied or source.rbac:
        source.repeated_keys = describe_repeated_keys(documents)
    source.can_be_applied &= name != STANDARD_INPUT
    return source


def _documents(content: bytes) -> list[Document]:
    """Parse JSON or else YAML, whatever the name of the file is, as kubectl does."""
    with suppress(YamlError):
        return read_json(content)
    return read_yaml(content)


def _check_outline(name: str, document: Document) -> None:
    """Raise InvalidFileError unless the fields that tell what a document is, such as ``kind``, are valid."""
    value = document.value if isinstance(document.value, dict) else {}
    fields = ["stack"] if "stack" in value or "environments" in value else []
    if "kind" in value or "apiVersion" in value:
        fields = ["kind", "metadata"] if value.get("metadata") else ["kind"]
    for key in fields:
        expected, example = _OUTLINE[key]
        if not isinstance(value.get(key), expected):
            state = "is missing" if key not in value else "is empty" if value[key] is None else "has the wrong type"
            msg = f"{document.place(name, key)}: {key} {state}: write it as in {key}: {example}"
            raise InvalidFileError(msg)


def _items(document: Manifest) -> list[Manifest]:
    """The objects in a list, or the object itself. Those in a FreezeWindowList need not repeat their kind."""
    if not document["kind"].endswith("List") or "items" not in document:
        return [document]
    implied = {"apiVersion": document.get("apiVersion"), "kind": document["kind"].removesuffix("List")}
    return [
        each
        for item in document["items"] or ()
        for each in _items(implied | item if implied["kind"] and "kind" not in item else item)
    ]


def _place(source: Source, manifest: Manifest, namespace: str | None) -> Manifest:
    metadata = manifest.get("metadata") or {}
    needs_namespace = manifest["kind"] in ("ConfigMap", "Role", "RoleBinding") or _is_for_lockflight(manifest)
    if namespace is None or not needs_namespace or metadata.get("namespace"):
        return manifest
    source.assumed_namespace = namespace
    return {**manifest, "metadata": {**metadata, "namespace": namespace}}


def _is_for_lockflight(manifest: Manifest) -> bool:
    """Whether it is one of our kinds, even with a typo in its apiVersion. Other products have kinds of these names."""
    group = str(manifest.get("apiVersion")).rpartition("/")[0]
    is_mistaken = not group or bool(get_close_matches(group.lower(), [GROUP], cutoff=0.75))
    return group == GROUP or (manifest["kind"] in BY_NAME and is_mistaken)


def _manifests(source: Source, document: Any, root: str, helm: str | None) -> Sequence[Manifest]:
    if not isinstance(document, dict):
        return ()
    if "kind" in document or "apiVersion" in document:
        source.can_be_applied = True
        return _items(document)
    if "stack" not in document and "environments" not in document:
        return list(_boards(document))
    source.stack, source.can_be_applied = document["stack"], True
    if helm is None:
        return ()
    try:
        return [each for each in read_documents(render_stack(helm, root, document)) if each]
    except click.ClickException as error:
        is_installed = shutil.which(helm) is not None
        problem = error.format_message() if is_installed else f"{helm} was not found: install Helm, or give --helm"
        msg = f"{source.name}: {problem}"
        raise InvalidFileError(msg) from error


def _boards(values: Mapping[str, Any]) -> Iterator[Manifest]:
    """The RBAC objects with which the chart lockflight lets the two boards approve, given these values."""
    for board, name in _BOARDS.items():
        if subjects := (values.get("people") or {}).get(board):
            role_ref = {"kind": "ClusterRole", "name": name}
            yield {"kind": "ClusterRoleBinding", "metadata": {"name": name}, "roleRef": role_ref, "subjects": subjects}
        if roles := (values.get("roles") or {}).get(board):
            rule = {"apiGroups": [GROUP], "resources": ["approvalroles"], "resourceNames": roles, "verbs": ["approve"]}
            yield {"kind": "ClusterRole", "metadata": {"name": name}, "rules": [rule]}


def _add(source: Source, manifest: Manifest) -> None:
    kind, metadata = manifest["kind"], manifest.get("metadata") or {}
    if kind in (*_ROLE_KINDS, *_BINDING_KINDS):
        if kind in _BINDING_KINDS and not _is_valid_binding(manifest):
            msg = f"{source.name}: {kind} {metadata['name']}: its roleRef and each subject need a kind and a name"
            raise InvalidFileError(msg)
        source.rbac[kind, metadata.get("namespace", ""), metadata["name"]] = manifest
    elif kind == "ConfigMap":
        source.config_maps[metadata.get("namespace", ""), metadata.get("name", "")] = manifest
    elif kind == "Namespace" and STACK_LABEL in (labels := metadata.get("labels") or {}):
        source.namespaces[metadata["name"]] = labels[STACK_LABEL]
    elif _is_for_lockflight(manifest):
        try:
            _add_valid(source, _validated(source, manifest))
        except ValidationError as error:
            raise _invalid(source, manifest, [first_problem(error)]) from error


def _add_valid(source: Source, manifest: Manifest) -> None:
    if manifest["kind"] == "ChangeSystem":
        metadata = {"namespace": "", **manifest["metadata"]}
        system = ChangeSystem.model_validate({**manifest, "metadata": metadata, "status": {}})
        source.change_systems[system.metadata.name] = system
    elif manifest["kind"] in _RULE_KINDS:
        rule: Rule = _RULE_KINDS[manifest["kind"]].model_validate({**manifest, "status": {}})
        if key_of(rule) in source.rules:
            msg = f"{source.name} has {name_of(rule)} twice: remove one"
            raise InvalidFileError(msg)
        source.rules[key_of(rule)] = rule
    elif manifest["kind"] in FIELDS:
        metadata = {"namespace": "", **manifest["metadata"]}
        # The schema has accepted it, and a check of its names must not refuse it.
        with suppress(ValidationError):
            obj = BY_NAME[manifest["kind"]].model.model_validate({**manifest, "metadata": metadata, "status": {}})
            source.others.append(cast("Living", obj))


def _is_valid_binding(binding: Manifest) -> bool:
    references = (binding.get("roleRef"), *(binding.get("subjects") or ()))
    return all(
        isinstance(each, dict) and isinstance(each.get("kind"), str) and isinstance(each.get("name"), str)
        for each in references
    )


def _validated(source: Source, manifest: Manifest) -> Manifest:
    """The object as the API server reads it. Broken rules become findings. Raises InvalidFileError."""
    kind = manifest["kind"]
    if kind not in BY_NAME:
        msg = f"{source.name}: there is no kind {kind}: rules are {', '.join(_RULE_KINDS)}"
        raise InvalidFileError(msg)
    if manifest.get("apiVersion") != API_VERSION:
        raise _invalid(source, manifest, [f"apiVersion: it has to be {API_VERSION}"])
    result = validate(manifest)
    if result.invalid_fields:
        raise _invalid(source, manifest, result.invalid_fields)
    metadata = manifest["metadata"]
    name = f"{kind} {metadata.get('namespace', '')}/{metadata['name']}"
    source.findings += [RuleConflict(name, f"{source.name} cannot be applied: {each}") for each in result.broken_rules]
    return result.manifest


def _invalid(source: Source, manifest: Manifest, problems: Sequence[str]) -> InvalidFileError:
    name = (manifest.get("metadata") or {}).get("name", "without a name")
    return InvalidFileError("\n".join(f"{source.name}: {manifest['kind']} {name}: {each}" for each in problems))


def contradictions(sources: Sequence[Source]) -> Iterator[RuleConflict]:
    """Rules and namespaces that two files define differently."""
    rules: dict[RuleKey, Source] = {}
    namespaces: dict[str, Source] = {}
    for source in sources:
        for key, rule in source.rules.items():
            first = rules.setdefault(key, source)
            if first.rules[key].spec != rule.spec:
                yield RuleConflict(
                    name_of(rule), f"{first.name} and {source.name} define it differently: keep only one"
                )
        for name, stack in source.namespaces.items():
            owner = namespaces.setdefault(name, source).namespaces[name]
            if owner != stack:
                advice = "rename one, or set spec.target.namespace of its environment"
                yield RuleConflict(f"Namespace {name}", f"both the stacks {owner} and {stack} use it: {advice}")


# The cluster


def list_rules(app: App) -> list[Rule]:
    """The rules of all namespaces as they are written, approved or not. Raises CliError."""
    return [as_written(rule) for model in _RULE_KINDS.values() for rule in list_all(app, model, None)]


def read_cluster(app: App) -> Source:
    """The rules of all namespaces, and RBAC if the caller may read it. Raises CliError."""
    cluster = Source("the cluster", {key_of(rule): rule for rule in list_rules(app)})
    with suppress(ForbiddenError, NotFoundError):
        cluster.change_systems = {each.metadata.name: as_written(each) for each in list_all(app, ChangeSystem, None)}
    try:
        for kind in (*_ROLE_KINDS, *_BINDING_KINDS):
            for item in app.api.items(f"{RBAC}/{kind.lower()}s"):
                _add(cluster, {**item, "kind": kind})
    except ForbiddenError:
        cluster.rbac.clear()
    return cluster


def roles_without_members(sources: Iterable[Source]) -> Iterator[RuleConflict]:
    """Roles in which no approval from a ticket would count. Later sources replace earlier ones."""
    systems = {name: system for source in sources for name, system in source.change_systems.items()}
    for name, system in systems.items():
        if roles := unprovable_roles(system.spec):
            message = f"nothing says who holds the role {' or '.join(roles)}: {how_to_name_members(system.spec, roles)}"
            yield RuleConflict(f"ChangeSystem {name}", message)


def rules_after_applying(cluster: Source | None, sources: Sequence[Source], now: datetime) -> list[Rule]:
    """The rules of the cluster, once the files are applied to it."""
    rules = dict(cluster.rules) if cluster else {}
    for key, rule in (each for source in sources for each in source.rules.items()):
        stored = rules.get(key)
        if stored is None:
            metadata = rule.metadata.with_fields(uid="/".join(key), creation_timestamp=now)
            rules[key] = rule.with_fields(metadata=metadata)
        elif stored.spec != rule.spec:
            metadata = stored.metadata.with_fields(generation=stored.metadata.generation + 1)
            rules[key] = stored.with_fields(metadata=metadata, spec=rule.spec)
    return list(rules.values())


def rbac_after_applying(sources: Sequence[Source], root: str, helm: str) -> list[Manifest] | None:
    """The roles and bindings of the files and of the chart lockflight; None if Helm cannot render that."""
    chart = Source("the chart lockflight")
    try:
        for manifest in filter(None, read_documents(render_roles(helm, root))):
            _add(chart, manifest)
    except click.ClickException:
        return None
    objects = {key: manifest for source in (chart, *sources) for key, manifest in source.rbac.items()}
    roles = [each for each in objects.values() if each["kind"] == "ClusterRole"]
    return [_aggregated(each, roles) if "aggregationRule" in each else each for each in objects.values()]


def _aggregated(role: Manifest, roles: Sequence[Manifest]) -> Manifest:
    """Return an aggregated ClusterRole with the rules that the cluster would fill in."""
    selectors = role["aggregationRule"].get("clusterRoleSelectors") or ()
    parts = (
        each
        for each in roles
        if any(selector_matches(selector, each["metadata"].get("labels") or {}) for selector in selectors)
    )
    return {**role, "rules": [rule for part in parts for rule in part.get("rules") or ()]}


class Roles:
    """Who has which role according to RBAC objects. Later sources replace the objects of earlier ones."""

    def __init__(self, sources: Sequence[Source]) -> None:
        """The ClusterRoles of the chart lockflight need not be among them."""
        defaults = Source("the chart lockflight")
        for manifest in _boards(read_document((asset("charts/lockflight") / "values.yaml").read_text())):
            _add(defaults, manifest)
        objects = {key: manifest for source in (defaults, *sources) for key, manifest in source.rbac.items()}
        self._roles: dict[str, dict[tuple[str, str], Manifest]] = {}
        self._bindings: dict[str, list[Manifest]] = {}
        for (kind, namespace, name), manifest in objects.items():
            if kind in _ROLE_KINDS:
                self._roles.setdefault(namespace, {})[kind, name] = manifest
            else:
                self._bindings.setdefault(namespace, []).append(manifest)

    def defined_in(self, *namespaces: str) -> list[Manifest]:
        """The Roles of these namespaces, and all ClusterRoles."""
        return [role for namespace in ("", *namespaces) for role in self._roles.get(namespace, {}).values()]

    def holders(self, namespace: str, verb: str, role: str) -> list[Holder]:
        """The users and groups that may decide in a role."""
        bindings = [*self._bindings.get("", ()), *self._bindings.get(namespace, ())]
        roles = self._roles.get("", {}) | self._roles.get(namespace, {})
        releasers = {
            subject for each in bindings if each["roleRef"]["name"] in _RELEASERS for subject in _subjects(each)
        }
        return [
            Holder(subject.name, subject.kind == "Group", (subject.kind, subject.name) in releasers)
            for subject in subjects_with_right(bindings, roles, verb, role)
        ]
