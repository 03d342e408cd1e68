"""Generates the policies that make Argo CD and Flux apply only what Lockflight has "pinned", or nothing.

An Application or Kustomization that acts with a target's account must name the digest in its pin, an annotation that
only Lockflight can set, because a policy sees one object at a time. Pins have a virtual user of their own: charts run
as the deployer, and could read these objects with ``lookup``.

A pinned object is locked as long as its account has the permission ``deploy`` on the target, since RBAC is the only
other state that a policy can read. For an Application in a central Argo CD or in another namespace, the permission
``deploy`` on its destination stands for that.
"""

from collections.abc import Iterator, Sequence

from lockflight.admission.accounts import TOOL_ACCOUNT, USER
from lockflight.admission.manifest import Check, Match, Policy, has_permission, literal, literals, validating
from lockflight.api.common import GROUP
from lockflight.api.deployer import CONSENT_ANNOTATION, NOT_PINNED, PIN_ANNOTATION, TARGET_CLUSTER_LABEL, TARGET_LABEL
from lockflight.policy.plans.model import pin_user
from lockflight.policy.targets.deployers.application_sets import APPLICATION_SET, KEEPS_APPLICATIONS, SOURCE

_ARGO_CD = "argoproj.io"
_KUSTOMIZE = "kustomize.toolkit.fluxcd.io"
_SOURCE = "source.toolkit.fluxcd.io"
_OTHER_FLUX_GROUPS = ("helm.toolkit.fluxcd.io", "fluxcd.controlplane.io")
"""Groups of HelmRelease and ResourceSet, whose controllers impersonate service accounts, too."""

_PIN_USER = pin_user("")
_DIGEST = literal("^sha256:[0-9a-f]{64}$")


def _metadata(obj: str, field: str, key: str, default: str = "") -> str:
    """CEL: a label or annotation. The object may be null, and so may the whole field."""
    return (
        f"({obj} == null || {obj}.metadata.?{field}.orValue(null) == null ? {literal(default)} : "
        f"{obj}.metadata.{field}[?{literal(key)}].orValue({literal(default)}))"
    )


def _pin(obj: str) -> str:
    return _metadata(obj, "annotations", PIN_ANNOTATION, NOT_PINNED)


def _is_pinned(obj: str) -> str:
    return f"{_pin(obj)} != {literal(NOT_PINNED)}"


def _target(namespace: str, cluster: str) -> str:
    """CEL: see ``Tool.target_name``."""
    return f"{namespace} + ({cluster} == '' ? '' : '.' + {cluster})"


def _destination(spec: str) -> str:
    """CEL: the server or name of an Application's cluster. Argo CD refuses one that has both."""
    return f"{spec}.?destination.?server.orValue('') + {spec}.?destination.?name.orValue('')"


def _may_deploy_to(target: str, spec: str) -> str:
    """CEL: whether the stack's chart names the destination in ``spec`` for the target."""
    return (
        f"authorizer.serviceAccount(variables.place, {literal(TOOL_ACCOUNT)} + {target}).group('{GROUP}')"
        f".resource('destinations').namespace(variables.place).name({_destination(spec)}).check('deploy').allowed()"
    )


def _other_fields(fields: str, allowed: Sequence[str]) -> str:
    """CEL: the keys of the map ``fields`` that are neither allowed nor empty."""
    empty = "[dyn(false), dyn(''), dyn([]), dyn({})]"
    return f"{fields}.filter(k, !(k in {literals(allowed)}) && !({fields}[k] in {empty}))"


def _other_spec_fields(allowed: Sequence[str]) -> str:
    """CEL: like ``_other_fields`` for the spec, without defaults that a newer tool has added since the pin."""
    return (
        f"{_other_fields('variables.spec', allowed)}.filter(k, "
        "!(variables.wasPinned && k in variables.oldSpec && variables.oldSpec[k] == variables.spec[k]))"
    )


