"""Generates the policies for the lists in a status that people append to, such as approvals, sign-offs, and evidence.

Each row of ``LISTS`` gives two policies. One "stamps" a new entry with its author and the plan that it is for. The
other checks the stamp, the author's permission for the role, and the four-eyes rule.

A cluster administrator holds every verb, but sits on no board. So a decision also checks a verb and a resource that
nobody is ever given, and refuses whoever has them by wildcard. ``govern``, ``lift``, and ``bind`` may be held by
wildcard, because whoever installs a stack writes its rules.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from lockflight.admission import persons
from lockflight.admission.accounts import USER
from lockflight.admission.authors import NO_WEBHOOK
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
from lockflight.admission.writers import ROOT_TOKEN
from lockflight.api.changerequest import UNAUTHORIZED_FIELDS
from lockflight.api.common import CANARY, CREATOR_ANNOTATION, EDITORS_ANNOTATION, GROUP, INDEPENDENCE_LABEL
from lockflight.api.evidence import MOST_WORDS
from lockflight.api.governance import LONGEST as LONGEST_OF_RULES
from lockflight.api.scans import MAX_SCAN_REPORTS
from lockflight.policy.approvals.rights import DELIVER, RELEASE_MANAGER, RESPOND
from lockflight.policy.common.placeholders import PLACEHOLDERS, UNREPLACED

LONGEST = 32
"""Maximum number of entries in a list, as in the CRDs."""
MAX_ENTRIES_PER_RELAY = 16
"""Maximum number of entries by one relay or pipeline account, which speaks for many people."""
MAX_ENTRIES_PER_PERSON = 4
"""Maximum number of entries per person and generation: enough to change a decision, too few to fill the list.

The first rejection, and the withdrawal of a valid entry, are always accepted.
"""
MAX_GROUP_BYTES = 1_180_000
"""Maximum size of the groups in all entries of an object, and in the withdrawals that may follow.

etcd stores at most 1.5 MiB per object. The rest is left for a rejection and for what the operator writes. It is enough
for a full list of decisions by people in 1,000 groups, if these are named by ID as in Entra ID.
"""
NOT_FOR_RELEASE_MANAGERS = "a release manager cannot review an emergency or a change by hand: ask the CAB"


@dataclass(frozen=True, slots=True)
class PeopleList:
    """A list in status that people write, and the permission that an entry requires."""

    plural: str
    short_name: str
    field: str
    verb: str
    action_text: str
    """The action in messages: you cannot … as 'cab'."""
    resource: str
    """The virtual resource of the permission. The role of the entry is the resource name."""
    plan: tuple[str, ...]
    """Path in status to the digest of the plan that entries are bound to."""
    creator_known: bool
    """Whether the creator of the object must be known. The operator's own promotions have no creator where no policy
    stamps."""
    is_versioned: bool = False
    """Whether the object can be edited and planned anew while people decide. An approval then has to name the version
    that it is for, unless there has only been one. Any other decision is accepted, and stamped with the current one."""
    demands_plan: str = ""
    """Field of status that requires, if true, an explicit plan in the first version, too. Empty: there is none."""
    deputies: bool = False
    """Whether a deputy or a relay account can add an entry on behalf of another person (``onBehalfOf``)."""
    independent: bool = False
    """Whether a stack can require that people who create releases or promotions do not approve."""
    required_phase: str = ""
    """Phase required for approving entries. Empty: any. Rejections are accepted in every phase."""
    phase_advice: str = ""
    """Advice if the object is in another phase."""
    approves: str = "variables.entry.?decision.orValue('') == 'Approved'"
    """Whether an entry approves the object, so that the four-eyes rule applies. In lists without decisions, every entry
    does."""
    sample: str = '"decision":"DECISION"'
    """Additional fields of an entry in the command shown to people. A refused request may have said no, so each
    judgment is a placeholder that the schema refuses."""
    excluded: str = ""
    """Who else cannot add such an entry, besides creator, requester and editors: an expression true for them."""
    excluded_text: str = ""
    needs_submission: bool = False
    """Whether objects created by automation need a submission by a person first."""
    decision: str = "decision"
    """Key of the decision in an entry. Empty: entries are neither rejections nor withdrawals."""
    rejection: str = "Rejected"
    """Value of ``decision`` for a rejection."""
    required_standing: str = "e.?generation.orValue(0) == variables.generation"
    """Which entries ``e`` can still be withdrawn: an expression."""
    reserved: str = "size(variables.standing) + 2"
    """Number of entries reserved for rejections and withdrawals, an expression. All valid entries can be withdrawn."""
    never_by_developers: bool = False
    """Whether people who can create releases or promotions can never approve, regardless of the stack's settings."""
    max_entries: int = LONGEST
    """Maximum number of entries in the list, as in the CRD."""
    service_accounts: bool = False
    """Whether service accounts can add entries. Not possible for decisions."""
    open: str = ""
    """Condition for adding any entry: an expression."""
    closed_message: str = ""
    waiver: str = ""
    """Whether an entry is a waiver, an expression. It then requires a person with the permission waive on
    approvalroles/<role>."""
    role_key: str = "role"
    """Key of the entry that contains the name of the virtual resource."""
    digest_key: str = "planDigest"
    """Key of the entry that contains the digest it is bound to."""
    also_heard: str = ""
    """Further entries that are accepted even if the list is full, an expression."""
    beyond_limit: str = ""
    """Further entries that an account can add beyond its own limit, while the list has room: an expression."""
    replaces_failure: Check | None = None
    """The rule that replacing a failure needs a reason."""
    digest_is_final: bool = False
    """Whether that digest never changes once it is set, regardless of the observed generation."""
    involved: str = ""
    """Names besides creator, requester and editors whose persons cannot add such an entry: a list in CEL."""
    command: str = "''"
    """The arguments with which lockflight adds the same entry, and sends the stamps itself: CEL."""
    connector_field: str = ""
    """Field of status that the connector writes. A policy in ``connector`` protects it."""
    is_inbox: bool = False
    """Whether the operator removes the entries that it has processed."""
    is_of_rule: bool = False
    """Whether the operator removes decisions on replaced versions, and counts them in status.removedApprovals."""
    statements: tuple[str, ...] = ()
    """Keys of an entry that take a person's own words, and no placeholder."""
    says_no: str = ""
    """Whether an entry only stops something, so that it is accepted whatever its statements say: an expression."""

    @property
    def stamp(self) -> str:
        """The name of the policy that stamps its entries."""
        return f"stamp-{self.plural}-{self.field.lower()}"


