"""Checks that an Argo CD ApplicationSet leaves alone the Applications that Lockflight deploys with, and words the fix.

Lockflight deploys by "pinning": it writes the digest of the approved objects into the Application's source. The set's
controller would replace the spec, labels, annotations, and finalizers with those of its template (argoproj/argo-cd:
applicationset/controllers/applicationset_controller.go). An admission policy refuses that, and the set then stays in
error. So the set needs settings such as ``ignoreApplicationDifferences``.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Manifest
from lockflight.api.deployer import CONSENT_ANNOTATION, PIN_ANNOTATION
from lockflight.api.schema import annotation, at, text_at
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.deployers.objects import Site, ToolKind, describe

APPLICATION_SET: Final = ToolKind("argoproj.io/v1alpha1", "ApplicationSet", "applicationsets")
SOURCE: Final = "/spec/source"
KEEPS_RESOURCES: Final = "syncPolicy: {preserveResourcesOnDeletion: true}"
KEEPS_APPLICATIONS: Final = "syncPolicy: {applicationsSync: create-update}"

_DELETES_RESOURCES: Final = "resources-finalizer.argocd.argoproj.io"


def generating_set(application: Manifest) -> str:
    """The name of the ApplicationSet that owns an Application, and is in its namespace; empty if there is none."""
    owners = at(application, "metadata", "ownerReferences") or ()
    return next((str(owner["name"]) for owner in owners if owner.get("kind") == APPLICATION_SET.kind), "")


def set_problem(site: Site, application: Manifest, application_set: Manifest) -> PlanProblem | None:
    """Why the set would take a pin back, or delete what runs together with its Application."""
    fix = set_fix(site, application, application_set)
    return PlanProblem(reasons.TOOL_OBJECT_INVALID, f"{threat(application, application_set)}: {fix}") if fix else None


def threat(application: Manifest, application_set: Manifest) -> str:
    """Say what the set would do to the Application unless it is fixed."""
    what, name = describe(APPLICATION_SET, application_set), text_at(application, "metadata", "name")
    return f"{what} would overwrite Application {name}, or delete what it deploys"


def set_fix(site: Site, application: Manifest, application_set: Manifest) -> str:
    """The lines that the set lacks, and those that it must not have; empty if it is fine."""
    spec, name = application_set.get("spec") or {}, text_at(application, "metadata", "name")
    lines, removals = [], []
    if at(spec, "syncPolicy", "applicationsSync") not in ("create-only", "create-delete"):
        # Marks that somebody has put on the Application itself.
        text = json.dumps(spec)
        labels = [key for key in site.tool.labels(site.namespace) if key not in text]
        annotations = [PIN_ANNOTATION, *([] if CONSENT_ANNOTATION in text else [CONSENT_ANNOTATION])]
        lines += _preserving(spec, annotations, labels)
        lines += _ignoring(spec, [name], list(_pinned_fields(site, application, spec)))
    if _deletes_resources(at(spec, "template") or {}):
        removals.append(f"{_DELETES_RESOURCES} from its template")
    if _deletes_resources(application) and not at(spec, "syncPolicy", "preserveResourcesOnDeletion"):
        lines.append(KEEPS_RESOURCES)
    if at(spec, "strategy", "type") == "RollingSync":
        removals.append("spec.strategy, which starts syncs and turns self-healing off")
    additions = [f"add to its spec {', '.join(lines)}"] if lines else []
    return "; ".join([*additions, *(f"remove {each}" for each in removals)])


def lines_for_pins(application_set: Manifest, names: Sequence[str]) -> list[str]:
    """Return the lines that the set's spec lacks for new Applications as ``stack tool-objects`` prints them."""
    spec = application_set.get("spec") or {}
    lines = _preserving(spec, [PIN_ANNOTATION], [])
    lines += _ignoring(spec, names, [SOURCE])
    return lines if at(spec, "syncPolicy", "preserveResourcesOnDeletion") else [*lines, KEEPS_RESOURCES]


def may_delete(application_set: Manifest) -> bool:
    """Whether the set deletes an Application as soon as its generators no longer produce it."""
    return at(application_set, "spec", "syncPolicy", "applicationsSync") not in ("create-only", "create-update")


def _deletes_resources(application: Manifest) -> bool:
    return any(each.startswith(_DELETES_RESOURCES) for each in at(application, "metadata", "finalizers") or ())


def _pinned_fields(site: Site, application: Manifest, spec: Manifest) -> Iterator[str]:
    """Yield the JSON pointers at which a pin makes the Application differ from the set's template.

    The Application is checked too, because before the pin, it shows what the template's placeholders become.
    """
    template = at(spec, "template", "spec") or {}
    wanted = {"repoURL": site.tool.repository, "path": "."}
    sources = [each.get("source") or {} for each in (template, application["spec"])]
    differs = any(
        key != "targetRevision" and "{{" not in str(value) and value != wanted.get(key)
        for source in sources
        for key, value in source.items()
    )
    only_revision = f"{SOURCE}/targetRevision"
    is_enough = all(sources) and not differs and only_revision in _ignored(spec, application["metadata"]["name"])
    yield only_revision if is_enough else SOURCE
    if template.get("sources") or application["spec"].get("sources"):
        yield "/spec/sources"
    projects = (text_at(each, "project") for each in (template, application["spec"]))
    if any(project not in ("", site.project) and "{{" not in project for project in projects):
        yield "/spec/project"


def _preserving(spec: Manifest, annotations: Sequence[str], labels: Sequence[str]) -> list[str]:
    missing = (
        (field, [key for key in keys if key not in (at(spec, "preservedFields", field) or ())])
        for field, keys in (("annotations", annotations), ("labels", labels))
    )
    fields = ", ".join(f"{field}: [{', '.join(keys)}]" for field, keys in missing if keys)
    return [f"preservedFields: {{{fields}}}"] if fields else []


def _ignoring(spec: Manifest, names: Sequence[str], pointers: Sequence[str]) -> list[str]:
    # A rule without a name would also freeze the sources of the set's Applications that Lockflight does not pin.
    is_only_for_pins = bool(annotation(at(spec, "template") or {}, CONSENT_ANNOTATION))
    rules = {}
    for name in names:
        if missing := ", ".join(pointer for pointer in pointers if pointer not in _ignored(spec, name)):
            rules[f"{{{'' if is_only_for_pins else f'name: {name}, '}jsonPointers: [{missing}]}}"] = name
    return [f"ignoreApplicationDifferences: [{', '.join(rules)}]"] if rules else []


def _ignored(spec: Manifest, name: str) -> set[str]:
    """The JSON pointers of the rules for an Application, including jq paths that only name a field."""
    rules = [rule for rule in spec.get("ignoreApplicationDifferences") or () if rule.get("name") in (None, "", name)]
    pointers = {pointer for rule in rules for pointer in rule.get("jsonPointers") or ()}
    return pointers | {path.strip().replace(".", "/") for rule in rules for path in rule.get("jqPathExpressions") or ()}