_VARIABLES = {
    "user": USER,
    "lockflight": f"variables.user.startsWith({literal(_PIN_USER)})",
    "kind": "request.kind.kind",
    "place": "request.?namespace.orValue('')",
    "name": "request.?name.orValue('')",
    "it": "variables.kind + ' ' + variables.name",
    "pin": _pin("object"),
    "oldPin": _pin("oldObject"),
    "pinned": f"variables.pin != {literal(NOT_PINNED)}",
    "wasPinned": f"variables.oldPin != {literal(NOT_PINNED)}",
    "targetNamespace": _metadata("object", "labels", TARGET_LABEL),
    "cluster": _metadata("object", "labels", TARGET_CLUSTER_LABEL),
    "oldCluster": _metadata("oldObject", "labels", TARGET_CLUSTER_LABEL),
    "target": _target("variables.targetNamespace", "variables.cluster"),
    "oldTarget": _target(_metadata("oldObject", "labels", TARGET_LABEL), "variables.oldCluster"),
    "account": f"{literal(TOOL_ACCOUNT)} + variables.target",
    "spec": "object == null ? {} : object.?spec.orValue({})",
    "oldSpec": "oldObject == null ? {} : oldObject.?spec.orValue({})",
    "platform": "variables.lockflight || " + has_permission("bind", "targetnamespaces", "variables.target"),
}

_PROMOTE = "to deploy or roll back a release, use lockflight -n STACK promote RELEASE --env ENVIRONMENT"


def _advice_for_set(lines: str, otherwise: str) -> str:
    """CEL: what the ApplicationSet that owns the object needs, or else the text ``otherwise``."""
    owners = "oldObject == null ? [] : oldObject.metadata.?ownerReferences.orValue([])"
    return (
        f"(({owners}).filter(o, o.kind == '{APPLICATION_SET.kind}').map(o, 'add to the spec of ApplicationSet ' + "
        f"o.name + ' ' + {lines}) + [{literal(otherwise)}])[0]"
    )


_KEEPS_PIN = (
    f"'preservedFields: {{annotations: [{PIN_ANNOTATION}]}}, ignoreApplicationDifferences: [{{name: ' + "
    f"variables.name + ', jsonPointers: [{SOURCE}]}}]'"
)


# All three kinds: who pins, and that a pinned object stays.


_PINS_VARIABLES = {
    **_VARIABLES,
    # The stack's chart takes these permissions away when the environment gets another deployer.
    "hasAccount": (
        f"authorizer.serviceAccount(variables.place, {literal(TOOL_ACCOUNT)} + "
        f"variables.oldTarget).group('{GROUP}').resource('targetnamespaces').namespace(variables.oldTarget)"
        ".name(variables.oldTarget).check('deploy').allowed()"
    ),
    "hasDestination": "variables.kind == 'Application' && "
    + _may_deploy_to("variables.oldTarget", "variables.oldSpec"),
    "inUse": "variables.wasPinned && (variables.hasAccount || variables.hasDestination)",
    "deleting": "request.operation == 'DELETE'",
    "sameConsent": (
        "variables.target == variables.oldTarget && variables.cluster == variables.oldCluster && "
        f"{_metadata('object', 'annotations', CONSENT_ANNOTATION)} == "
        f"{_metadata('oldObject', 'annotations', CONSENT_ANNOTATION)}"
    ),
    "prunes": (
        "variables.kind == 'Application' ? oldObject.metadata.?finalizers.orValue([]).exists(f, "
        "f.startsWith('resources-finalizer.argocd.argoproj.io')) : "
        "variables.kind == 'Kustomization' && !variables.oldSpec.?suspend.orValue(false) && "
        "(variables.oldSpec.?deletionPolicy.orValue('MirrorPrune') == 'MirrorPrune' ? "
        "variables.oldSpec.?prune.orValue(false) : variables.oldSpec.deletionPolicy != 'Orphan')"
    ),
    "inert": (
        "variables.spec == variables.oldSpec && (!has(object.operation) || has(oldObject.operation) && "
        "object.operation == oldObject.operation) || variables.kind == 'OCIRepository' || "
        "variables.account in [variables.spec.?project.orValue(''), "
        "variables.kind == 'Kustomization' ? variables.spec.?serviceAccountName.orValue('') : '']"
    ),
    "patch": "'kubectl -n ' + variables.place + ' patch ' + request.resource.resource + '.' + "
    "request.resource.group + ' ' + variables.name + ' --type=merge -p '",
}

