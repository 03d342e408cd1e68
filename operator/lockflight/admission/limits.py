"""Builds the CEL that limits an allowed writer in a guarded namespace to certain objects or fields.

A "profile" describes an add-on, such as cert-manager, by "lines" of the form ``<subject> <operations> <resources>``. A
line can end with limits, such as ``names=*-tls``. One fixed expression reads them all, so profiles stay data: a
platform team's own CEL with an error would refuse every write in production. Lines in the annotations of namespaces
cannot have limits, because target clusters with older policies would ignore the whole annotation.
"""

from typing import Final

from lockflight.admission.manifest import literals

_DEPLOYERS: Final = ("helm", "helm-controller", "argocd-controller", "kustomize-controller")
"""Field managers of deployed objects. Labels would not do: controllers copy them to the objects that they create."""


def _differing(old: str, new: str, *ignored: str) -> str:
    """The keys in which two maps differ."""
    keys = f"({new}.filter(k, !(k in {old}) || {old}[k] != {new}[k]) + {old}.filter(k, !(k in {new})))"
    return f"{keys}.filter(k, !(k in {literals(ignored)}))" if ignored else keys


def _differing_at(path: str, *ignored: str) -> str:
    """The keys in which the object's map at ``path`` was changed."""
    return _differing(f"dyn(oldObject.{path}.orValue({{}}))", f"dyn(object.{path}.orValue({{}}))", *ignored)


def _unchanged(path: str, *except_keys: str) -> str:
    return f"size({_differing_at(path, *except_keys)}) == 0"


def _listed(value: str) -> str:
    """Whether one of the patterns of the limit ``limit`` matches ``value``. A pattern has at most one *."""
    return (
        f"limit.split('=')[1].split(',').exists(p, p == {value} || p.contains('*') && "
        f"{value}.startsWith(p.split('*')[0]) && {value}.endsWith(p.split('*')[1]))"
    )


_SERVERS_METADATA: Final = ("managedFields", "generation", "resourceVersion")
_TEMPLATE: Final = "?spec.?template"
_POD: Final = f"{_TEMPLATE}.?spec"

VARIABLES: Final = {
    # The object as it was, unless it is new: a write cannot give itself the mark that allows it.
    "written": "request.operation == 'CREATE' ? object : oldObject",
    "marks": (
        "dyn(variables.written.metadata.?labels.orValue({})).map(k, k) + "
        "dyn(variables.written.metadata.?annotations.orValue({})).map(k, k)"
    ),
    "own": (
        "!(variables.base == 'secrets' && variables.secretType) && "
        "!variables.written.metadata.?managedFields.orValue([]).exists(m, "
        f"m.?manager.orValue('') in {literals(_DEPLOYERS)})"
    ),
    # Each container of a workload's template before and after, by name and in the same order; otherwise none.
    "containers": (
        "variables.what in ['deployments.apps', 'statefulsets.apps', 'daemonsets.apps'] && "
        "oldObject.spec.template.spec.containers.map(c, c.name) == object.spec.template.spec.containers.map(c, c.name) "
        "? object.spec.template.spec.containers.map(c, "
        "[oldObject.spec.template.spec.containers.filter(was, was.name == c.name)[0], c]) : []"
    ),
    "envLists": "variables.containers.map(c, c.map(each, each.?env.orValue([]))).filter(e, e[0] != e[1])",
    "variablesOrAnnotations": " && ".join(
        [
            "size(variables.containers) > 0",
            _unchanged("?spec", "template"),
            _unchanged(f"{_TEMPLATE}.?metadata", "annotations", "creationTimestamp"),
            _unchanged(_POD, "containers"),
            f"variables.containers.all(c, size({_differing('c[0]', 'c[1]', 'env')}) == 0)",
            # Of two variables with one name the last counts, so the others have to keep their order.
            "variables.envLists.all(e, e[0].filter(v, v in e[1]) == e[1].filter(v, v in e[0]))",
        ]
    ),
    "specChanges": f"{_differing_at('?spec')}.map(k, 'spec.' + k)",
    # What an update changes, in groups, as the limit ``only`` names it.
    "changes": (
        f"[dyn({_differing('oldObject', 'object', 'metadata')}"
        ".filter(k, k != 'spec' || !variables.variablesOrAnnotations && size(variables.specChanges) == 0)), "
        "dyn(variables.variablesOrAnnotations ? [] : variables.specChanges), "
        f"dyn({_differing_at('?metadata', 'labels', 'annotations', *_SERVERS_METADATA)}), "
        f"dyn({_differing_at('?metadata.?labels')}.map(k, 'label:' + k)), "
        f"dyn({_differing_at('?metadata.?annotations')}.map(k, 'annotation:' + k))] + "
        "(variables.variablesOrAnnotations ? "
        f"[dyn({_differing_at(f'{_TEMPLATE}.?metadata.?annotations')}.map(k, 'podAnnotation:' + k))] + "
        "variables.envLists.map(e, dyn((e[0].filter(v, !(v in e[1])) + e[1].filter(v, !(v in e[0])))"
        ".map(v, 'variable:' + v.name))) : [])"
    ),
}
"""The CEL variables for limits. They use the guard's variables ``base``, ``what``, and ``secretType``."""

WITHIN_LIMITS: Final = (
    "r.split(' ').filter(word, word == 'own' || word.contains('=')).all(limit, "
    "limit == 'own' ? variables.own : "
    f"limit.startsWith('names=') ? {_listed('variables.written.metadata.name')} : "
    f"limit.startsWith('marked=') ? variables.marks.exists(mark, {_listed('mark')}) : "
    "limit.startsWith('audiences=') ? size(object.?spec.?audiences.orValue([])) > 0 && "
    f"object.spec.audiences.all(audience, {_listed('audience')}) : "
    "limit.startsWith('only=') && request.operation == 'UPDATE' && "
    f"variables.changes.all(group, group.all(change, {_listed('change')} || "
    "change.startsWith('spec.') && 'spec' in limit.split('=')[1].split(','))))"
)
"""Whether the request keeps all limits of ``r``, which is a line without its subject."""
