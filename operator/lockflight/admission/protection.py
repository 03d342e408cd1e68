"""Generates the policies that protect rules, objects in use, the operator's statuses, and the labels of namespaces.

For example, an Environment that is in use cannot be deleted. A calendar has a verb of its own, ``move``, for editing
only ``movedTrains``, because ``govern`` would also give release managers its freezes and lead times.
"""

from collections.abc import Iterator

from lockflight.admission import authors, persons
from lockflight.admission.accounts import CLEANS_UP, USER
from lockflight.admission.connector import DELETES_IMPORTED_FREEZE
from lockflight.admission.guard import annotation_lines, malformed
from lockflight.admission.manifest import (
    OPERATOR,
    Check,
    Match,
    Policy,
    has_permission,
    literal,
    literals,
    mutating,
    validating,
)
from lockflight.admission.on_call import GOES_BACK_OR_IS_URGENT, may_in_stack
from lockflight.admission.writers import ROOT_TOKEN
from lockflight.api.changerequest import UNAUTHORIZED_FIELDS
from lockflight.api.common import (
    CANARY,
    CREATOR_ANNOTATION,
    ENVIRONMENT_LABEL,
    GROUP,
    GUARD_CHANGED_ANNOTATION,
    GUARD_WRITERS_ANNOTATION,
    PROMOTERS_ANNOTATION,
    STACK_LABEL,
)
from lockflight.policy.approvals.rights import RESPOND
from lockflight.policy.common.placeholders import PLACEHOLDERS, UNREPLACED

_OBSERVED = ("clusters", "delegations", "notifiers")
"""Kinds without a list for people in status."""

_RULE_OBJECTS = (
    "changesystems",
    "clusters",
    "environments",
    "freezewindows",
    "notifiers",
    "releasecalendars",
    "standardchanges",
)


def _status() -> Policy:
    return validating(
        "status",
        "Only the operator can write a status without a list for people.",
        Match([f"{plural}/status" for plural in _OBSERVED], ["UPDATE"]),
        {"user": USER},
        [
            Check(
                f"variables.user == {literal(OPERATOR)} || object.?status == oldObject.?status",
                "'only the operator can write this status'",
            )
        ],
    )


def _in_use() -> Policy:
    return validating(
        "in-use",
        "Objects that are in use cannot be deleted.",
        Match(["changerequests", "promotions", "releases"], ["DELETE"]),
        {
            "user": USER,
            "collector": CLEANS_UP,
            "kubectl": "'kubectl -n ' + request.?namespace.orValue('') + ' patch '",
            "name": "oldObject.metadata.name",
        },
        [
            Check(
                "variables.collector || !oldObject.?status.?inUse.orValue(false)",
                "oldObject.kind == 'Promotion' && has(oldObject.status.finishedAt) ? 'this promotion has ended, but "
                "it is still watched, or its result is not recorded yet: delete it once status.inUse is false' : "
                "oldObject.kind == 'Promotion' ? 'this promotion is under way: abort it first: ' + variables.kubectl + "
                "'lfpromo ' + variables.name + ' --type=merge -p \\'{\"spec\":{\"abort\":true}}\\'' : "
                "oldObject.kind == 'ChangeRequest' ? 'this change is being implemented or reviewed: it stays as the "
                "record until it is closed; to stop what it started, abort its promotion' : "
                "'this release runs somewhere or is being promoted: promote another one first; to keep it from going "
                "further, hold it: ' + variables.kubectl + 'lfrel ' + variables.name + "
                '\' --type=merge -p \\\'{"spec":{"hold":{"reason":"…"}}}\\\'\'',
            ),
            Check(
                "variables.collector || oldObject.?status.?neededBecause.orValue('') == ''",
                "'this release is still needed, because ' + oldObject.status.neededBecause + ': delete it once "
                "status.neededBecause is gone'",
            ),
        ],
    )


def _has_permission(verb: str) -> str:
    return (
        f"authorizer.group('{GROUP}').resource(variables.resource).namespace(variables.stack)"
        f".name(variables.name).check('{verb}').allowed()"
    )