# In both lists, a failure stands if it is the last of the account's entries that are failures or have a reason.
_LACKED_APPROVAL = " || ".join(
    [
        "oldObject.spec.?type.orValue('') == 'Emergency'",
        *(f"has(oldObject.spec.{name})" for name in UNAUTHORIZED_FIELDS),
    ]
)
"""The review of such a change stands in for what was not decided beforehand."""

_EVIDENCE_NEEDS_REASON = Check(
    "!variables.judged || variables.word == 'Failed' || has(variables.entry.reason) || "
    "![variables.standing.filter(e, e.?by.orValue('') == variables.user && (e.result == 'Failed' || has(e.reason)))]"
    ".exists(own, size(own) > 0 && own[size(own) - 1].result == 'Failed')",
    "'you reported ' + string(variables.entry.type) + ' as Failed, and replacing that needs a reason, which approvers "
    'will see: add --reason WHY to lockflight attest, or "reason":"WHY" to the entry. If these are reports of one '
    "run, it has failed: give them all to one lockflight attest'",
    "Invalid",
)
_RESULT_NEEDS_REASON = Check(
    "!variables.judged || variables.entry.?result.orValue('') != 'Passed' || "
    "string(variables.entry.?comment.orValue('')).trim() != '' || "
    "!variables.was.?verification.orValue([]).exists(v, has(v.failedBefore) && "
    "v.name == string(variables.entry.?verification.orValue(''))) && "
    "![variables.old.filter(e, e.?by.orValue('') == variables.user && e.?step == variables.entry.?step && "
    "e.?verification == variables.entry.?verification && "
    "(e.result == 'Failed' || string(e.?comment.orValue('')).trim() != ''))]"
    ".exists(own, size(own) > 0 && own[size(own) - 1].result == 'Failed')",
    "'this was reported as Failed before, and replacing that needs a reason, which approvers will see: add "
    '--comment WHY to lockflight attest, or "comment":"WHY" to the entry\'',
    "Invalid",
)
_APPROVALS = "variables.was.?approvals.orValue([])"
_SUBMITTERS = "variables.submissions.map(s, s.?by.orValue(''))"
_AUTHORS = "variables.was.?covers.orValue([]).map(c, c.?authors.orValue([]).map(a, string(a.name)).join('\\n'))"
"""The authors of the releases that a change covers: one text per environment, with one name per line."""
_IMPLEMENTERS = (
    "[oldObject.?spec.?implementer.orValue('')] + variables.was.?findings.orValue([]).map(f, f.?changedBy.orValue(''))"
)
_DECIDE = "(variables.word == 'Rejected' ? 'reject' : variables.word == 'Withdrawn' ? 'withdraw' : 'approve')"
_HAS_CONDITION = "variables.approves && string(variables.entry.?comment.orValue('')).matches('(?i)^ *condition *:')"
_IN_ROLE = "variables.name + ' --role ' + variables.role"


def _option(name: str, key: str) -> str:
    """CEL: an option of a command with a field of the entry; empty if the entry lacks it."""
    return f"(has(variables.entry.{key}) ? ' --{name} ' + string(variables.entry.{key}) : '')"


_VERSION = f"(variables.approves ? {_option('generation', 'generation')} + {_option('plan', 'planDigest')} : '')"

