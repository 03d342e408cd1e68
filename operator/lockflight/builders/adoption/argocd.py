"""Reads an Application of Argo CD into an ``Origin``: the sources that ``lockflight adopt`` takes over."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import IN_CLUSTER
from lockflight.api.schema import annotation, at, text_at
from lockflight.builders.adoption.origin import (
    Folder,
    GitPath,
    Lookup,
    Origin,
    Parameter,
    Part,
    ValuesFile,
    check_adoptable,
    lost_fields,
    refusal,
    title,
)
from lockflight.builders.release_spec import values_from
from lockflight.policy.targets.deployers.application_sets import generating_set

SYNC_OPTIONS: Final = "argocd.argoproj.io/sync-options"

_REPLACE: Final = "Replace=true"
_LOSSES: Final = {
    "spec.ignoreDifferences": "add it to the new Application, and list the fields in drift.ignore of the Environment",
    "spec.syncPolicy.managedNamespaceMetadata": "the namespace keeps what it has, and nothing maintains that any more",
}
_SAME_IN_KUSTOMIZE: Final = ("namePrefix", "nameSuffix", "namespace", "commonAnnotations", "patches", "components")
_VARIABLE: Final = re.compile(r"\$\$|\$\{(\w+)\}|\$(\w+)")
_IMAGE: Final = re.compile(r"(?:(?P<name>[^=]+)=)?(?P<newName>.+?)(?::(?P<newTag>[^:/@]+))?(?:@(?P<digest>.+))?")


def read_application(obj: Manifest, lookup: Lookup) -> Origin:
    """Return the Application's sources as they were last synced. Raises CliError and click.UsageError."""
    resources = at(obj, "status", "resources") or ()
    inventory = [(each.get("group", ""), each["kind"], each["name"]) for each in resources if not each.get("hook")]
    check_adoptable(obj, inventory)
    destination = obj["spec"].get("destination") or {}
    cluster = (destination.get("server") or "").rstrip("/") or destination.get("name")
    if not cluster:
        raise refusal(obj, "has no cluster in spec.destination: correct that first")
    if obj["spec"].get("sourceHydrator"):
        raise refusal(obj, "uses spec.sourceHydrator: release the hydrated manifests with release create --take-over")
    sources = _synced_sources(obj)
    references = {f"${source['ref']}": source for source in sources if source.get("ref")}
    parts = [_part(obj, source, references) for source in sources if source.get("chart") or source.get("path")]
    if not parts:
        raise refusal(obj, "has no source with a chart or a path")
    owner = generating_set(obj)
    return Origin(
        obj=obj,
        namespace=destination.get("namespace") or "",
        parts=parts,
        inventory=inventory,
        losses=[*lost_fields(obj, _LOSSES), *_further_losses(obj, sources)],
        application_set=lookup("ApplicationSet", obj["metadata"]["namespace"], owner) if owner else None,
        destination="" if cluster in (IN_CLUSTER, f"{IN_CLUSTER}:443", "in-cluster") else cluster,
    )


def tracking_application(obj: Manifest, applications: Sequence[Manifest]) -> tuple[str, str, str] | None:
    """Kind, namespace, and name of the Application that has applied ``obj``, which may be in another cluster."""
    tracked = annotation(obj, "argocd.argoproj.io/tracking-id").partition(":")[0]
    tracked = tracked or text_at(obj, "metadata", "labels", "argocd.argoproj.io/instance")
    home, _, name = (tracked or text_at(obj, "metadata", "labels", "app.kubernetes.io/instance")).rpartition("_")
    for each in applications:
        deploys_here = tracked or at(each, "spec", "destination", "namespace") == obj["metadata"]["namespace"]
        if deploys_here and each["metadata"]["name"] == name and home in ("", each["metadata"]["namespace"]):
            return "application", each["metadata"]["namespace"], name
    return ("application", home or "argocd", name) if tracked else None


def check_pause_lasts(obj: Manifest, applications: Sequence[Manifest]) -> None:
    """Raise CliError if Argo CD delivers ``obj`` by replacing it, which removes what the pause has set."""
    parent = tracking_application(obj, applications)
    if parent is None:
        return
    options = {title(obj): [option.strip() for option in annotation(obj, SYNC_OPTIONS).split(",")]}
    for each in applications:
        if parent[1:] == (each["metadata"]["namespace"], each["metadata"]["name"]):
            options[title({**each, "kind": "Application"})] = at(each, "spec", "syncPolicy", "syncOptions") or []
    if holder := next((holder for holder, own in options.items() if _REPLACE in own), None):
        cause = (
            "is replaced by each sync of Argo CD, which would undo its pause and can delete the workloads: "
            f"remove the sync option {_REPLACE} from the files of {holder}, and wait until that is applied"
        )
        raise refusal(obj, cause)


def _synced_sources(obj: Manifest) -> Sequence[Manifest]:
    """Return each source with the revision that runs. The spec may name a branch or a range, or be ahead."""
    if obj.get("operation"):
        raise refusal(obj, "is being synced: wait until that has ended")
    history = at(obj, "status", "history")
    # Argo CD makes no history entry for objects that were already as Git has them.
    if at(obj, "status", "sync", "status") == "Synced":
        last = {**obj["status"]["sync"], **(at(obj, "status", "sync", "comparedTo") or {})}
    elif history:
        last = history[-1]
    else:
        raise refusal(obj, "has never been synced, so nothing runs: create a stack with lockflight stack init STACK")
    sources = last.get("sources") or [last.get("source") or {}]
    revisions = last.get("revisions") if last.get("sources") else [last.get("revision")]
    if len(revisions or ()) != len(sources) or not all(revisions or ()):
        raise refusal(obj, "does not say which revisions run: sync it once")
    return [{**source, "revision": revision} for source, revision in zip(sources, revisions or (), strict=True)]