def _edits_only(field: str) -> str:
    return (
        "object.metadata.?ownerReferences.orValue([]) == oldObject.metadata.?ownerReferences.orValue([]) && "
        f"object.spec.all(k, k == '{field}' || oldObject.spec[?k] == optional.of(object.spec[k])) && "
        f"oldObject.spec.all(k, k == '{field}' || k in object.spec)"
    )


def _rule_objects() -> Policy:
    permission = "variables.resource + '/' + variables.name + ' in namespace ' + variables.stack"
    return validating(
        "rule-objects",
        "Clusters, change systems, environments, calendars, notifiers, standard changes and freezes affect others: "
        "changing them requires the permission govern. Creating a freeze requires only RBAC, and lifting it the "
        "permission lift. Moving trains requires the permission move. RBAC is also enough to end the hold of a train, "
        "except for another person's hold for all stacks. "
        "RBAC is also enough for a notifier that sends mails to nobody but its author, about what the author may read.",
        Match(
            _RULE_OBJECTS,
            ["CREATE", "UPDATE", "DELETE"],
        ),
        {
            "user": USER,
            "resource": "request.resource.resource",
            "stack": "request.?namespace.orValue('')",
            # With generateName, there is no name yet, so govern is checked without one.
            "name": "request.?name.orValue('')",
            "freeze": "variables.resource == 'freezewindows'",
            "updating": "request.operation == 'UPDATE'",
            "changed": (
                "!variables.updating || object.?spec != oldObject.?spec || "
                "object.metadata.?ownerReferences.orValue([]) != oldObject.metadata.?ownerReferences.orValue([])"
            ),
            "own": (
                "variables.resource == 'notifiers' && [object, oldObject].all(o, o == null || "
                "o.spec[?'person'].orValue('') == variables.user && "
                "o.spec.to[?'email'].to.orValue([]) == [variables.user]) && "
                # There, it would report about all stacks.
                f"(variables.stack != '{ROOT_TOKEN}' || "
                f"authorizer.group('{GROUP}').resource('promotions').check('list').allowed())"
            ),
            "hold": "variables.freeze && variables.updating && has(oldObject.spec.train) && has(object.spec.train)",
            "free": (
                "!variables.changed || variables.own || variables.freeze && request.operation == 'CREATE' || "
                f"variables.hold && (variables.stack != '{ROOT_TOKEN}' || "
                f"oldObject.metadata.?annotations[?'{CREATOR_ANNOTATION}'].orValue('') == variables.user || "
                f"{_has_permission('lift')} || "
                # Those who release in all stacks.
                f"authorizer.group('{GROUP}').resource('releases').check('create').allowed()) || "
                f"request.operation == 'DELETE' && {CLEANS_UP} || {DELETES_IMPORTED_FREEZE}"
            ),
            "lifts": f"variables.freeze && variables.updating && has(object.spec.lift) && {_edits_only('lift')}",
            "moves": f"variables.resource == 'releasecalendars' && variables.updating && {_edits_only('movedTrains')}",
        },
        [
            Check(
                f"variables.free || {_has_permission('govern')} || variables.lifts && {_has_permission('lift')} || "
                f"variables.moves && {_has_permission('move')}",
                "variables.lifts ? 'you cannot lift this freeze: ask for the permission lift on ' + "
                + permission
                + " : variables.moves ? 'you cannot move trains: ask for the permission move or govern on ' + "
                + permission
                + " : 'you cannot change this rule: ask for the permission govern on ' + "
                + permission
                + " + (variables.freeze ? '. To end a freeze early, use lockflight -n ' + variables.stack + "
                "' freeze lift ' + variables.name + ' --reason WHY' : '')",
            )
        ],
    )