LISTS = (
    PeopleList(
        plural="changerequests",
        short_name="lfchg",
        field="approvals",
        verb="approve",
        action_text="approve",
        resource="approvalroles",
        plan=("planDigest",),
        creator_known=True,
        is_versioned=True,
        demands_plan="planDigestDemanded",
        deputies=True,
        independent=True,
        excluded=f"variables.user in {_SUBMITTERS}",
        involved=f"{_SUBMITTERS} + {_AUTHORS}",
        excluded_text="submitted",
        needs_submission=True,
        connector_field="tickets",
        # A deputy has no command to defer, and withdraws instead.
        command="(variables.entry.?deferred.orValue(false) && variables.principal == '' ? 'cab defer ' + "
        f"{_IN_ROLE} + ' --reason WHY' : {_DECIDE} + ' ' + {_IN_ROLE} + {_option('on-behalf-of', 'onBehalfOf')} + "
        f"{_VERSION} + ({_HAS_CONDITION} ? ' --condition TEXT' : ''))",
    ),
    PeopleList(
        plural="changerequests",
        short_name="lfchg",
        field="submissions",
        verb="submit",
        action_text="submit",
        resource="approvalroles",
        plan=(),
        creator_known=False,
        approves="false",
        decision="",
        sample='"comment":"COMMENT"',
        statements=("comment",),
        # Otherwise, a deferral could arrive with its answer already next to it.
        open=f"variables.entry.?answers.orValue([]).all(i, i >= 0 && i < size({_APPROVALS}) && "
        f"{_APPROVALS}[i].?deferred.orValue(false) || variables.was.?inheritedPauses.orValue([]).exists(p, "
        "p.number == i && p.type != 'Condition' && !has(p.openIn)))",
        closed_message="'answers can only name deferrals in status.approvals, and those in status.inheritedPauses, or "
        "holds there whose change has ended: lockflight -n ' + variables.stack + ' change answer ' + variables.name + "
        "' --comment TEXT'",
        command="(has(variables.entry.answers) ? 'change answer ' + variables.name + ' --comment ANSWER' : "
        f"'change submit ' + {_IN_ROLE})",
    ),
    PeopleList(
        plural="changerequests",
        short_name="lfchg",
        field="review",
        verb="review",
        action_text="review",
        resource="approvalroles",
        plan=(),
        creator_known=False,
        required_phase="Review",
        phase_advice="reviews are possible in phase Review, after the change was implemented",
        approves="true",
        decision="",
        sample='"outcome":"OUTCOME","summary":"SUMMARY"',
        statements=("summary", "securityImpact"),
        excluded=f"variables.user in {_SUBMITTERS} + {_IMPLEMENTERS}",
        involved=f"{_SUBMITTERS} + {_IMPLEMENTERS} + {_AUTHORS}",
        excluded_text="submitted, implemented",
        open=f"variables.role != '{RELEASE_MANAGER}' || !({_LACKED_APPROVAL}) || "
        + has_permission("approve", "approvalroles", "variables.role", "variables.stack"),
        closed_message=literal(NOT_FOR_RELEASE_MANAGERS),
        command=f"'change review ' + {_IN_ROLE} + {_option('outcome', 'outcome')} + ' --summary SUMMARY'",
    ),
    PeopleList(
        plural="standardchanges",
        short_name="lfstd",
        field="approvals",
        verb="approve",
        action_text="approve",
        resource="approvalroles",
        plan=("planDigest",),
        creator_known=True,
        max_entries=LONGEST_OF_RULES,
        is_versioned=True,
        is_of_rule=True,
        # Patterns from before the field existed keep their approvals, and a vote that has begun can be completed.
        open="has(object.spec.securityImpact) || !variables.approves || "
        "variables.old.exists(e, e.decision == 'Approved' && e.?generation.orValue(0) == variables.generation)",
        closed_message="'this pattern does not state its impact on security: its author has to set "
        "spec.securityImpact, or write none there: kubectl -n ' + variables.stack + ' edit lfstd ' + variables.name",
        command=f"'rule ' + {_DECIDE} + ' lfstd/' + {_IN_ROLE} + {_VERSION}",
    ),
    *(
        PeopleList(
            plural=plural,
            short_name=short,
            field="approvals",
            verb="approve",
            action_text="approve",
            resource="approvalroles",
            plan=("planDigest",),
            creator_known=True,
            never_by_developers=True,
            max_entries=LONGEST_OF_RULES,
            is_versioned=True,
            is_of_rule=True,
            command=f"'rule ' + {_DECIDE} + ' {short}/' + {_IN_ROLE} + {_VERSION}",
            connector_field="connector" if plural == "changesystems" else "",
        )
        for plural, short in (
            ("environments", "lfenv"),
            ("freezewindows", "lffw"),
            ("releasecalendars", "lfcal"),
            ("changesystems", "lfcs"),
        )
    ),
    PeopleList(
        plural="promotions",
        short_name="lfpromo",
        field="signOffs",
        verb="sign-off",
        action_text="sign off",
        resource="approvalroles",
        plan=("plan", "digest"),
        creator_known=False,
        required_phase="AwaitingSignOff",
        phase_advice="sign-offs are possible in phase AwaitingSignOff, after deployment and verification",
        # An abort that comes too late creates a generation but does not withdraw sign-offs.
        required_standing="true",
        involved="oldObject.?spec.?follows.?raisedBy.orValue([]) + "
        "variables.was.?covers.?authors.orValue([]).map(a, a.name)",
        command=f"'sign-off ' + {_IN_ROLE} + (variables.word == 'Approved' ? '' : ' --' + {_DECIDE})",
    ),
    PeopleList(
        plural="promotions",
        short_name="lfpromo",
        field="attestations",
        verb="attest",
        action_text="attest",
        resource="evidencetypes",
        plan=("plan", "digest"),
        creator_known=False,
        approves="false",
        decision="",
        sample='"step":"STEP","result":"RESULT"',
        statements=("comment",),
        says_no="variables.entry.result == 'Failed'",
        service_accounts=True,
        replaces_failure=_RESULT_NEEDS_REASON,
        command="(has(variables.entry.canary) ? (variables.entry.result == 'Failed' ? 'abort ' : "
        "has(variables.entry.skip) ? 'canary skip --reason WHY ' : 'canary resume ') + variables.name : "
        f"'attest ' + {_IN_ROLE} + {_option('step', 'step')} + {_option('step', 'verification')} + "
        f"{_option('result', 'result')})",
        open="has(variables.entry.canary) ? variables.was.?phase.orValue('') == 'Deploying' && "
        "variables.was.?canaries.orValue([]).exists(c, c.name == string(variables.entry.canary) && "
        "(has(variables.entry.skip) ? has(c.maySkip) && !(c.state in ['Completed', 'Aborted']) : "
        "has(c.pause) && c.pause == string(variables.entry.?pause.orValue('')))) : "
        "has(variables.entry.verification) ? variables.was.?phase.orValue('') == 'AwaitingVerification' && "
        "variables.was.?verification.orValue([]).exists(v, v.name == string(variables.entry.verification) && "
        "v.state == 'Running' && has(v.role)) : "
        "variables.was.?steps.orValue([]).exists(s, s.name == string(variables.entry.?step.orValue('')) && "
        "s.state == 'Authorized')",
        closed_message="has(variables.entry.canary) ? string(variables.entry.canary) + (has(variables.entry.skip) ? "
        "' cannot be skipped: that needs a running canary and an emergency change' : "
        "' is not at this pause: see status.canaries') : "
        "has(variables.entry.verification) ? 'verification \\'' + "
        "string(variables.entry.verification) + '\\' does not accept results now: report the result "
        "when the promotion is AwaitingVerification and status.verification is Running' : 'step \\'' "
        "+ string(variables.entry.?step.orValue('')) + '\\' does not accept results now: report the "
        "result when status.steps is Authorized'",
    ),
    PeopleList(
        plural="releases",
        short_name="lfrel",
        field="evidence",
        verb="attest",
        action_text="attest",
        resource="evidencetypes",
        plan=("digest",),
        creator_known=True,
        approves="variables.waives",
        decision="result",
        rejection="Failed",
        required_standing="e.?type == variables.entry.?type",
        # Reserves one entry for each type of evidence: a release without a required type would be stuck.
        reserved="8",
        sample='"result":"RESULT"',
        statements=("reason",),
        says_no="variables.word == 'Failed' || "
        "variables.word == 'Withdrawn' && !variables.own.exists(e, e.result == 'Failed')",
        max_entries=MOST_WORDS,
        service_accounts=True,
        waiver="variables.entry.?result.orValue('') == 'NotApplicable' || has(variables.entry.role)",
        role_key="type",
        digest_key="releaseDigest",
        digest_is_final=True,
        # A pass can always be corrected, also if an earlier failure of that type was replaced.
        also_heard="variables.word == 'Failed' && "
        "(size(variables.own) == 0 || variables.own[size(variables.own) - 1].result == 'Passed')",
        beyond_limit="has(variables.entry.reason) && variables.word != 'Failed' && size(variables.own) > 0 && "
        "variables.own[size(variables.own) - 1].result == 'Failed'",
        replaces_failure=_EVIDENCE_NEEDS_REASON,
        command="'attest ' + variables.name + (has(variables.entry.findings) ? ' --waive ' + "
        f"variables.entry.findings.join(',') : {_option('type', 'type')}) + {_option('result', 'result')} + "
        "(has(variables.entry.until) ? ' --until DATE' : '') + "
        f"{_option('role', 'role')} + {_option('since', 'since')} + "
        "(has(variables.entry.commits) ? ' --commits COMMITS' : '') + "
        "(has(variables.entry.reason) ? ' --reason WHY' : '')",
        involved="[string(oldObject.?spec.?source.?startedBy.orValue(''))] + "
        "oldObject.?spec.?source.?authors.orValue([]) + variables.was.?source.?authors.orValue([])",
        connector_field="source",
    ),
    PeopleList(
        plural="releases",
        short_name="lfrel",
        field="scanReports",
        verb="attest",
        action_text="attest",
        resource="evidencetypes",
        plan=("digest",),
        creator_known=False,
        approves="false",
        decision="",
        sample='"image":"DIGEST","scanner":"NAME","scannedAt":"TIME"',
        max_entries=MAX_SCAN_REPORTS,
        service_accounts=True,
        role_key="type",
        digest_key="releaseDigest",
        digest_is_final=True,
        command="'attest ' + variables.name + ' --scan FILE'",
        is_inbox=True,
    ),
)