_RELEASE = "first remove the component with a release, or give the environment another deployer"

_PINS = (
    Check(
        "!variables.lockflight || request.operation == 'UPDATE' && variables.sameConsent && "
        f"variables.user == {literal(_PIN_USER)} + variables.oldTarget",
        f"variables.user + ' can only pin objects whose label {TARGET_LABEL} names its target namespace, and not ' + "
        "variables.it",
    ),
    Check(
        # Otherwise, a compromised operator could deploy anything with the rights of the tool itself.
        "!variables.lockflight || variables.deleting || variables.pinned || variables.inert",
        "variables.user + ' cannot change what ' + variables.it + ' deploys without pinning it'",
    ),
    Check(
        "variables.lockflight || !variables.pinned || variables.pin == variables.oldPin",
        f"'only Lockflight can set annotation {PIN_ANNOTATION}: remove it from the manifest of ' + variables.it",
    ),
    Check(
        "variables.lockflight || variables.deleting || !variables.wasPinned || "
        "(variables.pinned ? variables.sameConsent : !variables.inUse)",
        f"variables.it + ' is pinned, so it keeps label {TARGET_LABEL} and annotations {CONSENT_ANNOTATION} and "
        f"{PIN_ANNOTATION}: ' + {_advice_for_set(_KEEPS_PIN, _RELEASE)}",
    ),
    Check(
        "!variables.deleting || !variables.inUse",
        "variables.it + ' deploys to ' + variables.oldTarget + ', so it cannot be deleted: ' + "
        + _advice_for_set(literal(f"{KEEPS_APPLICATIONS}, or {_RELEASE}"), _RELEASE),
    ),
    Check(
        "!variables.deleting || !variables.wasPinned || !variables.prunes || variables.inUse",
        "'deleting ' + variables.it + ' would delete what runs in ' + variables.oldTarget + '. Run this first: ' + "
        "variables.patch + (variables.kind == 'Application' ? '\\'{\"metadata\":{\"finalizers\":null}}\\'' : "
        "'\\'{\"spec\":{\"suspend\":true}}\\'')",
    ),
)


def _pins() -> Policy:
    return validating(
        "pins",
        "Only Lockflight can pin an object of Argo CD or Flux. A pinned object cannot be released or deleted while "
        "its account deploys.",
        Match(
            ["applications", "kustomizations", "ocirepositories"],
            ["CREATE", "UPDATE", "DELETE"],
            _ARGO_CD,
            more_groups=(_KUSTOMIZE, _SOURCE),
            condition=f"{_is_pinned('object')} || {_is_pinned('oldObject')} || {USER}.startsWith('{_PIN_USER}')",
        ),
        _PINS_VARIABLES,
        _PINS,
    )


def _only_allowed_fields(kind: str) -> Check:
    return Check(
        f"!variables.pinned || variables.kind != '{kind}' || size(variables.other{kind}Fields) == 0",
        f"'a pinned {kind} applies its artifact unchanged: remove ' + variables.other{kind}Fields.join(', ') + "
        "' from ' + variables.name + ', and put such changes into a release'",
    )


def _ignore_rules(kind: str, field: str) -> Check:
    """Return the check of the rules for ignoring differences, which can keep drift from being corrected."""
    return Check(
        f"!variables.pinned || variables.kind != '{kind}' || "
        f"variables.spec.?{field}.orValue([]).all(r, r in variables.oldSpec.?{field}.orValue([])) || "
        "variables.platform",
        f"'spec.{field} keeps fields in ' + variables.target + ' from being corrected: to add to it, ask for the "
        "permission bind on targetnamespaces/' + variables.target",
    )


# Argo CD.


_APPLICATION_FIELDS = ("project", "destination", "source", "syncPolicy", "ignoreDifferences")
_APPLICATION_NOTES = ("info", "revisionHistoryLimit")
_SOURCE_FIELDS = ("repoURL", "targetRevision", "path", "name")
_SYNC_POLICY_FIELDS = ("automated", "retry", "syncOptions")
_SYNC_FIELDS = (
    "revision",
    "source",
    "prune",
    "dryRun",
    "resources",
    "syncOptions",
    "syncStrategy",
    "autoHealAttemptsCount",
)
_SYNC_OPTIONS = (
    "ApplyOutOfSyncOnly",
    "ClientSideApplyMigration",
    "CreateNamespace",
    "Delete",
    "FailOnSharedResource",
    "Prune",
    "PruneLast",
    "PrunePropagationPolicy",
    "RespectIgnoreDifferences",
    "ServerSideApply",
    "SkipDryRunOnMissingResource",
    "Validate",
)
"""Not Replace and Force, which delete objects and create them again."""