def _freeze_place() -> Policy:
    """Refuse a new freeze in the two kinds of namespace where it ends up by mistake, and has no effect.

    Stored ones can still be lifted, deleted, and restored. The API server cannot see Environments, and a stack need not
    have a label, so anywhere else the operator shows the phase NoStack instead.
    """
    labels = "namespaceObject.metadata.?labels"
    return validating(
        "freeze-place",
        "A freeze belongs in the namespace of a stack, or in that of the operator.",
        Match(["freezewindows"], ["CREATE"]),
        {
            "place": "request.?namespace.orValue('')",
            "stack": f"{labels}[?{literal(STACK_LABEL)}].orValue('')",
            "isTarget": f"{labels}[?{literal(ENVIRONMENT_LABEL)}].hasValue() && variables.stack != ''",
            "isAllowed": f"variables.place in [variables.stack, '{ROOT_TOKEN}'] || has(object.restored)",
        },
        [
            Check(
                "variables.isAllowed || !variables.isTarget",
                "'namespace ' + variables.place + ' is a target of stack ' + variables.stack + ', and a freeze stops "
                "nothing there: create it in namespace ' + variables.stack",
                "Invalid",
            ),
            Check(
                "variables.isAllowed || variables.isTarget || variables.place != 'default'",
                "'namespace default is no stack, and a freeze stops nothing there: set metadata.namespace to its "
                f"stack, or to {ROOT_TOKEN} for all stacks. If default is a stack, label it {STACK_LABEL}=default'",
                "Invalid",
            ),
        ],
    )


def _namespaces() -> Policy:
    def marks(namespace: str) -> str:
        """Lockflight labels and annotations, except those with policies of their own. Includes a marker for the
        operator's namespace."""
        parts = [
            f"({namespace}.metadata.?{kind}.orValue({{}})).filter(k, k.startsWith('{GROUP}/') && "
            f"!k.startsWith('{GROUP}/break-glass') && k != '{GUARD_CHANGED_ANNOTATION}')"
            f".map(k, k + '=' + {namespace}.metadata.{kind}[k])"
            for kind in ("labels", "annotations")
        ]
        root = f"({namespace}.metadata.name == '{ROOT_TOKEN}' ? ['root'] : [])"
        return f"{namespace} == null ? [] : {' + '.join(parts)} + {root}"

    return validating(
        "namespaces",
        "Binding a namespace to a stack, environment and tier, changing who can write there, and deleting it "
        "requires the permission bind on targetnamespaces/<namespace>.",
        Match(["namespaces", "namespaces/*"], ["CREATE", "UPDATE", "DELETE"], group=""),
        {
            "name": "request.?name.orValue('')",
            "was": marks("oldObject"),
            "becomes": marks("object"),
            "annotations": "object == null ? {} : object.metadata.?annotations.orValue({})",
            "lines": annotation_lines("variables.annotations"),
            "malformed": malformed("variables.lines"),
        },
        [
            Check(
                "sets.equivalent(variables.was, variables.becomes) || "
                + has_permission("bind", "targetnamespaces", "variables.name"),
                f"'labels and annotations {GROUP}/… bind namespace ' + variables.name + ' to a stack and define who "
                "can write there: to change them or delete the namespace, ask for the permission bind on "
                "targetnamespaces/' + variables.name",
            ),
            Check(
                "sets.equivalent(variables.was, variables.becomes) || size(variables.malformed) == 0",
                f"'annotation {GUARD_WRITERS_ANNOTATION} has a malformed line \\'' + variables.malformed[0] + '\\': "
                "use subject, operations and resources separated by single spaces, such as \\'group:sre "
                "restart,scale deployments.apps\\'. Groups of all users or administrators are not allowed'",
                "Invalid",
            ),
        ],
    )