def _group_bytes(row: PeopleList) -> str:
    """The size of the groups in the list as JSON, an expression. Entries that can be withdrawn count twice."""
    withdrawable = "true" if row.waiver else row.required_standing
    copies = f" * ({withdrawable} ? 2 : 1)" if row.decision else ""
    size = "size(e.?groups.orValue([]).join('\",\"'))"
    return f"variables.becomes.?{row.field}.orValue([]).map(e, {size}{copies}).sum()"


def _version_variables(row: PeopleList) -> dict[str, str]:
    """What an entry has to name itself, and what a "no" is stamped with."""
    if not row.is_versioned:
        return {}
    causes = {
        "variables.generation > 1": "was edited",
        "variables.was.?replanned.orValue(false)": "has had another plan",
        "has(oldObject.restored)": "was restored from a backup",
        **({f"variables.was.?{row.demands_plan}.orValue(false)": "has a high risk"} if row.demands_plan else {}),
    }
    current = "variables.isProcessed ? variables.plan : ''"
    in_force = "variables.was.?inForce.?planDigest"
    return {
        "ambiguity": "".join(f"{test} ? '{cause}' : " for test, cause in causes.items()) + "''",
        # A relay always names the plan: the person decided earlier, and it may have changed since.
        "namesPlan": "variables.approves && (variables.ambiguity != '' || variables.verb == 'relay')",
        "namesGeneration": "variables.approves && variables.generation > 1",
        "isProcessed": "variables.was.?observedGeneration.orValue(0) == variables.generation",
        "saysNo": "variables.judged && variables.word in ['Rejected', 'Withdrawn']",
        # The version of a rule that is in force can still be refused by name while an edit waits.
        "planOfNo": (
            f"{in_force}.hasValue() && variables.entry.?planDigest == {in_force} ? {in_force}.value() : {current}"
            if row.is_of_rule
            else current
        ),
    }


