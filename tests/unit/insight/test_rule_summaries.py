"""The summaries of an environment's rules: each shows every field, or omits it for a reason, and none is wrong."""

import json
import re
from datetime import UTC, datetime
from functools import cache

import pytest

from lockflight.api.environment import EnvironmentSpec
from lockflight.insight.common.document import Material
from lockflight.insight.rules.environment_history import environment_history
from lockflight.insight.rules.process.rules import Process
from lockflight.insight.rules.strategy.rules import is_left_out
from lockflight.insight.rules.strategy.stages import flow_of
from lockflight.policy.gates.demands import entry_requirements, exit_requirements
from tests.unit.insight.every_field import MODELS, edits_of, fields

NOW = datetime(2027, 1, 11, tzinfo=UTC)
ROOT = "lockflight-system"
STATUS, PICTURE, REPORT = SUMMARIES = ("status", "picture", "report")
_LIMITS = "min,max,relative.{maxIncreasePercent,maxDecreasePercent,tolerance,window}"
_MEASURING = f"query,threshold.{{{_LIMITS}}},allowedFailures,outageTimeout"

OMITTED = {
    "They say that a check is needed. How it runs is in the governance document.": (
        SUMMARIES,
        f"""soakMetrics.*.{{{_MEASURING},interval,initialDelay}}
        watch.metrics.*.{{{_MEASURING},interval,initialDelay,server}}
        exit.verification.*.{{metrics.{{{_MEASURING}}},{{helmTest,job}}.{{timeout,attempts}},external.protectedFor}}
        entry.trust.keys.*.{{name,types,notAfter}}
        entry.trust.sigstore.identities.*.{{issuer,subject,types,name,root,repository}}
        entry.reviews.{{branches,acceptSuggestions,versionFiles,startingCommits.*.{{application,commit}}}}
        entry.images.registries drift.{{interval,ignore}}""",
    ),
    "It says where and how a release is deployed, and asks nothing of it.": (
        SUMMARIES,
        """target.{namespace,namespaces,cluster,clusters,pauseBetweenClusters} url
        {valuesFrom,applications.*.valuesFrom}.*.{kind,name,key,targetPath}
        clusters.*.{valuesFrom,applications.*.valuesFrom}.*.{kind,name,key,targetPath}
        autoRetries timeout canary.{role,resumeWithin} helm.{unknownFields,noWaitFor}
        deployer.{type,runsIn,clusters.*.{type,runsIn,name}}""",
    ),
    "It grants rights. The report lists the access that the operator has found.": (
        SUMMARIES,
        """access.*.{level,purpose,subjects.*.{kind,name,namespace}} programs.*.{namespace,name}
        target.{clusterResources,furtherNamespaces.*.{name,resources},wildcardRoles}""",
    ),
    "It is about the life of a change, which section 4 of the governance document describes.": (
        SUMMARIES,
        """changeControl.{draft,attempts,relays,independence,standard.suspendAfterFailures}
        changeControl.normal.{validFor,validForTrain}
        changeControl.emergency.{severities,orderDownTo,reviewWithin,ratify.{within,approvals.*.{role,count}}}
        routes.{enabled,testBeforeApproval,replacementApprovals.*.{role,count}}""",
    ),
    "The picture has a few words for each step, and the sentences below it have the rest.": (
        (PICTURE,),
        """soakMetrics.*.server calendarRef.name governance.approvals.*.{role,count}
        entry.{waivable,images.{require,local},scan.{failOn,maxAge},reviews.{count,exempt}}
        entry.artifacts.*.{match,signers,signature,provenance,sbom}
        changeControl.{standard.catalog,normal.{approvals,highRisk},emergency.approvals}.*.{role,count}
        changeControl.changeSystemRef.name drift.mode
        exit.verification.*.{metrics.{server,interval,initialDelay,count},external.{role,timeout}}""",
    ),
    "They name the requirement, and its gate says what does not meet it.": (
        (STATUS, PICTURE),
        "entry.repositories data.allowed hold.reason applications.*.hold.reason",
    ),
    "It is an exception for single applications, which the governance document and their changes name.": (
        SUMMARIES,
        "entry.bought.*.{application,charts,images,evidence,verification,scan.{failOn,maxAge}}",
    ),
    "It only says that a name is no mistake.": (SUMMARIES, "applications.*.hold.future"),
    "A regular release passes without it.": (
        (STATUS, PICTURE),
        "changeControl.emergency.bypass watch.{duration,metrics.*.name} onFailure",
    ),
    "Who starts a promotion is no requirement.": ((STATUS,), "autoPromote routes.automatic"),
}
"""By reason: the summaries that omit some fields, and these fields. Each is named, so that no new one is covered."""


def _expanded(pattern):
    """The paths that a pattern with braces stands for, as in a shell."""
    if (innermost := re.search(r"\{([^{}]*)\}", pattern)) is None:
        return {pattern}
    before, after = pattern[: innermost.start()], pattern[innermost.end() :]
    return {path for each in innermost[1].split(",") for path in _expanded(before + each + after)}