def _part(obj: Manifest, source: Manifest, references: Mapping[str, Manifest]) -> Part:
    url, helm, directory = source["repoURL"].rstrip("/"), source.get("helm") or {}, source.get("directory") or {}
    if "plugin" in source or any((directory.get("jsonnet") or {}).values()):
        cause = "uses a plugin or Jsonnet: run that in CI, and release its output with release create --take-over"
        raise refusal(obj, cause)
    place: GitPath | Mapping[str, str]
    if url.startswith("oci://"):
        if not helm and at(obj, "status", "sourceType") != "Helm":
            raise refusal(obj, "deploys an OCI artifact: release its sources with release create --take-over")
        place = {"oci": url, "version": source["targetRevision"], "digest": source["revision"]}
        name = posixpath.basename(url)
    elif name := source.get("chart"):
        where = {"repository": url, "name": name} if "://" in url else {"oci": f"oci://{url}/{name}"}
        place = {**where, "version": source["revision"]}
    else:
        place = GitPath(url, source["revision"], source["path"])
        name = posixpath.basename(posixpath.normpath(source["path"]))
    return Part(
        name=posixpath.basename(name),
        source=place,
        helm_release=helm.get("releaseName") or obj["metadata"]["name"],
        values=list(_values(obj, source, place, references)),
        kustomize=_kustomize(source.get("kustomize") or {}),
        folder=Folder(bool(directory.get("recurse")), directory.get("include", ""), directory.get("exclude", "")),
    )


def _values(
    obj: Manifest, source: Manifest, place: GitPath | Mapping[str, str], references: Mapping[str, Manifest]
) -> Iterator[Mapping[str, Any] | ValuesFile | Parameter]:
    helm = source.get("helm") or {}
    for name in helm.get("valueFiles") or ():
        reference, _, rest = name.partition("/")
        file: GitPath | str = _expanded(obj, source, name) if reference not in references else name
        if "://" in name:
            raise refusal(obj, "reads a values file from a URL or through a plugin: put the values into Git first")
        if reference in references:
            other = references[reference]
            file = GitPath(other["repoURL"], other["revision"], _expanded(obj, source, rest))
        elif isinstance(place, GitPath):
            file = GitPath(place.url, place.revision, posixpath.join(place.path, str(file)).lstrip("/"))
        yield ValuesFile(file, bool(helm.get("ignoreMissingValueFiles")))
    # The object replaces the text. They are not merged.
    if helm.get("valuesObject") is not None:
        yield helm["valuesObject"]
    elif helm.get("values"):
        yield values_from(helm["values"].encode(), f"helm.values of {title(obj)}")
    for parameter in sorted(helm.get("parameters") or (), key=lambda each: bool(each.get("forceString"))):
        value = _expanded(obj, source, parameter.get("value", ""))
        yield Parameter(parameter["name"], value, bool(parameter.get("forceString")))


def _expanded(obj: Manifest, source: Manifest, text: str) -> str:
    """Substitute the variables of Argo CD's build environment in ``text``. Unknown ones become empty."""
    variables = {
        "ARGOCD_APP_NAME": obj["metadata"]["name"],
        "ARGOCD_APP_NAMESPACE": obj["spec"]["destination"].get("namespace", ""),
        "ARGOCD_APP_PROJECT_NAME": obj["spec"].get("project", ""),
        "ARGOCD_APP_REVISION": source["revision"],
        "ARGOCD_APP_REVISION_SHORT": source["revision"][:7],
        "ARGOCD_APP_REVISION_SHORT_8": source["revision"][:8],
        "ARGOCD_APP_SOURCE_PATH": source.get("path", ""),
        "ARGOCD_APP_SOURCE_REPO_URL": source["repoURL"],
        "ARGOCD_APP_SOURCE_TARGET_REVISION": source.get("targetRevision", ""),
    }
    return _VARIABLE.sub(lambda found: "$" if found[0] == "$$" else variables.get(found[1] or found[2], ""), text)


def _kustomize(options: Manifest) -> dict[str, Any]:
    """The options as fields of a kustomization."""
    fields = {key: options.get(key) for key in _SAME_IN_KUSTOMIZE}
    if labels := options.get("commonLabels"):
        fields["labels"] = [
            {
                "pairs": labels,
                "includeSelectors": not options.get("labelWithoutSelector"),
                "includeTemplates": bool(options.get("labelIncludeTemplates")),
            }
        ]
    images = (found.groupdict() for text in options.get("images") or () if (found := _IMAGE.fullmatch(text)))
    fields["images"] = [{"name": each["newName"], **{k: v for k, v in each.items() if v}} for each in images]
    fields["replicas"] = [{"name": each["name"], "count": int(each["count"])} for each in options.get("replicas") or ()]
    return {key: value for key, value in fields.items() if value}


def _further_losses(obj: Manifest, sources: Sequence[Manifest]) -> Iterator[str]:
    if at(obj, "status", "sync", "status") != "Synced":
        yield "it is not in sync: the draft has what was synced last, not what Git has now"
    for source in sources:
        yield from lost_fields(
            source,
            {
                "helm.fileParameters": "add the contents of these files to the values in release.yaml",
                "helm.skipCrds": "the chart's CRDs are applied, too",
                "helm.namespace": "the chart is rendered for the target namespace",
                "kustomize.commonAnnotationsEnvsubst": "variables in the annotations stay as they are written",
            },
        )