def _variables(row: PeopleList) -> dict[str, str]:
    plan = "".join(f".?{step}" for step in row.plan)
    same_plan = f"e.?{row.digest_key} == variables.entry.?{row.digest_key}"
    new = f"variables.becomes.?{row.field}.orValue([])"
    return {
        "user": USER,
        "groups": "request.userInfo.?groups.orValue([])",
        "operator": f"variables.user == {literal(OPERATOR)}",
        "was": "oldObject.?status.orValue({})",
        "becomes": "object.?status.orValue({})",
        "old": f"variables.was.?{row.field}.orValue([])",
        # An inbox has no default in its CRD, so server-side apply can leave it null.
        "new": f"{new} == null ? [] : {new}" if row.is_inbox else new,
        "added": "size(variables.new) > size(variables.old)",
        "entry": "variables.added ? variables.new[size(variables.old)] : {}",
        "waives": row.waiver or "false",
        "role": (
            "string(variables.waives ? variables.entry.?role.orValue('') : "
            f"variables.entry.?{row.role_key}.orValue(''))"
            if row.waiver
            else f"string(variables.entry.?{row.role_key}.orValue(''))"
        ),
        "resource": f"variables.waives ? 'approvalroles' : {literal(row.resource)}",
        "judged": "variables.added && !variables.operator",
        "approves": f"variables.judged && ({row.approves})",
        "submissions": "variables.was.?submissions.orValue([])",
        "plan": f"variables.was{plan}.orValue('')",
        "generation": "oldObject.metadata.generation",
        "name": "oldObject.metadata.name",
        "stack": "request.?namespace.orValue('')",
        "annotations": "oldObject.metadata.?annotations.orValue({})",
        "creator": f"variables.annotations[?{literal(CREATOR_ANNOTATION)}].orValue('')",
        "editors": f"variables.annotations[?{literal(EDITORS_ANNOTATION)}].orValue('').split('\\n')",
        "serviceAccount": (
            "variables.user.startsWith('system:serviceaccount:') || "
            "variables.groups.exists(g, g == 'system:serviceaccounts')"
        ),
        "principal": "string(variables.entry.?onBehalfOf.orValue(''))",
        "requester": "oldObject.?spec.?requestedBy.orValue('')",
        **persons.variables(
            other="variables.principal",
            creator="variables.creator",
            barred="[string(variables.creator), string(variables.requester)] + variables.editors"
            + (f" + {row.involved}" if row.involved else ""),
        ),
        "robot": f"variables.serviceAccount || {persons.USER_IS_PROGRAM}",
        "verb": (
            f"variables.principal == '' ? '{row.verb}' : variables.robot ? 'relay' : 'deputize'"
            if row.deputies
            else f"variables.waives ? 'waive' : '{row.verb}'"
            if row.waiver
            else f"'{row.verb}'"
        ),
        "byFunction": (f"namespaceObject.metadata.?labels[?{literal(INDEPENDENCE_LABEL)}].orValue('') == 'Function'"),
        # An expression can afford two questions about rights.
        "onlyOnCall": f"{_may(*RESPOND)} && !{_may(*DELIVER)}",
        "promotes": f"{_may('create', 'promotions')} && !variables.onlyOnCall",
        "releases": f"{_may('create', 'releases')} || variables.promotes",
        "standing": f"variables.old.filter(e, {row.required_standing})",
        "speaker": "(variables.principal == '' ? variables.user : variables.principal).lowerAscii()",
        "own": (
            "variables.standing.filter(e, e.?onBehalfOf.orValue(e.?by.orValue('')).lowerAscii() == variables.speaker "
            f"&& e.?{row.role_key} == variables.entry.?{row.role_key})"
        ),
        # Server-side apply can send null, which only the schema refuses, after the stamps.
        "word": (
            f"variables.entry.?{row.decision}.orValue(null) == null ? '' : string(variables.entry.{row.decision})"
            if row.decision
            else "''"
        ),
        **_version_variables(row),
        # Entries that are accepted even if the list is full.
        "heard": (
            f"variables.word == 'Withdrawn' && size(variables.own) > 0 && "
            f"variables.own[size(variables.own) - 1].?{row.decision}.orValue('') != 'Withdrawn' || "
            f"variables.word == '{row.rejection}' && !variables.standing.exists(e, "
            f"e.?{row.decision}.orValue('') == '{row.rejection}' && {same_plan})"
            + (f" || {row.also_heard}" if row.also_heard else "")
            if row.decision
            else "false"
        ),
        "unstamped": (
            f"'your name was not added to the entry, because {NO_WEBHOOK}. This works without it: "
            f"kubectl lockflight -n ' + variables.stack + ' ' + {row.command}"
        ),
        "how": (
            f"'kubectl -n ' + variables.stack + ' patch {row.short_name} ' + variables.name + "
            f'\' --subresource=status --type=json -p \\\'[{{"op":"add","path":"/status/{row.field}/-",'
            f'"value":{{"{row.role_key}":"{row.role_key.upper()}",{row.sample}}}}}]\\\'\''
        ),
    }


def _resource(row: PeopleList) -> str:
    """The virtual resource for the permission of the entry, as a CEL expression."""
    return "variables.resource" if row.waiver else literal(row.resource)


def _check_permission(resource: str, verb: str) -> str:
    """Whether the requester has the permission ``verb`` on ``resource``, both CEL expressions, for the role of the
    entry."""
    return (
        f"authorizer.group('{GROUP}').resource({resource}).namespace(variables.stack)"
        f".name(variables.role).check({verb}).allowed()"
    )


def _may(verb: str, resource: str) -> str:
    return f"authorizer.group('{GROUP}').resource('{resource}').namespace(variables.stack).check('{verb}').allowed()"


def _by_operator(row: PeopleList) -> str:
    """CEL: whether the operator may change the list like this."""
    adds_nothing = "!variables.added && variables.new.all(e, e in variables.old)"
    if row.is_inbox:
        return adds_nothing
    if not row.is_of_rule:
        return "variables.old == variables.new"
    before, after = (f"variables.{status}.?removedApprovals.?count.orValue(0)" for status in ("was", "becomes"))
    return (
        f"variables.old == variables.new || {adds_nothing} && {after} > {before} && "
        f"{after} - {before} == size(variables.old) - size(variables.new) && "
        f"variables.standing.all(e, e.decision != '{row.rejection}' || e in variables.new)"
    )


def _shape(row: PeopleList) -> Iterator[Check]:
    yield Check(
        f"!variables.operator || {_by_operator(row)}",
        f"'only people can write status.{row.field}, not the operator'",
    )
    fields = [other.field for other in LISTS if other.plural == row.plural]
    if row.field == fields[0]:
        # Once per kind: the fields besides all of its lists.
        is_peoples_list = f"k in {literals(filter(None, (*fields, row.connector_field)))}"
        yield Check(
            f"variables.operator || (variables.becomes.all(k, {is_peoples_list} || variables.was[?k] == "
            f"optional.of(variables.becomes[k])) && variables.was.all(k, {is_peoples_list} || k in variables.becomes))",
            f"'in status, people can only write {', '.join(fields)}. To add an entry: ' + variables.how",
        )
    is_exempt = "variables.operator" if row.is_inbox else "variables.old == variables.new"
    if row.is_of_rule:
        is_exempt += " || variables.operator"
    retraction = f" To retract yours, add one with {row.decision} Withdrawn." if row.decision else ""
    yield Check(
        f"{is_exempt} || [{', '.join(map(str, range(row.max_entries)))}].all(i, "
        "i >= size(variables.old) || i < size(variables.new) && variables.old[i] == variables.new[i])",
        "'entries cannot be changed, moved or removed, and a merge patch replaces the whole list."
        f"{retraction} To add an entry, put all its fields into: ' + variables.how",
        "Invalid",
    )
    yield Check(
        "size(variables.new) <= size(variables.old) + 1",
        "'only one entry per request is allowed: ' + variables.how",
        "Invalid",
    )