def _rule(kind, name, spec, namespace="shop"):
    metadata = {"name": name, "namespace": namespace, "uid": name, "generation": 1}
    return MODELS[kind].model_validate({"metadata": metadata, "spec": spec})


def _summaries(spec, *rules):
    """What each summary says about an environment of that spec, which follows uat and staging."""
    own = _rule("Environment", "here", spec)
    before = [_rule("Environment", name, {"tier": "UAT"}) for name in ("uat", "staging")]
    process = Process([own, *before, *rules], ROOT, NOW)
    (stage,) = (each for each in process.stages if each.environment is own)
    inputs, outputs = entry_requirements(stage.effective, stage.calendar), exit_requirements(stage.effective)
    own = own.with_fields(status=own.status.with_fields(inputs=inputs, outputs=outputs))
    material = Material("shop", NOW, [own, *before], process.baselines)
    facts, *tables = environment_history(own, material, None, NOW).data()["sections"][0]["blocks"]
    # The problems quote fields, but only while these are invalid.
    facts["facts"].pop("Weaker than its tier requires", None)
    return {STATUS: (*inputs, *outputs), PICTURE: flow_of([stage]).stations, REPORT: (facts["facts"], tables)}


@cache
def _summaries_of_text(spec):
    return _summaries(json.loads(spec))


def _shown_in(path, annotation):
    """The summaries that change with the field. Production overrules some fields, and autoPromote hides others."""
    pairs = [
        [_summaries_of_text(json.dumps(spec | other)) for spec in pair]
        for pair in edits_of("Environment", path, annotation)
        for other in ({"autoPromote": None} if path != ("autoPromote",) else {}, {"tier": "Integration"})
    ]
    return {name for name in SUMMARIES if any(old[name] != new[name] for old, new in pairs)}


def test_each_summary_shows_every_field_or_omits_it_for_a_reason():
    omitted = {
        (path, summary)
        for summaries, patterns in OMITTED.values()
        for pattern in patterns.split()
        for path in _expanded(pattern)
        for summary in summaries
    }
    unshown = {
        (".".join(path), summary)
        for path, annotation in fields(EnvironmentSpec)
        if not is_left_out(EnvironmentSpec, path)
        for summary in set(SUMMARIES) - _shown_in(path, annotation)
    }
    assert sorted(unshown - omitted) == [], "add it to policy/gates/demands.py, or to OMITTED"
    assert sorted(omitted - unshown) == [], "remove it from OMITTED"


CAB = [{"role": "cab", "count": 2}]
NORMAL = {"changeControl": {"normal": {"approvals": CAB, "highRisk": [{"role": "risk"}]}, "standard": {"catalog": CAB}}}
UAT = {"tier": "UAT", "promotesFrom": ["uat", "staging"]}


@pytest.mark.parametrize(
    ("spec", "said", "unsaid"),
    [
        (UAT | {"soak": "1h"}, "1h of operation in uat and staging", " or staging"),
        (UAT | {"soak": "1h", "require": "Any"}, "1h of operation in uat or staging", " and staging"),
        ({"tier": "Local"}, "no hold on the environment", "no freeze"),
        ({"tier": "Local"}, "no other promotion running", "no lower version"),
        (UAT, "the images that passed upstream", "no drift"),
        (UAT | NORMAL, "2 approvals of a high-risk change by role cab", "approvals of a standard change"),
        (UAT | NORMAL, "an open change window, if its change has one", "impact on security"),
        (UAT | {"entry": {"reviews": {"exempt": ["bot"]}}}, "for all commits but those of bot", "approval(s)"),
        (UAT | {"calendarRef": {"name": "days"}} | NORMAL, "the lead time of its change", "release train"),
    ],
)
def test_the_status_lists_what_the_gates_check(spec, said, unsaid):
    calendar = _rule("ReleaseCalendar", "days", {"timeZone": "UTC", "cab": {"minLeadTime": {"Normal": "1bd"}}})
    listed = "; ".join(f"{each.name} by {each.given_by}" for each in _summaries(spec, calendar)[STATUS])
    assert (said in listed, unsaid in listed) == (True, False), listed


def test_the_report_has_holds_of_the_baseline_and_no_rule_that_is_not_checked():
    baseline = _rule("Environment", "local", {"tier": "Local", "hold": {"reason": "Audit"}}, ROOT)
    spec = {
        "tier": "Local",
        "entry": {"evidence": ["unit-tests"]},
        "applications": {"shop": {"hold": {"reason": "No"}}},
    }
    facts, _ = _summaries(spec, baseline)[REPORT]
    assert (facts["On hold"], "Required evidence" in facts) == ("Audit, shop: No", False)


def test_the_report_and_the_picture_agree_that_a_change_starts_the_promotion():
    said = _summaries(UAT | NORMAL | {"tier": "Production", "routes": {"automatic": True}})
    assert said[REPORT][0]["Automatic promotion"] == "once its change is raised"
    assert said[PICTURE][0].arrow.endswith("once its change is raised")
