"""Finds the canaries (of Argo Rollouts and Flagger) among a chart's objects, and estimates how long each takes."""

import math
import re
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.schema import at, list_at
from lockflight.policy.plans.model import PlannedCanary
from lockflight.policy.targets.drift.canary_objects import is_canary, is_rollout, workload_of

_SECONDS: Final[Mapping[str, float]] = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
_MAX_SECONDS: Final = timedelta(days=365).total_seconds()
_FLAGGER_INTERVAL: Final = 60
_FLAGGER_MIN_INTERVAL: Final = 10
_FLAGGER_OTHER_INTERVALS: Final = 4
"""The intervals besides the steps: to notice the change, copy the template, move traffic back, and scale down."""
_FLAGGER_ITERATIONS: Final = 10
"""Flagger's number of iterations for a Canary that names neither weights nor iterations."""


def planned_canaries(objects: Sequence[Manifest]) -> tuple[PlannedCanary, ...]:
    """The canaries of one component."""
    found = []
    for obj in filter(is_canary, objects):
        seconds = _rollout_seconds(obj, objects) if is_rollout(obj) else _flagger_seconds(obj)
        workload, strategy = workload_of(obj), at(obj, "spec", "strategy")
        found.append(
            PlannedCanary(
                name=f"{obj['kind']}/{at(obj, 'metadata', 'name')}",
                workload=f"{workload.kind}/{workload.name}" if workload else "",
                duration=timedelta(seconds=math.ceil(min(seconds, _MAX_SECONDS))),
                has_steps=not is_rollout(obj) or bool(at(strategy, "canary", "steps") or at(strategy, "blueGreen")),
                has_analysis=_rollout_has_analysis(strategy) if is_rollout(obj) else _flagger_has_analysis(obj),
                skips_analysis=flagger_skips(obj),
                active_service=str(at(strategy, "blueGreen", "activeService") or ""),
                leaves_no_pods=not is_rollout(obj) and at(obj, "spec", "revertOnDeletion") is not True,
            )
        )
    return tuple(found)


def unfollowed_canaries(objects: Sequence[Manifest]) -> tuple[str, ...]:
    """Flagger's Canaries for a DaemonSet or a Service."""
    of_flagger = (obj for obj in objects if str(obj.get("apiVersion")).startswith("flagger.app/"))
    others = (obj for obj in of_flagger if obj.get("kind") == "Canary" and not is_canary(obj))
    return tuple(dict.fromkeys(f"Canary/{at(obj, 'metadata', 'name')}" for obj in others))


def _flagger_has_analysis(canary: Manifest) -> bool:
    return bool(at(flagger_analysis(canary), "metrics") or flagger_webhooks(canary, "pre-rollout", "rollout"))


def _rollout_has_analysis(strategy: Any) -> bool:
    steps = list_at(strategy, "canary", "steps")
    analyses = [at(each, "analysis") for each in (at(strategy, "canary"), *steps)]
    analyses += [at(strategy, "blueGreen", name) for name in ("prePromotionAnalysis", "postPromotionAnalysis")]
    # A dry run of all metrics never fails.
    counted = (each for each in analyses if {"metricName": ".*"} not in list_at(each, "dryRun"))
    return any(counted) or any(at(step, "experiment", "analyses") for step in steps)


def flagger_analysis(canary: Manifest) -> Any:
    """The analysis of a Canary, under its current or its former name."""
    return at(canary, "spec", "analysis") or at(canary, "spec", "canaryAnalysis")


def flagger_webhooks(canary: Manifest, *types: str) -> Sequence[str]:
    """The names of a Canary's webhooks of these types."""
    webhooks = list_at(flagger_analysis(canary), "webhooks")
    return [str(at(each, "name")) for each in webhooks if (at(each, "type") or "rollout") in types]


def flagger_skips(canary: Manifest) -> bool:
    """Whether a Canary tells Flagger to promote without steps and analysis."""
    return bool(at(canary, "spec", "skipAnalysis") or at(flagger_analysis(canary), "skipAnalysis"))


def flagger_weights(canary: Manifest) -> Sequence[int]:
    """The weights through which a Canary goes; empty if it counts iterations instead."""
    analysis = flagger_analysis(canary)
    if _count(at(analysis, "iterations")):
        return ()
    step, last = _count(at(analysis, "stepWeight")), min(_count(at(analysis, "maxWeight")) or 100, 100)
    return range(step, last + step, step) if step else [_count(each) for each in list_at(analysis, "stepWeights")]


def flagger_steps(canary: Manifest) -> int:
    """The number of a Canary's weights or iterations."""
    return len(flagger_weights(canary)) or _count(at(flagger_analysis(canary), "iterations")) or _FLAGGER_ITERATIONS


def _flagger_seconds(canary: Manifest) -> float:
    interval = max(_seconds(at(flagger_analysis(canary), "interval")) or _FLAGGER_INTERVAL, _FLAGGER_MIN_INTERVAL)
    return interval * (flagger_steps(canary) + _FLAGGER_OTHER_INTERVALS)


def _rollout_seconds(rollout: Manifest, objects: Sequence[Manifest]) -> float:
    """Estimate a Rollout's duration, without manual pauses and analyses from templates outside of the component."""
    steps = list_at(rollout, "spec", "strategy", "canary", "steps")
    blue_green = at(rollout, "spec", "strategy", "blueGreen")
    waits = [at(step, kind, "duration") for step in steps for kind in ("pause", "experiment")]
    analyses = [at(step, "analysis") for step in steps]
    analyses += [at(blue_green, "prePromotionAnalysis"), at(blue_green, "postPromotionAnalysis")]
    waited = sum(map(_seconds, (*waits, at(blue_green, "autoPromotionSeconds"))))
    return waited + sum(_analysis_seconds(analysis, objects) for analysis in analyses if analysis)


def _analysis_seconds(analysis: Any, objects: Sequence[Manifest]) -> float:
    names = [at(template, "templateName") for template in list_at(analysis, "templates")]
    templates = (
        obj for obj in objects if obj.get("kind") == "AnalysisTemplate" and at(obj, "metadata", "name") in names
    )
    metrics = (metric for template in templates for metric in list_at(template, "spec", "metrics"))
    return max(
        (
            _seconds(at(metric, "initialDelay")) + _seconds(at(metric, "interval")) * _count(at(metric, "count"))
            for metric in metrics
        ),
        default=0,
    )


def _seconds(duration: object) -> float:
    """A number of seconds, or a duration as Go writes it. Anything else is for the controller to refuse."""
    parts = re.findall(r"([0-9]{1,9}(?:\.[0-9]+)?)(ms|s|m|h)", str(duration))
    return sum(float(number) * _SECONDS[unit] for number, unit in parts) or _count(duration)


def _count(value: object) -> int:
    return int(str(value)) if re.fullmatch("[0-9]{1,9}", str(value)) else 0