def _promoters() -> Policy:
    """Limit who may promote to the environments that the stack's namespace names; elsewhere, RBAC is enough."""
    promoters = f"namespaceObject.metadata.?annotations[?{literal(PROMOTERS_ANNOTATION)}].orValue('')"
    return validating(
        "promoters",
        "A stack can restrict who may promote to an environment, except for the work of people on call. Only the "
        "operator creates promotions that follow a change.",
        Match(["promotions"], ["CREATE", "UPDATE"]),
        {
            "user": USER,
            "operator": f"variables.user == {literal(OPERATOR)}",
            "creating": "request.operation == 'CREATE'",
            "confirming": (
                "!variables.creating && object.spec.?confirmed.orValue(false) && "
                "!oldObject.spec.?confirmed.orValue(false)"
            ),
            "stack": "request.?namespace.orValue('')",
            "environment": "object.spec.environmentRef.name",
            "restricted": f"variables.environment in {promoters}.split(' ')",
            # A role of the company's own with all verbs on promotions is not the job on call.
            "isOnCall": f"{may_in_stack(*RESPOND)} && !{may_in_stack(CANARY, 'promotions')}",
        },
        [
            Check(
                "variables.operator || !variables.restricted || !(variables.creating || variables.confirming) || "
                + has_permission("promote", "environments", "variables.environment", "variables.stack")
                + f" || variables.creating && {GOES_BACK_OR_IS_URGENT} && variables.isOnCall",
                "'you cannot promote to ' + variables.environment + ': ask for the permission promote on '"
                " + 'environments/' + variables.environment + ' in namespace ' + variables.stack",
            ),
            Check(
                "variables.operator || !variables.creating || !has(object.spec.follows)",
                "'only the operator can set spec.follows: remove it'",
            ),
        ],
    )


def _changes() -> Policy:
    return validating(
        "changes",
        "Only the operator can create records of unauthorized modifications.",
        Match(["changerequests"], ["CREATE"]),
        {"user": USER, "operator": f"variables.user == {literal(OPERATOR)}"},
        [
            Check(
                f"variables.operator || !has(object.spec.{name})",
                f"'only the operator can set spec.{name}: remove it'",
            )
            for name in UNAUTHORIZED_FIELDS
        ],
    )


_STATEMENTS = (
    "title", "reason", "expectedOutcome", "impact.security", "impact.customers", "risk.assessment", "hotfix.defect",
    "incident.id", "activity.description", "freezeOverride.justification", "hold.reason", "cancel.reason",
    "lift.reason",
)  # fmt: skip


def _placeholders_in(spec: str) -> str:
    """In CEL: each placeholder in ``spec``, after the name of its field."""
    texts = (f"['{path}', string({spec}.?{path.replace('.', '.?')}.orValue(''))]" for path in _STATEMENTS)
    steps = f"{spec}.?rollbackPlan.?steps.orValue([]).map(step, ['rollbackPlan.steps', string(step)])"
    return (
        f"([{', '.join(texts)}] + {steps}).filter(e, e[1].trim() in variables.words).map(e, e[0] + ': ' + e[1].trim())"
    )


def _placeholders() -> Policy:
    """Refuse new texts that are still a placeholder from a suggested command, such as WHY.

    A stored one may stay, so that its object can still be edited. A new release is not checked, because it may come
    from the archive, or repeat the texts of its base.
    """
    return validating(
        "placeholders",
        "A word in capitals from a printed command has to be replaced.",
        Match(
            ["changerequests", "freezewindows", "promotions", "releases"],
            ["CREATE", "UPDATE"],
            condition=f"{USER} != {literal(OPERATOR)} && !(request.kind.kind == 'Release' && oldObject == null)",
        ),
        {
            "words": literals(PLACEHOLDERS),
            "spec": "dyn(object).?spec.orValue({})",
            "before": "oldObject == null ? dyn({}) : dyn(oldObject).spec",
            "stored": _placeholders_in("variables.before"),
            "added": f"{_placeholders_in('variables.spec')}.filter(e, !(e in variables.stored))",
        },
        [Check("size(variables.added) == 0", f"'spec.' + variables.added[0] + ' {UNREPLACED}'", "Invalid")],
    )