def _same_person(name: str, barred_as: str, consequence: str, exempt: str = "") -> Check:
    """Four eyes between persons. ``name``, ``barred_as``, and ``exempt`` are CEL."""
    return Check(
        f"!variables.approves{exempt} || size({barred_as}) == 0",
        f"'four eyes: ' + {name} + ' may be the same person as ' + {barred_as}[0] + ', who made or requested this, "
        f"so {consequence}: ask somebody else. {persons.SEPARATE}'",
    )


def _deputy(row: PeopleList) -> Iterator[Check]:
    """Rules for entries on behalf of another person. Whether that person delegated the role is checked when entries are
    counted."""
    yield Check(
        "!variables.judged || variables.principal == '' || variables.principal != variables.user && "
        "!variables.principal.startsWith('system:') && !variables.principal.startsWith('lockflight:')",
        "'onBehalfOf must be another person: remove it to decide in your own name'",
        "Invalid",
    )
    yield Check(
        f"!variables.judged || variables.principal == '' || {persons.OTHER_REFUSAL} == '' && "
        f"!{persons.may_be(persons.USER, persons.OTHER)}",
        f"'onBehalfOf must be another person, but ' + ({persons.OTHER_REFUSAL} != '' ? {persons.OTHER_REFUSAL} : "
        "variables.principal + ' may be yourself: remove it to decide in your own name')",
        "Invalid",
    )
    yield Check(
        "!variables.judged || variables.principal == '' || variables.stack == "
        f"'{ROOT_TOKEN}' || !variables.user.startsWith('system:serviceaccount:' + variables.stack + ':')",
        "'this relay account is in namespace ' + variables.stack + ', where everybody with edit access could use "
        "it: use a service account in a separate namespace'",
    )
    yield Check(
        "!variables.approves || variables.principal == '' || variables.principal != variables.creator && "
        "variables.principal != variables.requester && !(variables.principal in variables.editors)",
        "'four eyes: ' + variables.principal + ' created, requested or edited this object, so nobody can "
        f"{row.action_text} on their behalf'",
    )
    yield _same_person(
        "variables.principal",
        "variables.otherIsBarredAs",
        f"nobody can {row.action_text} on their behalf",
        " || variables.principal == ''",
    )


def _person(row: PeopleList) -> Iterator[Check]:
    """The checks of whoever adds an entry. The API server reports the first one that fails."""
    yield from _is_a_person(row)
    yield from _has_permission(row)
    yield from _author_is_known(row)
    yield from _is_independent(row)
    yield from _has_room(row)


def _action_text(row: PeopleList) -> str:
    """Return the action as messages name it, in a form that fits into the middle of a CEL string."""
    if row.deputies:
        return f"' + {_DECIDE} + '"
    return "' + variables.verb + '" if row.waiver else row.action_text


def _is_a_person(row: PeopleList) -> Iterator[Check]:
    if not row.service_accounts:
        yield Check(
            "!variables.judged || !variables.serviceAccount"
            + (" || variables.principal != ''" if row.deputies else ""),
            f"'service accounts cannot {row.action_text}: a person must do this'",
        )
    if row.waiver:
        yield Check(
            "!variables.judged || !variables.waives || !variables.serviceAccount",
            "'service accounts cannot waive evidence: a person must do this'",
        )
    if row.waiver or not row.service_accounts:
        exempt = ""
        if row.waiver:
            exempt = " || !variables.waives"
        elif row.deputies:
            exempt = " || variables.verb == 'relay'"
        yield Check(
            f"!variables.judged{exempt} || variables.serviceAccount || {persons.USER_REFUSAL} == ''",
            f"'only a person can {_action_text(row)}, and ' + {persons.USER_REFUSAL}",
        )


def _has_permission(row: PeopleList) -> Iterator[Check]:
    action_text = _action_text(row)
    resource = "' + variables.resource + '" if row.waiver else row.resource
    yield Check(
        f"!variables.judged || {_check_permission(_resource(row), 'variables.verb')}",
        f"'you cannot {action_text} as \\'' + variables.role + '\\'' + (variables.principal == '' ? '' : ' for ' + "
        f"variables.principal) + ': ask for the permission ' + variables.verb + ' on {resource}/' + variables.role + "
        "' in namespace ' + variables.stack",
    )
    wildcard = (
        f"'you have the permission ' + variables.verb + ' on {resource}/' + variables.role + ' only through a "
        "wildcard, as cluster administrators do: it must be granted by name'"
    )
    yield Check(f"!variables.judged || !{_check_permission(_resource(row), literal(CANARY))}", wildcard)
    yield Check(f"!variables.judged || !{_check_permission(literal(CANARY), 'variables.verb')}", wildcard)


def _author_is_known(row: PeopleList) -> Iterator[Check]:
    if row.creator_known:
        yield Check(
            "!variables.approves || variables.creator != ''",
            f"'the creator of this object is unknown because annotation {CREATOR_ANNOTATION} is missing: create the "
            "object again'",
        )
    if row.needs_submission:
        yield Check(
            "!variables.approves || !variables.creator.startsWith('system:serviceaccount:') || "
            "variables.submissions.exists(s, s.?generation.orValue(0) == variables.generation)",
            "'this object was created by automation, so a person must submit it first: lockflight -n ' + "
            "variables.stack + ' change submit ' + variables.name",
            "Invalid",
        )
        yield Check(
            "!variables.approves || variables.creator == '' || variables.creator.startsWith('system:serviceaccount:') "
            f"|| !{persons.CREATOR_NEEDS_SUBMITTER} || "
            "variables.submissions.exists(s, s.?generation.orValue(0) == variables.generation)",
            "'the creator ' + variables.creator + ' is not known to be one person, so a person must submit this change "
            "first: lockflight -n ' + variables.stack + ' change submit ' + variables.name",
            "Invalid",
        )