def _other_options(options: str) -> str:
    return f"{options}.filter(o, !(o.split('=')[0] in {literals(_SYNC_OPTIONS)}) && !o.endsWith('=false'))"


def _address(source: str) -> str:
    return f"[{source}.?repoURL.orValue(''), {source}.?targetRevision.orValue(''), {source}.?path.orValue('')]"


def _syncs_only(sources: str, revisions: str) -> str:
    """CEL: whether the sync ``s`` applies nothing but one of these sources at one of these revisions."""
    return " && ".join(
        [
            "size(s.?manifests.orValue([]) + s.?sources.orValue([]) + s.?revisions.orValue([])) == 0",
            f"s.?revision.orValue('') in [''] + {revisions}",
            f"(!has(s.source) || size({_other_fields('s.source', _SOURCE_FIELDS)}) == 0 && "
            f"{_address('s.source')} in {sources})",
            f"size({_other_options('s.?syncOptions.orValue([])')}) == 0",
            "!s.?syncStrategy.?apply.?force.orValue(false) && !s.?syncStrategy.?hook.?force.orValue(false)",
        ]
    )


def _recorded_syncs(obj: str) -> str:
    """CEL: the request and the result in the status. The controller resumes a sync from them."""
    state = f"{obj}.?status.?operationState"
    return f"[{state}.?operation.?sync.orValue({{}}), {state}.?syncResult.orValue({{}})]"


_ARGO_CD_VARIABLES = {
    **_VARIABLES,
    "source": "variables.spec.?source.orValue({})",
    "digest": "variables.source.?targetRevision.orValue('')",
    "address": _address("variables.source"),
    "syncPolicy": "variables.spec.?syncPolicy.orValue({})",
    "otherApplicationFields": (
        f"{_other_spec_fields((*_APPLICATION_FIELDS, *_APPLICATION_NOTES))}.map(k, 'spec.' + k) + "
        f"{_other_fields('variables.source', _SOURCE_FIELDS)}.map(k, 'spec.source.' + k) + "
        f"{_other_fields('variables.syncPolicy', _SYNC_POLICY_FIELDS)}.map(k, 'spec.syncPolicy.' + k) + "
        f"{_other_options('variables.syncPolicy.?syncOptions.orValue([])')}.map(o, 'the sync option ' + o)"
    ),
    "destination": "variables.spec.?destination.orValue({})",
    "requested": (
        "has(object.operation) && "
        "!(variables.wasPinned && has(oldObject.operation) && object.operation == oldObject.operation)"
    ),
    "recorded": _recorded_syncs("object"),
    # A sync that was admitted may end after the next pin.
    "admitted": (
        f"variables.wasPinned ? [oldObject.?operation.?sync.orValue({{}})] + {_recorded_syncs('oldObject')} : []"
    ),
    "admittedSources": (
        f"[variables.address] + variables.admitted.filter(s, has(s.source)).map(s, {_address('s.source')})"
    ),
    "admittedRevisions": "[variables.digest] + variables.admitted.map(s, s.?revision.orValue(''))",
    # Only that of a central Argo CD has dots, and it names the cluster, as its project does.
    "ownAccount": (
        "[variables.name.split('.')].map(n, "
        "(size(n) == 1 ? '^[^.]*' : '[.]' + variables.name.substring(size(n[0]) + 1)) + ':' + n[0] + '$')[0]"
    ),
    "accounts": "variables.spec.?destinationServiceAccounts.orValue([]).map(a, a.defaultServiceAccount)",
}