def _governance() -> Policy:
    status = "oldObject.?status.orValue({})"
    return validating(
        "governance",
        "Rules under governance can only be lifted or removed with approvals.",
        Match(["environments", "freezewindows", "releasecalendars"], ["DELETE"]),
        {
            "collector": CLEANS_UP,
            "freeze": "request.resource.resource == 'freezewindows'",
            "calendar": "request.resource.resource == 'releasecalendars'",
            "status": status,
            "governed": "has(variables.status.governance)",
            # Approvals put governance in force a moment before the operator writes it to the status.
            "approved": (
                f"request.namespace == '{ROOT_TOKEN}' && oldObject.?spec.?governance.orValue(null) != null && "
                "variables.status.?approvals.orValue(null) != null && size(variables.status.approvals) > 0"
            ),
            "name": "oldObject.metadata.name",
            # The freeze has ended or was lifted, and its current version is approved.
            "over": (
                "variables.status.?phase.orValue('') in ['Ended', 'Lifted'] && "
                "variables.status.?conditions.orValue([]).exists(c, c.type == 'Approved' && c.status == 'True' && "
                "c.?observedGeneration.orValue(0) == oldObject.metadata.generation)"
            ),
        },
        [
            Check(
                "variables.collector || variables.freeze || variables.calendar || "
                "!(variables.governed || variables.approved)",
                "'baseline ' + variables.name + ' requires approvals: remove spec.governance, get that edit "
                "approved, then delete the baseline'",
            ),
            Check(
                "variables.collector || !variables.freeze || !variables.governed || variables.over || "
                + DELETES_IMPORTED_FREEZE,
                "'freeze ' + variables.name + ' may still apply: lift it with lockflight -n ' + "
                "request.namespace + ' freeze lift ' + variables.name + ' --reason WHY, get that approved, then "
                "delete it'",
            ),
            Check(
                "variables.collector || !variables.calendar || !variables.status.?inUse.orValue(false)",
                "'approved environments follow calendar ' + variables.name + ', or get its critical dates: change "
                "their spec.calendarRef or remove those dates, get that edit approved, then delete the calendar'",
            ),
        ],
    )


# Environments in use are retired instead of deleted, because deleting them would shorten the path to production.


def _environments() -> Policy:
    """status.inUse tells the policy what it cannot see: other objects."""
    retire = (
        "'kubectl -n ' + variables.stack + ' patch lfenv ' + variables.name + "
        "' --type=merge -p \\'{\"spec\":{\"retired\":true}}\\''"
    )
    return validating(
        "environments",
        "An Environment cannot be deleted while other environments or promotions refer to it.",
        Match(["environments"], ["DELETE"]),
        {
            "stack": "request.?namespace.orValue('')",
            "name": "oldObject.metadata.name",
            "strict": f"oldObject.spec.tier in ['UAT', 'Production'] && variables.stack != '{ROOT_TOKEN}'",
            # Without a status from the operator, environments in tiers UAT and Production cannot be deleted.
            "inUse": "oldObject.?status.?inUse.orValue(variables.strict)",
            "known": "has(oldObject.status) && has(oldObject.status.inUse)",
            "usedBy": "oldObject.?status.?usedBy.orValue('')",
            "goes": f"has(namespaceObject.metadata.deletionTimestamp) || {CLEANS_UP}",
        },
        [
            Check(
                "variables.goes || !variables.inUse",
                "variables.known ? 'environment ' + variables.name + ' is in use: ' + variables.usedBy + '. To "
                f"stop new releases, retire it: ' + {retire} + '; delete it once status.inUse is false' : 'the "
                "operator has not determined yet whether environment ' + variables.name + ' is in use: try "
                "again in a moment. If status.inUse is still absent, check that the operator is running'",
            )
        ],
    )


# Users can only let an environment read Secrets that they can read themselves.


_SOURCES = 16
"""So many Secrets of one write are checked by name. The cost budget of a policy allows few more."""