def _is_independent(row: PeopleList) -> Iterator[Check]:
    if row.approves != "false":
        action_text, object_text = _action_text(row), " it" if row.waiver else ""
        excluded = f" && !({row.excluded})" if row.excluded else ""
        excluded_people = ", ".join(filter(None, ("created", "requested", row.excluded_text)))
        yield Check(
            "!variables.approves || variables.user != variables.creator && variables.user != variables.requester && "
            f"!(variables.user in variables.editors){excluded}",
            f"'four eyes: ' + variables.user + ' {excluded_people} or edited this object and cannot "
            f"{action_text}{object_text}: ask somebody else'",
        )
        yield _same_person("variables.user", "variables.userIsBarredAs", f"you cannot {action_text}{object_text}")
    if row.deputies:
        yield from _deputy(row)
    if row.never_by_developers:
        yield Check(
            "!variables.approves || !variables.releases",
            "'you can create releases or promotions in ' + variables.stack + ', so you cannot approve the rules for "
            "them: ask somebody else'",
        )
    if row.independent:
        yield Check(
            "!variables.approves || !variables.byFunction || !variables.releases",
            "'you can create releases or promotions in ' + variables.stack + ', so you cannot approve there "
            f"(namespace label {INDEPENDENCE_LABEL}=Function): ask somebody else'",
        )


def _entries_per_author(row: PeopleList) -> str:
    if row.is_inbox:
        return str(row.max_entries)
    if row.waiver:
        # One account reports results for many types of evidence.
        return str(MAX_ENTRIES_PER_RELAY)
    if row.deputies or row.service_accounts:
        return f"(variables.robot ? {MAX_ENTRIES_PER_RELAY} : {MAX_ENTRIES_PER_PERSON})"
    return str(MAX_ENTRIES_PER_PERSON)


def _has_room(row: PeopleList) -> Iterator[Check]:
    limit = _entries_per_author(row)
    advice = "create ' + variables.name + ' again under another name"
    if row.is_of_rule:
        advice = "edit ' + variables.name + ', after which the operator removes the decisions on replaced versions"
    if row.decision:
        yield Check(
            f"!variables.judged || variables.heard || size(variables.new) + {row.reserved} <= {row.max_entries}",
            f"'status.{row.field} has ' + string(size(variables.old)) + ' of {row.max_entries} entries, and the rest "
            f"is reserved for rejections and withdrawals: {advice}'",
            "Invalid",
        )
    group_bytes = " + ".join(_group_bytes(other) for other in LISTS if other.plural == row.plural)
    yield Check(
        f"!variables.judged || variables.heard || {group_bytes} <= {MAX_GROUP_BYTES}",
        "'this object has no room for another entry with ' + string(size(variables.groups)) + ' groups, and the rest "
        f"is reserved for rejections and withdrawals: {advice}, or have "
        "your identity provider send only the groups that the cluster uses'",
        "Invalid",
    )
    # The digest of a rule also changes without an edit: with its upstream environments and the values identities.
    same_plan = " && e.?planDigest == variables.entry.?planDigest" if row.never_by_developers else ""
    yield Check(
        f"!variables.judged || variables.heard || size(variables.new.filter(e, e.?by.orValue('') == variables.user && "
        f"e.?generation.orValue(0) == variables.generation{same_plan})) <= {limit}"
        + (f" || {row.beyond_limit}" if row.beyond_limit else ""),
        f"'you have reached the limit of ' + string({limit}) + ' entries for this generation'",
        "Invalid",
    )


def _unless_unstamped(message: str) -> str:
    """The message, unless nothing has stamped the entry: then it would not help to look at the object again."""
    return f"!has(variables.entry.by) ? variables.unstamped : {message}"


def _binding(row: PeopleList) -> Iterator[Check]:
    if row.plan:
        yield from _plan(row)
    if row.open:
        yield Check(f"!variables.judged || ({row.open})", row.closed_message, "Invalid")
    if row.replaces_failure:
        yield row.replaces_failure
    for key in row.statements:
        text = f"string(variables.entry.?{key}.orValue('')).trim()"
        yield Check(
            f"!variables.judged || !({text} in {literals(PLACEHOLDERS)})"
            + (f" || {row.says_no}" if row.says_no else ""),
            f"'{key}: ' + {text} + ' {UNREPLACED}'",
            "Invalid",
        )
    if row.required_phase:
        yield Check(
            f"!variables.approves || variables.was.?phase.orValue('') == {literal(row.required_phase)}",
            f"'this object is ' + variables.was.?phase.orValue('not processed yet') + ': {row.phase_advice}'",
            "Invalid",
        )
    yield Check(
        "!variables.judged || variables.entry.?generation.orValue(0) == variables.generation"
        + _left_to_others(row, "generation"),
        _unless_unstamped(
            "'your decision is for generation ' + string(variables.entry.?generation.orValue(0)) + ', but the current "
            "one is ' + string(variables.generation) + ': review the object again'"
        ),
        "Invalid",
    )
    yield Check(
        "!variables.judged || variables.entry.?by.orValue('') == variables.user",
        "'by must be your own user name, ' + variables.user + ', not ' + "
        "(has(variables.entry.by) ? string(variables.entry.by) : '(absent): ' + variables.unstamped)",
    )
    yield Check(
        "!variables.judged || variables.entry.?groups.orValue([]) == variables.groups",
        "'groups must be the groups you authenticated with: see kubectl auth whoami'",
    )


