"""The promotions that will newly wait for values that a chart would not get."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import STACK_LABEL
from lockflight.api.promotion import Action
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.upgrade_stops import WiderStop
from lockflight.policy.access.guard import TargetNamespace
from lockflight.policy.changes.lost_values import lost_values, sources_to_read
from lockflight.policy.environments.urgency import serves_emergency
from lockflight.policy.plans.values import ValuesSourceError, parse_source
from lockflight.policy.terms.status_text import join_names
from lockflight.policy.terms.undone_text import ways_on_from
from lockflight.workflow.gather.value_layers import layers_of

_MAX_VALUES_FILE: Final = 1_048_576


def waits_for_values(
    stack: StackObjects, namespaces: Iterable[str], files: Mapping[tuple[str, str, str], str]
) -> Iterator[WiderStop]:
    """``namespaces`` are the stack's targets. ``files`` are texts from ConfigMaps, by namespace, name, and key."""
    for name in namespaces:
        stack.store.put_namespace(TargetNamespace(name, {STACK_LABEL: stack.stack}))
    for s in stack.waiting_promotions():
        is_known = any(each.reason in reasons.LOST_VALUES for each in s.request.status.gates)
        if s.release is None or s.environment is None or s.effective is None:
            continue
        if is_known or s.request.action is not Action.DEPLOY:
            continue
        layers, read = layers_of(stack, s.release, s.environment, s.effective), {}
        sources = sources_to_read(layers)
        for source in (each for each in sources if each.kind == "ConfigMap"):
            if text := files.get((s.stack, source.name, source.key)):
                with suppress(ValuesSourceError):
                    read[source] = parse_source(source, text, source.title, _MAX_VALUES_FILE)
        for lost in lost_values(replace(layers, sources=read)):
            if lost.stops(is_emergency=serves_emergency(s)):
                fix = ways_on_from(lost, s.objects.bulk_change or s.change)
                yield WiderStop(s.request.actual_promotion, lost.reason, f"it will wait: {lost.problem}", fix)
        if unread := join_names((each.title for each in sources if each not in read), 4):
            message = (
                f"this check has not read {unread}. The promotion will wait if shared Secrets set the same value, or "
                "if it is a fix that drops values, or whose values are all overridden"
            )
            fix = f"see lockflight -n {s.stack} values {s.release.metadata.name} --env {s.effective.name}"
            yield WiderStop(s.request.actual_promotion, reasons.NOT_CHECKED, message, fix)