def _secret_checks() -> Iterator[Check]:
    secrets = "authorizer.group('').resource('secrets').namespace(variables.stack)"
    for index in range(_SOURCES):
        secret = f"variables.secrets[{index}]"
        yield Check(
            f"size(variables.secrets) <= {index} || {secrets}.name({secret}).check('get').allowed()",
            f"'valuesFrom refers to Secret ' + {secret} + ', which you cannot read: ask for the permission get "
            f"on secrets/' + {secret} + ' in namespace ' + variables.stack",
        )
    yield Check(
        f"size(variables.secrets) <= {_SOURCES} || {secrets}.check('get').allowed()",
        f"'valuesFrom has too many new entries with a Secret: add at most {_SOURCES} at a time, or ask for the "
        "permission get on all secrets in namespace ' + variables.stack",
    )


def _values_from() -> Policy:
    """An entry is new unless the same list had it before, with the same key and path: another path could lead the value
    into an object that more people can read, and the list of another cluster leads it to that cluster. Among the
    shared files of values, the name of the Secret is enough, as in earlier versions.
    """

    def added(field: str, is_same_key: str) -> str:
        is_same_path = "o.?targetPath.orValue('') == s.?targetPath.orValue('')"
        is_same = f"o.name == s.name && ({is_same_key}) && o.kind == s.kind && {is_same_path}"
        is_new = f"request.operation == 'CREATE' || !oldObject.{field}.orValue([]).exists(o, {is_same})"
        return f"object.{field}.orValue([]).filter(s, s.kind == 'Secret' && ({is_new})).map(s, string(s.name))"

    is_same_key = "o.?key.orValue('values.yaml') == s.?key.orValue('values.yaml')"

    def of_each(field: str, key: str, names: str) -> str:
        """The CEL of older servers cannot flatten lists, so the names are joined."""
        return f"object.{field}.orValue({{}}).map({key}, {names}).join(',')"

    def of_applications(level: str) -> str:
        own = added(f"{level}.?applications[?a].?valuesFrom", is_same_key)
        return of_each(f"{level}.?applications", "a", f"{own}.join(',')")

    cluster = "?spec.?clusters[?c]"
    in_cluster = f"{added(f'{cluster}.?valuesFrom', is_same_key)}.join(',') + ',' + {of_applications(cluster)}"
    return validating(
        "values-from",
        "Adding a Secret to valuesFrom of an Environment requires the permission to read it.",
        Match(["environments"], ["CREATE", "UPDATE"]),
        {
            "stack": "request.?namespace.orValue('')",
            "shared": added("?spec.?valuesFrom", f"!has(s.targetPath) || {is_same_key}"),
            "own": of_applications("?spec"),
            "local": of_each("?spec.?clusters", "c", in_cluster),
            "secrets": "variables.shared + (variables.own + ',' + variables.local).split(',').filter(n, n != '')",
        },
        list(_secret_checks()),
    )


# Users can only let an environment deploy to a cluster that they may use.


_CLUSTERS = 16
"""Maximum number of clusters of an environment, as in the CRD."""


def _cluster_checks() -> Iterator[Check]:
    for index in range(_CLUSTERS):
        cluster = f"variables.clusters[{index}]"
        yield Check(
            f"size(variables.clusters) <= {index} || " + has_permission("use", "clusters", cluster, f"'{ROOT_TOKEN}'"),
            f"'spec.target names cluster ' + {cluster} + ', which you cannot use: ask the platform team for the "
            f"permission use on clusters.{GROUP}/' + {cluster} + ' in namespace {ROOT_TOKEN}'",
        )


def _target_cluster() -> Policy:
    def named(of: str) -> str:
        target = f"{of}.?spec.?target"
        return f"({target}.?cluster.hasValue() ? [{of}.spec.target.cluster] : []) + {target}.?clusters.orValue([])"

    return validating(
        "target-cluster",
        "Adding a cluster to an Environment requires the permission to use that cluster.",
        Match(["environments"], ["CREATE", "UPDATE"]),
        {
            "known": f"request.operation == 'CREATE' ? [] : {named('oldObject')}",
            "clusters": f"({named('object')}).filter(c, !(c in variables.known))",
        },
        list(_cluster_checks()),
    )


