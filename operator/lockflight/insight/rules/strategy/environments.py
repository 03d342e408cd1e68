"""Turns the spec of an Environment into sentences for the process document, and for those who approve an edit.

A field that is not set gets no sentence, because its value may be inherited from the baseline.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api.analysis import MetricCheck, MetricsVerification, Threshold
from lockflight.api.artifacts import ArtifactRule
from lockflight.api.bought import Bought
from lockflight.api.common import Tier, counted, parse_duration
from lockflight.api.deployer import ClusterDeployer, Deployer
from lockflight.api.environment import (
    ClusterValues,
    Entry,
    EnvironmentSpec,
    ImagePolicy,
    Images,
    OnFailure,
    Require,
    Target,
    ValuesSource,
    Verification,
)
from lockflight.api.environment_rules import Access, DriftMode, DriftRules, HelmRules, Trust
from lockflight.api.reviews import Reviews
from lockflight.insight.rules.strategy.changes import describe_change_control, describe_routes
from lockflight.insight.rules.strategy.words import (
    Sentences,
    Statement,
    Topic,
    duration,
    people,
    quoted,
    series,
    spelled_out,
    statements,
)

_PURPOSES: Final = {
    None: "",
    "OnCall": " As on-call staff, they may exceed the tier's limit, unless they can create releases. Without a "
    "change, they may restart and scale applications, delete a pod, and run a scheduled job now.",
    "Operations": " As operations staff, they may exceed the tier's limit, unless they can create releases.",
    "Administration": " As administrators of the cluster, they may have any further rights.",
}
_IMAGES: Final = {
    ImagePolicy.DIGEST: "Every image must be identified by its checksum.",
    ImagePolicy.VERSIONED: "Every image must have a checksum, or a tag other than latest.",
    ImagePolicy.ANY: "Images may have any tag.",
}
_DRIFT: Final = {
    DriftMode.OFF: "A difference between what runs and what was deployed stops no release.",
    DriftMode.DETECT: "A difference between what runs and what was deployed stops new releases until it is resolved.",
    DriftMode.CORRECT: "A difference between what runs and what was deployed stops new releases, and is undone.",
}
_FAILURES: Final = {
    OnFailure.ROLLBACK: "If the deployment or a check fails, the release is rolled back",
    OnFailure.HOLD: "If the deployment or a check fails, everything is left as it is, for people to decide",
}


def describe_environment(spec: EnvironmentSpec) -> Iterator[Statement]:
    """Yield a statement for each setting of the spec."""
    yield from statements(Topic.PLACE, _place(spec))
    yield from statements(Topic.ENTRY, _way_in(spec))
    yield from statements(Topic.ENTRY, _entry(spec.entry, spec.tier) if spec.entry else ())
    yield from statements(Topic.EXIT, _way_out(spec))
    yield from describe_change_control(spec.change_control) if spec.change_control else ()
    yield from statements(Topic.CHANGES, describe_routes(spec.routes) if spec.routes else ())
    if spec.governance:
        text = f"An edit of its rules takes effect only with {people(spec.governance.approvals)}."
        yield Statement(topic=Topic.GOVERNANCE, subject="Approval of rules", text=text)
    yield from statements(Topic.DEPLOYMENT, _deployment(spec))


def _place(spec: EnvironmentSpec) -> Sentences:
    yield "Tier", f"It belongs to tier {spec.tier}."
    if spec.retired is not None:
        yield "Retirement", "It is retired: no release can enter." if spec.retired else "It is not retired."
    if spec.hold:
        yield "On hold", f"All promotions and rollbacks are paused: {quoted(spec.hold.reason)}."
    for name, settings in (spec.applications or {}).items():
        if settings.hold:
            subject = f"{name}, which is yet to come," if settings.hold.future else name
            yield "On hold", f"Promotions of {subject} are paused: {quoted(settings.hold.reason)}."
    if spec.data:
        yield "Data", f"It may hold {series((each.lower() for each in spec.data.allowed), 'or')} data."
    yield from (("Access", _access(entry)) for entry in spec.access or ())
    if spec.programs is not None:
        names = series(f"{each.namespace}/{each.name or '*'}" for each in spec.programs)
        allowed = f"Only the cluster components {names}" if names else "No cluster component"
        yield "Access of programs", f"{allowed} may exceed the limit on access."
    yield from _drift(spec.drift) if spec.drift else ()


def _access(entry: Access) -> str:
    who = series(
        f"{spelled_out(each.kind)} {f'{each.namespace}/' if each.namespace else ''}{each.name}"
        for each in entry.subjects
    )
    return f"Level {entry.level} is granted to {who}.{_PURPOSES[entry.purpose]}"


def _drift(drift: DriftRules) -> Sentences:
    if drift.mode:
        yield "Drift", _DRIFT[drift.mode]
    if drift.interval:
        yield "Drift", f"Comparisons are {duration(drift.interval)} apart."
    if drift.ignore is not None:
        yield "Drift", f"Others may change these fields: {series(drift.ignore) or 'none'}."


def _way_in(spec: EnvironmentSpec) -> Sentences:
    if spec.promotes_from is not None:
        names = series(spec.promotes_from, "or" if spec.require is Require.ANY else "and")
        yield "Order", f"A release must have passed {names}." if names else "A release need not pass another one first."
    elif spec.require:
        yield "Order", f"A release must have passed {spec.require.lower()} of the environments before it."
    if spec.soak:
        before = f"It must have run in the environment before for {duration(spec.soak)}, verified and uninterrupted."
        yield "Soak time", before if parse_duration(spec.soak) else "It need not have run anywhere for a certain time."
    for check in spec.soak_metrics or ():
        yield "Soak time", f"During that time, {check.name} must be healthy: {_measurement(check)}"
    if spec.calendar_ref:
        yield "Calendar", f"It follows the calendar {quoted(spec.calendar_ref.name)}."
    if spec.auto_promote is not None:
        yield (
            "Start",
            "Releases are promoted here automatically."
            if spec.auto_promote
            else "Somebody has to ask for the promotion.",
        )
    if spec.auto_retries is not None:
        yield "Start", f"An automatic promotion that fails is repeated up to {counted(spec.auto_retries, 'time')}."


def _entry(entry: Entry, tier: Tier) -> Sentences:
    yield from _source(entry, tier)
    yield from _reviews(entry.reviews) if entry.reviews else ()
    yield from _evidence(entry)
    yield from (("Bought software", _bought(rule)) for rule in entry.bought or ())
    yield from _images(entry.images) if entry.images else ()
    yield from (("Signatures", _artifact(rule)) for rule in entry.artifacts or ())
    yield from _trust(entry.trust) if entry.trust else ()
    if entry.require_window:
        yield "Change window", "A promotion starts only in a change window, or in the schedule of its change."
    elif entry.require_window is not None:
        yield "Change window", "A change window is needed only for the types of change that have one."


def _bought(rule: Bought) -> str:
    needs = [f"the evidence {series(rule.evidence)}"] if rule.evidence else []
    needs += [f"the external check {series(rule.verification)}"] if rule.verification else []
    if scan := rule.scan:
        needs.append(f"a scan of the last {duration(scan.max_age)} without findings of {scan.fail_on} or worse")
    return (
        f"With only charts from {series(rule.charts)} and images from {series(rule.images)}, {rule.application} is "
        f"bought. In place of a branch, a tag, reviews, and reported tests, it needs {series(needs) or 'nothing'}."
    )


def _source(entry: Entry, tier: Tier) -> Sentences:
    if entry.repositories:
        yield "Source", f"It must name the repository {series(entry.repositories, 'or')}."
    if entry.branches is not None:
        branches = series(entry.branches, "or")
        yield "Source", f"It must name the branch {branches}." if branches else "It may name any branch."
    if entry.fix_branches:
        fixes = "A hotfix, an emergency, a standard change, or a late fix" if tier.rank >= Tier.UAT.rank else "It"
        yield "Source", f"{fixes} may also name {series(entry.fix_branches, 'or')}."
    elif entry.fix_branches is not None:
        yield "Source", "There are no further branches for fixes."
    if entry.tagged_only is not None:
        yield "Source", f"It {'must' if entry.tagged_only else 'need not'} name the Git tag of its version."


def _reviews(reviews: Reviews) -> Sentences:
    approvals = counted(reviews.count, "approval") if reviews.count else "approval"
    yield (
        "Code review",
        f"Every commit since the running release must come from a merged pull request with {approvals}.",
    )
    yield "Code review", "The Git server must confirm that, and the source that the release names."
    if reviews.exempt is not None:
        yield "Code review", f"Pull requests of these accounts need no approval: {series(reviews.exempt) or 'none'}."
    if reviews.version_files is not None:
        files = series(reviews.version_files) or "no file"
        yield "Code review", f"Exempt accounts may change {files} without a pull request."
    if reviews.branches is not None:
        further = series(reviews.branches) or "no others"
        yield "Code review", f"Reviews count on the branches that a release may come from, and on {further}."
    if reviews.accept_suggestions is not None:
        may = "may" if reviews.accept_suggestions else "may not"
        yield "Code review", f"A reviewer who is only named as a co-author, as for a suggestion, {may} approve."
    for start in reviews.starting_commits or ():
        yield "Code review", f"While no release of {start.application} runs, reviews begin after commit {start.commit}."


def _tests(names: Sequence[str]) -> str:
    return f"the test{'s' if len(names) > 1 else ''} {series(map(quoted, names))}" if names else "no test"


def _evidence(entry: Entry) -> Sentences:
    if entry.evidence is not None:
        yield "Test results", f"Before it enters, it must have passed {_tests(entry.evidence)}."
    if entry.signed is not None:
        yield "Test results", f"It must have passed {_tests(entry.signed)} with a signed result."
    if entry.waivable is not None:
        yield "Test results", f"A person with the right to do so may waive {_tests(entry.waivable)}, giving a reason."
    if scan := entry.scan:
        findings = f"Findings of severity {scan.fail_on} or worse stop it, unless they are waived."
        yield "Image scans", f"Its images need a scan that is at most {duration(scan.max_age)} old. {findings}"


def _images(images: Images) -> Sentences:
    if images.require:
        yield "Images", _IMAGES[images.require]
    if images.local:
        yield "Images", f"These images need not have been tested before: {series(images.local)}."
    if images.registries:
        yield "Images", f"A copy of a tested image is accepted from {series(images.registries, 'or')}."


def _artifact(rule: ArtifactRule) -> str:
    proofs = {
        "a signature": rule.signature is not False,
        "signed provenance that names the release's repository and commit": rule.provenance,
        "a signed list of their contents (SBOM)": rule.sbom,
    }
    needed = series(name for name, is_needed in proofs.items() if is_needed)
    return f"Charts and images that first match {rule.match} need {needed}, by {series(rule.signers, 'or')}."


def _trust(trust: Trust) -> Sentences:
    for key in trust.keys:
        until = f", until {key.not_after}" if key.not_after else ""
        yield "Trusted signers", f"Key {key.name} may sign {series(key.types or ()) or 'all test results'}{until}."
    for each in trust.sigstore.identities if trust.sigstore else ():
        details = {"name": each.name, "issuer": each.issuer, "repository": each.repository, "root of trust": each.root}
        known_by = ", ".join(f"{name} {value}" for name, value in details.items() if value)
        types = series(each.types or ()) or "all test results"
        yield "Trusted signers", f"Identity {each.subject} ({known_by}) may sign {types}."


def _way_out(spec: EnvironmentSpec) -> Sentences:
    if spec.exit:
        yield from (
            ("Checks after deployment", f"Check {quoted(check.name)} {_check(check)}")
            for check in spec.exit.verification
        )
        for need in spec.exit.sign_offs:
            yield "Sign-offs", f"To move on, the release needs {people([need], 'sign-off')}."
    if spec.url:
        yield "Address", f"People try it at {spec.url}."
    if spec.watch:
        yield "Watch period", f"After its checks, the release is watched for {duration(spec.watch.duration)}."
        for check in spec.watch.metrics:
            yield "Watch period", f"Check {quoted(check.name)} must be healthy: {_measurement(check)}"
    if spec.on_failure:
        yield "After a failure", f"{_FAILURES[spec.on_failure]}, unless the rollback plan of a change says otherwise."


def _check(check: Verification) -> str:
    if check.external:
        role, within, protected = check.external.role, duration(check.external.timeout), check.external.protected_for
        others = f" Newer builds wait for that for up to {duration(protected)}." if protected else ""
        return f"must be reported as passed, by role {role}, within {within}.{others}"
    if check.metrics:
        return f"must be healthy in {counted(check.metrics.count, 'measurement')}: {_measurement(check.metrics)}"
    own = check.helm_test or check.job
    if own is None:
        return "names no test."
    attempts = f", with up to {own.attempts} attempts" if own.attempts > 1 else ""
    outcome = "A failure is recorded, but stops nothing" if own.ignore_failure else "They must pass"
    tests = "the chart's own tests" if check.helm_test else "tests in a Job"
    return f"runs {tests} for at most {duration(own.timeout)}{attempts}. {outcome}."


def _measurement(check: MetricCheck | MetricsVerification) -> str:
    delay = f", after a delay of {duration(check.initial_delay)}" if check.initial_delay else ""
    return (
        f"the query {quoted(check.query)} on server {check.server} must be {series(_limits(check.threshold))}. "
        f"Measurements are {duration(check.interval)} apart{delay}, and {check.allowed_failures or 'none'} may be "
        f"outside. A missing value is awaited for {duration(check.outage_timeout)}."
    )


def _limits(threshold: Threshold) -> Iterator[str]:
    yield from [f"at least {threshold.min}"] if threshold.min is not None else ()
    yield from [f"at most {threshold.max}"] if threshold.max is not None else ()
    if relative := threshold.relative:
        sides = {"above": relative.max_increase_percent, "below": relative.max_decrease_percent}
        shares = series(f"{percent}% {side}" for side, percent in sides.items() if percent is not None)
        tolerance = f" (a difference of {relative.tolerance} is always allowed)" if relative.tolerance else ""
        yield f"at most {shares} its average of the {duration(relative.window)} before the deployment{tolerance}"


def _deployment(spec: EnvironmentSpec) -> Sentences:
    yield from _target(spec.target) if spec.target else ()
    if spec.deployer:
        yield "Deployer", f"Releases are applied by {_tool(spec.deployer)}."
        yield from (("Deployer", f"In {each.name}, by {_tool(each)}.") for each in spec.deployer.clusters or ())
    if spec.timeout:
        yield "Time limit", f"Each hook and each rollout may take {duration(spec.timeout)}."
    if spec.canary and spec.canary.role:
        yield "Canaries", f"Role {spec.canary.role} resumes a paused canary, or skips its analysis in an emergency."
    if spec.canary and spec.canary.resume_within:
        yield "Canaries", f"A canary that is paused for {duration(spec.canary.resume_within)} is aborted."
    yield from _helm(spec.helm) if spec.helm else ()
    levels: dict[str, EnvironmentSpec | ClusterValues] = {"": spec, **(spec.clusters or {})}
    for cluster, level in levels.items():
        lists = {"": level.values_from} | {name: own.values_from for name, own in (level.applications or {}).items()}
        for name, sources in lists.items():
            limits = " ".join(filter(None, (name and f"for {name}", cluster and f"in {cluster}")))
            only = f", only {limits}" if limits else ""
            yield from (("Configuration", f"{_values_source(each)}{only}.") for each in sources or ())


def _values_source(source: ValuesSource) -> str:
    subject = f"The value {source.target_path} is" if source.target_path else "Values are"
    return f"{subject} read from {source.key} in the {source.kind} {source.name}"


def _target(target: Target) -> Sentences:
    if target.namespace:
        yield "Target", f"Each application runs in the namespace {target.namespace}."
    for application, own in sorted((target.namespaces or {}).items()):
        yield "Target", f"As an exception, {application} runs in the namespace {own}."
    if target.cluster:
        yield "Target", f"It runs in the cluster {target.cluster}."
    if target.clusters:
        yield "Target", f"A release is deployed to the clusters {series(target.clusters)}, one after the other."
    if target.pause_between_clusters:
        yield "Target", f"The pause between two clusters is {duration(target.pause_between_clusters)}."
    if target.cluster_resources:
        yield "Reach of charts", f"Charts may contain the cluster-wide {series(target.cluster_resources)}."
    for namespace in target.further_namespaces or ():
        yield "Reach of charts", f"Charts may have {series(namespace.resources)} in the namespace {namespace.name}."
    if target.wildcard_roles:
        yield "Reach of charts", f"Charts may contain {series(target.wildcard_roles)}, which can grant any right."


def _tool(deployer: Deployer | ClusterDeployer) -> str:
    central = f", which runs in {deployer.runs_in}" if deployer.runs_in else ""
    return f"{deployer.type}{central}"


def _helm(helm: HelmRules) -> Sentences:
    if helm.unknown_fields:
        yield (
            "Applying",
            f"Unknown fields in a chart are {'dropped' if helm.unknown_fields == 'Ignore' else 'refused'}.",
        )
    if helm.no_wait_for is not None:
        yield "Applying", f"These objects need not become ready: {series(helm.no_wait_for) or 'none'}."
