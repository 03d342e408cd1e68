"""Reads Flux's Kustomization or HelmRelease into an ``Origin``: the sources that ``lockflight adopt`` takes over."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from lockflight.api.common import CHART_VERSION, Manifest
from lockflight.api.schema import at
from lockflight.builders.adoption.helm_record import HelmRecord, leaves, read_record, split_values
from lockflight.builders.adoption.origin import (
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
from lockflight.builders.adoption.texts import with_parameter
from lockflight.builders.release_spec import values_from
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.policy.promotions.status_text import join_names

_ORDER: Final = "components are deployed in their order, and other applications belong in requires of the Release"
_KUSTOMIZATION_LOSSES: Final = {
    "spec.dependsOn": _ORDER,
    "spec.healthChecks": "Lockflight waits for the release's own objects: check others with a verification",
    "spec.healthCheckExprs": "Lockflight judges readiness itself: check more with a verification",
    "spec.force": "name objects whose immutable fields change in replace of the Release",
    "spec.decryption": "nothing is decrypted: use an ExternalSecret or a SealedSecret",
}
_HELM_LOSSES: Final = {
    "spec.dependsOn": _ORDER,
    "spec.driftDetection.ignore": "list the fields in drift.ignore of the Environment",
    "spec.test.enable": "add a verification with helmTest to the Environment",
    "spec.upgrade.disableHooks": "the chart's hooks run from now on: turn them off through its values",
    "spec.upgrade.force": "name objects whose immutable fields change in replace of the Release",
    "spec.healthCheckExprs": "Lockflight judges readiness itself: check more with a verification",
}
_SAME_IN_KUSTOMIZE: Final = ("namePrefix", "nameSuffix", "patches", "images", "components")
_CONTENT_SUFFIX: Final = re.compile(r"\+[0-9a-f]{12}$")
"""What Flux appends to the version of a chart from an OCIRepository."""


def read_kustomization(obj: Manifest, lookup: Lookup) -> Origin:
    """The folder at the commit that was applied last. Raises CliError."""
    spec, name = obj["spec"], obj["metadata"]["name"]
    # NAMESPACE_NAME_GROUP_KIND, with __ for a colon in the name.
    ids = (each["id"].partition("_")[2].rsplit("_", 2) for each in at(obj, "status", "inventory", "entries") or ())
    inventory = [(group, kind, each.replace("__", ":")) for each, group, kind in ids]
    _check(obj, inventory)
    if spec["sourceRef"]["kind"] != "GitRepository":
        cause = f"deploys from a source of kind {spec['sourceRef']['kind']}, not from Git: release the files with "
        raise refusal(obj, f"{cause}release create --take-over")
    revision = at(obj, "status", "lastAppliedRevision")
    if not revision:
        raise refusal(obj, "has applied nothing yet: create a stack with lockflight stack init STACK")
    source = _referenced(obj, spec["sourceRef"], lookup)
    kustomize = {key: spec.get(key) for key in _SAME_IN_KUSTOMIZE} | {"namespace": spec.get("targetNamespace")}
    references = at(spec, "postBuild", "substituteFrom") or ()
    secrets = [each["name"] for each in references if each["kind"] == "Secret"]
    variables = {key: value for each in references for key, value in _config_map(obj, each, lookup).items()}
    variables |= at(spec, "postBuild", "substitute") or {}
    part = Part(
        name=name,
        source=GitPath(source["spec"]["url"], _commit(revision), spec.get("path") or "."),
        kustomize={key: value for key, value in kustomize.items() if value},
        common_metadata=spec.get("commonMetadata") or {},
        variables=variables if variables or secrets else None,
        secrets_with_variables=secrets,
    )
    losses = [
        *lost_fields(obj, _KUSTOMIZATION_LOSSES),
        *lost_fields(source, dict.fromkeys(("spec.ignore", "spec.include"), f"{title(source)} is read without it")),
    ]
    namespace = spec.get("targetNamespace") or ""
    return Origin(obj=obj, namespace=namespace, parts=[part], inventory=inventory, losses=losses)


def read_helm_release(obj: Manifest, lookup: Lookup) -> Origin:
    """The chart in the version that is deployed. Raises CliError and click.UsageError."""
    spec, namespace = obj["spec"], obj["metadata"]["namespace"]
    _check(obj, [])
    deployed = next((each for each in at(obj, "status", "history") or () if each.get("status") == "deployed"), None)
    if deployed is None:
        raise refusal(obj, "has no deployed revision in status.history: repair it first, and use Flux 2.2 or later")
    source, files = _chart(obj, deployed, lookup)
    target = deployed.get("namespace") or spec.get("targetNamespace") or namespace
    storage = at(obj, "status", "storageNamespace") or spec.get("storageNamespace") or namespace
    layers = [*_values_from(obj, lookup, targeted=False), spec.get("values") or {}]
    layers += _values_from(obj, lookup, targeted=True)
    secrets = list(dict.fromkeys(each["name"] for each in spec.get("valuesFrom") or () if each["kind"] == "Secret"))
    part = Part(
        name=obj["metadata"]["name"],
        source=source,
        helm_release=deployed["name"],
        values=[*files, *layers],
        record=_record(deployed, storage, lookup),
        is_post_rendered=bool(spec.get("postRenderers") or spec.get("commonMetadata")),
    )
    if part.record is None:
        losses = list(_losses_without_record(secrets, storage, target))
    else:
        public = [with_parameter({}, each) if isinstance(each, Parameter) else each for each in layers]
        known, others = split_values(part.record.values, public)
        values = known if secrets else part.record.values
        part = replace(part, values=[*files, values], secret_values=others if secrets else {})
        losses = list(_remarks_on_values(secrets, others))
    return Origin(obj=obj, namespace=target, parts=[part], losses=[*lost_fields(obj, _HELM_LOSSES), *losses])


def _record(deployed: Manifest, storage: str, lookup: Lookup) -> HelmRecord | None:
    """Read Helm's stored revision, if allowed. It has the values that run; the spec may be ahead after a failure."""
    if "version" in deployed:
        with suppress(ForbiddenError, NotFoundError):
            return read_record(
                lookup("Secret", storage, f"sh.helm.release.v1.{deployed['name']}.v{deployed['version']}")
            )
    return None