# Delegations: only people who have the roles can create them, and only their creators can delete them.


_ROLES = 4
"""Maximum number of roles in a delegation, as in the CRD."""

_DELEGATION_VARIABLES = {
    **authors.VARIABLES,
    "user": USER,
    "stack": "request.?namespace.orValue('')",
    "creator": f"variables.known[?{literal(CREATOR_ANNOTATION)}].orValue('')",
    "roles": "variables.creating ? object.spec.roles : []",
    "collector": f"request.operation == 'DELETE' && {CLEANS_UP}",
    **persons.variables(other="object.spec.to"),
}


def _has_role_permission(index: int, resource: str, verb: str) -> str:
    return (
        f"authorizer.group('{GROUP}').resource('{resource}').namespace(variables.stack)"
        f".name(variables.roles[{index}]).check('{verb}').allowed()"
    )


def _delegation_checks() -> Iterator[Check]:
    yield Check(
        "!variables.creating || object.spec.from == variables.user",
        "'spec.from must be your own user name, ' + variables.user + ', not ' + object.spec.from",
    )
    yield Check(
        "!variables.creating || !variables.user.startsWith('system:')",
        "'service accounts cannot delegate roles: a person must create the delegation'",
    )
    yield Check(
        f"!variables.creating || variables.user.startsWith('system:') || {persons.USER_REFUSAL} == ''",
        f"'only a person can delegate, and ' + {persons.USER_REFUSAL}",
    )
    yield Check(
        f"!variables.creating || {persons.OTHER_REFUSAL} == ''",
        f"'only a person can be a deputy, and ' + {persons.OTHER_REFUSAL}",
        "Invalid",
    )
    yield Check(
        f"!variables.creating || !{persons.may_be(persons.USER, persons.OTHER)}",
        f"'the deputy ' + object.spec.to + ' may be yourself: choose a colleague. {persons.SEPARATE}'",
        "Invalid",
    )
    for index in range(_ROLES):
        role = f"variables.roles[{index}]"
        yield Check(
            f"size(variables.roles) <= {index} || {_has_role_permission(index, 'approvalroles', 'approve')}",
            f"'you cannot approve as \\'' + {role} + '\\', so you cannot delegate this role'",
        )
        yield Check(
            f"size(variables.roles) <= {index} || !({_has_role_permission(index, 'approvalroles', CANARY)} || "
            f"{_has_role_permission(index, CANARY, 'approve')})",
            f"'you have the permission approve on approvalroles/' + {role} + ' only through a wildcard: it must be "
            "granted by name'",
        )
    yield authors.CHECK
    yield Check(
        "variables.creating || variables.collector || variables.user == variables.creator || "
        "!variables.deleting && object.?spec == oldObject.?spec",
        "'only ' + variables.creator + ' can revoke or delete this delegation'",
    )


def _delegations() -> Iterator[Policy]:
    """The stamp, and the policy that verifies it."""
    description = "Only people who have the roles can delegate them."
    stamped = Match(["delegations"], ["CREATE", "UPDATE"])
    judged = Match(["delegations"], ["CREATE", "UPDATE", "DELETE"])
    stamp_variables = {
        name: text for name, text in _DELEGATION_VARIABLES.items() if name not in ("roles", "collector", "stack")
    }
    yield mutating("stamp-delegations", description, stamped, stamp_variables, authors.STAMP)
    yield validating("delegations", description, judged, _DELEGATION_VARIABLES, list(_delegation_checks()))


def policies() -> Iterator[Policy]:
    """The policies that protect Lockflight's objects and the namespaces of stacks."""
    yield _changes()
    yield _freeze_place()
    yield _placeholders()
    yield _promoters()
    yield _status()
    yield _in_use()
    yield _rule_objects()
    yield _namespaces()
    yield _governance()
    yield _environments()
    yield _values_from()
    yield _target_cluster()
    yield from _delegations()