_ARGO_CD_CHECKS = (
    Check(
        "variables.pinned || !has(object.operation)",
        "variables.it + ' is in project ' + variables.spec.project + ', where nothing is synced that Lockflight has "
        f"not pinned: {_PROMOTE}'",
    ),
    Check(
        "!variables.pinned || variables.source.?path.orValue('') in ['.', './'] && "
        f"variables.source.?repoURL.orValue('').startsWith('oci://') && variables.digest.matches({_DIGEST}) && "
        "(variables.lockflight || !variables.wasPinned || "
        f"variables.address == {_address('variables.oldSpec.?source')})",
        f"'Lockflight has pinned spec.source of ' + variables.it + ': {_PROMOTE}. If Git delivers the Application, ' + "
        + _advice_for_set(_KEEPS_PIN, "leave spec.source to Lockflight"),
    ),
    Check(
        "!variables.pinned || variables.cluster == '' || variables.spec.?project.orValue('') == variables.account && "
        "variables.destination.?namespace.orValue('') == variables.targetNamespace && "
        f"{_destination('variables.spec')} == {_destination('variables.oldSpec')} && "
        f"(variables.wasPinned || {_may_deploy_to('variables.target', 'variables.spec')})",
        "variables.it + ' must have project ' + variables.account + ', and keep its destination: namespace ' + "
        "variables.targetNamespace + ' in what spec.deployer.destination in the values of the chart lockflight-stack "
        "names for cluster ' + variables.cluster",
    ),
    Check(
        "!variables.pinned || variables.cluster != '' || variables.spec.?project.orValue('') == variables.account && "
        "variables.destination.?namespace.orValue('') == variables.target && "
        "[variables.destination.?server.orValue(''), variables.destination.?name.orValue('')] in "
        "[['https://kubernetes.default.svc', ''], ['', 'in-cluster']]",
        "variables.it + ' must have project ' + variables.account + ', and its destination must be namespace ' + "
        "variables.target + ' on server https://kubernetes.default.svc'",
    ),
    _only_allowed_fields("Application"),
    _ignore_rules("Application", "ignoreDifferences"),
    Check(
        "!variables.pinned || !variables.requested || [object.operation.?sync.orValue({})].all(s, "
        f"size({_other_fields('s', _SYNC_FIELDS)}) == 0 && {_syncs_only('[variables.address]', '[variables.digest]')})",
        "variables.it + ' can only be synced to its pinned revision ' + variables.digest + ', without other sources, "
        f"local manifests, force, or replace: {_PROMOTE}'",
    ),
    Check(
        "!variables.pinned || variables.recorded.all(s, "
        f"{_syncs_only('variables.admittedSources', 'variables.admittedRevisions')})",
        "'status.operationState of ' + variables.it + ' describes a sync that was never requested, which Argo CD "
        "would resume: remove status from the manifest'",
    ),
    Check(
        f"variables.accounts.all(a, variables.name.startsWith({literal(TOOL_ACCOUNT)}) ? "
        f"a.matches(variables.ownAccount) : !a.contains({literal(TOOL_ACCOUNT)}))",
        f"'a service account {TOOL_ACCOUNT}… belongs to the AppProject of the same name, which has no other: change "
        "spec.destinationServiceAccounts of ' + variables.it",
    ),
)


def _argo_cd() -> Policy:
    return validating(
        "argocd",
        "Argo CD uses the account of a target namespace only to sync what Lockflight has pinned.",
        Match(
            ["applications", "appprojects"],
            ["CREATE", "UPDATE"],
            _ARGO_CD,
            condition=(
                f"request.resource.resource == 'appprojects' || {_is_pinned('object')} || "
                f"object.?spec.?project.orValue('').startsWith({literal(TOOL_ACCOUNT)})"
            ),
        ),
        _ARGO_CD_VARIABLES | {"pinned": f"variables.kind == 'Application' && {_VARIABLES['pinned']}"},
        _ARGO_CD_CHECKS,
    )


# Flux.


_TIMING = ("interval", "timeout", "suspend")
_KUSTOMIZATION_FIELDS = (
    *_TIMING,
    *("retryInterval", "dependsOn", "wait", "healthChecks", "healthCheckExprs", "prune", "deletionPolicy"),
    *("serviceAccountName", "sourceRef", "path", "targetNamespace", "ignore"),
)
_REPOSITORY_FIELDS = (
    *_TIMING,
    *("provider", "secretRef", "serviceAccountName", "certSecretRef", "proxySecretRef", "insecure", "verify"),
    *("url", "ref"),
)