def _plan(row: PeopleList) -> Iterator[Check]:
    if row.digest_is_final:
        yield Check(
            "!variables.judged || variables.plan != ''",
            f"'the charts are not resolved yet, so you cannot {row.action_text}: wait for status.digest: kubectl -n "
            f"' + variables.stack + ' get {row.short_name} ' + variables.name",
            "Invalid",
        )
        yield Check(
            f"!variables.judged || variables.entry.?{row.digest_key}.orValue('') == variables.plan",
            _unless_unstamped(
                f"'your entry is for release digest ' + variables.entry.?{row.digest_key}.orValue('(none)') + ', but "
                "the digest of this release is ' + variables.plan + ': attest only what was tested'"
            ),
            "Invalid",
        )
        return
    is_planned = "variables.plan != '' && variables.was.?observedGeneration.orValue(0) == variables.generation"
    plan = "variables.plan"
    if row.is_versioned:
        # A rule that is processed and has no digest needs no approval, so a "no" would stop nothing.
        is_planned += " || variables.saysNo" + (" && !variables.isProcessed" if row.is_of_rule else "")
        plan = "(variables.saysNo ? variables.planOfNo : variables.plan)"
    yield Check(
        f"!variables.judged || {is_planned}",
        "'there is no plan yet for generation ' + string(variables.generation) + ', so you cannot "
        f"{row.action_text}: wait for it: kubectl -n ' + variables.stack + ' get {row.short_name} ' + variables.name",
        "Invalid",
    )
    if row.is_versioned:
        yield from _names_version(row)
    yield Check(
        f"!variables.judged || variables.entry.?planDigest.orValue('') == {plan}{_left_to_others(row, 'planDigest')}",
        _unless_unstamped(
            "'your decision is for plan ' + variables.entry.?planDigest.orValue('(none)') + ', but the current "
            "one is ' + variables.plan + ': review the plan again'"
        ),
        "Invalid",
    )


def _left_to_others(row: PeopleList, key: str) -> str:
    """The end of a check of ``key``: that an approval lacks it is for ``_names_version`` to say."""
    names = "variables.namesPlan" if key == "planDigest" else "variables.namesGeneration"
    return f" || {names} && !has(variables.entry.{key})" if row.is_versioned else ""


def _names_version(row: PeopleList) -> Iterator[Check]:
    """Yield the checks that an approval names the generation and the plan that its author has read."""
    is_named = (
        "!variables.namesPlan || "
        "has(variables.entry.planDigest) && (has(variables.entry.generation) || !variables.namesGeneration)"
    )
    if row.deputies:
        yield Check(
            f"variables.verb != 'relay' || {is_named}",
            '\'a relay must name the plan that was decided on: add "generation" and "planDigest" with the values that '
            "metadata.generation and status.planDigest had when ' + variables.principal + ' decided'",
            "Invalid",
        )
    yield Check(
        f"variables.verb == 'relay' || {is_named}",
        _unless_unstamped(
            "variables.name + ' ' + variables.ambiguity + ', so an approval has to name the version that you have "
            'read. Read it as it is now, and add "generation":\' + string(variables.generation) + '
            '\',"planDigest":"\' + variables.plan + \'" to the entry. The full command is in status.howToApprove: '
            f"kubectl -n ' + variables.stack + ' get {row.short_name} ' + variables.name + ' -o yaml'"
        ),
        "Invalid",
    )


def _stamp(row: PeopleList) -> str:
    patch_path = f"'/status/{row.field}/' + string(size(variables.old))"

    def add(key: str, value: str) -> str:
        return f"JSONPatch{{op: 'add', path: {patch_path} + '/{key}', value: {value}}}"

    def fill(key: str, value: str, *unless: str) -> str:
        return f"({' || '.join((f'has(variables.entry.{key})', *unless))} ? [] : [{add(key, value)}])"

    names_generation, names_plan = (
        (["variables.namesGeneration"], ["variables.namesPlan"]) if row.is_versioned else ([], [])
    )
    bound_to = fill("generation", "variables.generation", *names_generation)
    if row.plan:
        bound_to += " + " + fill(row.digest_key, "variables.plan", "variables.plan == ''", *names_plan)
    if row.is_versioned:
        plan = (
            f"variables.planOfNo != '' ? [{add('planDigest', 'variables.planOfNo')}] : has(variables.entry.planDigest) "
            f"? [JSONPatch{{op: 'remove', path: {patch_path} + '/planDigest'}}] : []"
        )
        bound_to = f"(variables.saysNo ? [{add('generation', 'variables.generation')}] + ({plan}) : {bound_to})"
    return (
        # An entry that is null is left to the schema, which says so.
        f"variables.judged && variables.entry != null ? [{add('by', 'variables.user')}, "
        f"{add('groups', 'variables.groups.map(g, g)')}] + {bound_to} : []"
    )


def policies() -> Iterator[Policy]:
    """For each list: the stamp, and the policy that verifies it."""
    for row in LISTS:
        resources = [f"{row.plural}/status"]
        # Most status updates do not touch the list. The policy of a kind's first list also keeps everybody
        # except the operator from writing the rest of status.
        after, before = (f"{obj}.?status.?{row.field}.orValue([])" for obj in ("object", "oldObject"))
        changed = f"{after} != {before}"
        touched = Match(resources, ["UPDATE"], condition=changed)
        first = next(other for other in LISTS if other.plural == row.plural) is row
        match = replace(touched, condition=f"{USER} != {literal(OPERATOR)} || {changed}") if first else touched
        variables = _variables(row)
        yield mutating(
            row.stamp,
            f"Records who added an entry to status.{row.field} of {row.plural}, and the version it is bound to.",
            touched,
            variables,
            _stamp(row),
            # If another policy or a webhook changes the stamp, the validating policy refuses the request.
            reinvoked=False,
        )
        yield validating(
            f"people-{row.plural}-{row.field.lower()}",
            f"Who can append what to status.{row.field} of {row.plural}. Only the operator can write the rest of "
            "status.",
            match,
            variables,
            [*_shape(row), *_person(row), *_binding(row)],
        )