def _losses_without_record(secrets: Sequence[str], storage: str, target: str) -> Iterator[str]:
    if secrets:
        yield f"values from Secret {', '.join(secrets)} are missing"
    if storage != target:
        yield f"Helm's history stays in namespace {storage}, and is not copied"
    yield (
        "Helm's record cannot be read, so it is not known whether the draft is what runs: run this again with the "
        f"permission to get Secrets in {storage}"
    )


def _remarks_on_values(secrets: Sequence[str], others: Mapping[str, Any]) -> Iterator[str]:
    """Say where ``others`` go: the values that run, but are neither in the spec nor in a ConfigMap."""
    paths = join_names((path for path, _ in leaves(others)), 8)
    if others and secrets:
        yield (
            f"{paths} from Secret {', '.join(secrets)} are copied to a Secret in valuesFrom of the Environment: from "
            "now on, change them there"
        )
    elif others:
        yield f"its spec is ahead of what runs. The Release has the running {paths}: check that none of them is secret"


def _check(obj: Manifest, inventory: list[tuple[str, str, str]]) -> None:
    check_adoptable(obj, inventory)
    if obj["spec"].get("kubeConfig"):
        raise refusal(obj, "deploys to another cluster, but Flux has to run in the target cluster: see docs/adopt.md")


def _referenced(obj: Manifest, reference: Manifest, lookup: Lookup) -> Manifest:
    return lookup(reference["kind"], reference.get("namespace") or obj["metadata"]["namespace"], reference["name"])


def _commit(revision: str) -> str:
    """Return the commit of a revision, which is ``main@sha1:COMMIT``, or ``main/COMMIT`` before Flux 2.0."""
    return re.split("[:/]", revision)[-1]


def _config_map(obj: Manifest, reference: Manifest, lookup: Lookup) -> Mapping[str, str]:
    """Return the data of a referenced ConfigMap; nothing if the reference is to a Secret."""
    try:
        return (_referenced(obj, reference, lookup).get("data") or {}) if reference["kind"] == "ConfigMap" else {}
    except NotFoundError:
        if reference.get("optional"):
            return {}
        raise


def _chart(obj: Manifest, deployed: Manifest, lookup: Lookup) -> tuple[GitPath | Mapping[str, str], list[ValuesFile]]:
    """Where the chart is, and the values files that are packaged with it."""
    owner, template = obj, at(obj, "spec", "chart", "spec")
    if template is None:
        owner = _referenced(obj, obj["spec"]["chartRef"], lookup) if _has_known_source(obj) else {}
        if owner.get("kind") == "OCIRepository":
            tag = (at(owner, "spec", "ref", "tag") or "").replace("_", "+")
            version = _CONTENT_SUFFIX.sub("", deployed["chartVersion"])
            is_tagged = re.fullmatch(CHART_VERSION, tag) and tag.lstrip("v").startswith(version.lstrip("v"))
            digest = {"digest": deployed["ociDigest"]} if deployed.get("ociDigest") else {}
            return {"oci": owner["spec"]["url"], "version": tag if is_tagged else version, **digest}, []
        template = owner.get("spec") or {"sourceRef": obj["spec"]["chartRef"]}
    if template["sourceRef"]["kind"] not in ("HelmRepository", "GitRepository"):
        kind = template["sourceRef"]["kind"]
        raise refusal(obj, f"has its chart in a source of kind {kind}: let Flux pull it from a registry first")
    source = _referenced(owner, template["sourceRef"], lookup)
    url, names = source["spec"]["url"].rstrip("/"), template.get("valuesFiles") or ()
    is_optional = bool(template.get("ignoreMissingValuesFiles"))
    if source["kind"] == "GitRepository":
        commit = _commit(at(source, "status", "artifact", "revision") or "HEAD")
        files = [ValuesFile(GitPath(url, commit, name), is_optional) for name in names]
        return GitPath(url, commit, template["chart"]), files
    name, version = template["chart"], deployed["chartVersion"]
    where = {"oci": f"{url}/{name}"} if url.startswith("oci://") else {"repository": url, "name": name}
    # With values files, Flux packages the chart again and appends the generation to its version.
    version = re.sub(r"\+[0-9]+$", "", version) if names else version
    return {**where, "version": version}, [ValuesFile(each, is_optional) for each in names]


def _has_known_source(obj: Manifest) -> bool:
    return obj["spec"]["chartRef"]["kind"] in ("OCIRepository", "HelmChart")


def _values_from(obj: Manifest, lookup: Lookup, *, targeted: bool) -> Iterator[Mapping[str, Any] | Parameter]:
    for reference in obj["spec"].get("valuesFrom") or ():
        key, path = reference.get("valuesKey") or "values.yaml", reference.get("targetPath")
        text = _config_map(obj, reference, lookup).get(key) if bool(path) == targeted else None
        if text is not None and path:
            is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "'\""
            yield Parameter(path, text.strip("'\"") if is_quoted else text, is_quoted)
        elif text is not None:
            yield values_from(text.encode(), f"{key} of ConfigMap {reference['name']}")