_FLUX_VARIABLES = {
    **_VARIABLES,
    "kustomization": "variables.kind == 'Kustomization'",
    "repository": "variables.kind == 'OCIRepository'",
    "digest": "variables.spec.?ref.?digest.orValue('')",
    "sourceRef": "variables.spec.?sourceRef.orValue({})",
    "otherKustomizationFields": f"{_other_spec_fields(_KUSTOMIZATION_FIELDS)}.map(k, 'spec.' + k)",
    "otherOCIRepositoryFields": f"{_other_spec_fields(_REPOSITORY_FIELDS)}.map(k, 'spec.' + k)",
    "hasAccount": f"variables.spec.?serviceAccountName.orValue('').startsWith({literal(TOOL_ACCOUNT)})",
}

_FLUX_CHECKS = (
    Check(
        "!variables.kustomization || variables.pinned || variables.spec.?suspend.orValue(false)",
        "variables.it + ' cannot apply as ' + variables.spec.serviceAccountName + ' before Lockflight has pinned it: "
        "remove spec.serviceAccountName, which the first promotion sets'",
    ),
    Check(
        "variables.kustomization || variables.repository || !variables.hasAccount",
        "'service account ' + variables.spec.serviceAccountName + ' is only for Kustomizations that Lockflight pins: "
        "give ' + variables.it + ' another one'",
    ),
    Check(
        f"!variables.repository || !variables.pinned || variables.digest.matches({_DIGEST}) && "
        "(variables.lockflight || !variables.wasPinned || "
        "variables.digest == variables.oldSpec.?ref.?digest.orValue('') && "
        "variables.spec.?url.orValue('') == variables.oldSpec.?url.orValue(''))",
        f"'Lockflight has pinned spec.url and spec.ref of ' + variables.it + ': {_PROMOTE}. If Git delivers the "
        "OCIRepository, remove spec.ref there'",
    ),
    Check(
        "!variables.kustomization || !variables.pinned || "
        "variables.spec.?serviceAccountName.orValue('') == variables.account && "
        "variables.sourceRef.?kind.orValue('') == 'OCIRepository' && "
        "variables.sourceRef.?name.orValue('') == variables.name && "
        "variables.sourceRef.?namespace.orValue('') in ['', variables.place] && "
        "variables.spec.?path.orValue('') in ['', '.', './'] && "
        "variables.spec.?targetNamespace.orValue('') in ['', variables.target]",
        "variables.it + ' must apply path ./ of OCIRepository ' + variables.name + ' as service account ' + "
        "variables.account + ', with no targetNamespace other than ' + variables.target",
    ),
    _only_allowed_fields("Kustomization"),
    _only_allowed_fields("OCIRepository"),
    _ignore_rules("Kustomization", "ignore"),
    Check(
        # Flux downloads the artifact from the address in the one status, and prunes by the list in the other.
        "!variables.pinned || request.?subResource.orValue('') != 'status' || "
        "variables.user.startsWith('system:serviceaccount:') && request.userInfo.?uid.orValue('') != ''",
        "'only the controllers of Flux can write the status of ' + variables.it + ', which is pinned'",
    ),
)


def _flux() -> Policy:
    kinds = ["kustomizations", "ocirepositories"]
    return validating(
        "flux",
        "Flux uses the account of a target namespace only to apply what Lockflight has pinned.",
        Match(
            [*kinds, *(f"{kind}/status" for kind in kinds), "helmreleases", "resourcesets"],
            ["CREATE", "UPDATE"],
            _KUSTOMIZE,
            more_groups=(_SOURCE, *_OTHER_FLUX_GROUPS),
            condition=(
                f"{_is_pinned('object')} || "
                f"object.?spec.?serviceAccountName.orValue('').startsWith({literal(TOOL_ACCOUNT)})"
            ),
        ),
        _FLUX_VARIABLES,
        _FLUX_CHECKS,
    )


def policies() -> Iterator[Policy]:
    """The policies for pins, and for the objects of Argo CD and Flux."""
    yield _pins()
    yield _argo_cd()
    yield _flux()
