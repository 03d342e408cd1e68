"""Turns the spec of any kind of rule into sentences, and lists the fields that get none on purpose.

The process document and the approval of an edit use the same sentences. They are generated, because a template that
people fill in could promise what no gate enforces.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from pydantic import BaseModel

from lockflight.api.changesystem import ChangeSystemSpec
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.freezewindow import FreezeWindowSpec
from lockflight.api.releasecalendar import ReleaseCalendarSpec
from lockflight.api.standardchange import StandardChangeSpec
from lockflight.insight.rules.strategy.calendars import describe_calendar, describe_freeze
from lockflight.insight.rules.strategy.changes import describe_pattern, describe_ticket_system
from lockflight.insight.rules.strategy.environments import describe_environment
from lockflight.insight.rules.strategy.words import Statement

_TOOL: Final = ("repository", "namespace", "url", "destination", "controlPlaneNamespace")

LEFT_OUT: Final[Mapping[type[BaseModel], Mapping[str, tuple[str, ...]]]] = {
    EnvironmentSpec: {
        "the configuration of applications": tuple(
            f"{level}{name}" for level in ("", "clusters.*.") for name in ("values", "applications.*.values")
        ),
        "the content of test jobs": ("exit.verification.*.job.template",),
        "public keys and certificates": ("entry.trust.keys.*.pem", "entry.trust.sigstore.trustedRoot"),
        "what the platform may add to pods": ("drift.additions",),
        "the addresses of Argo CD and Flux": tuple(
            f"{tool}.{name}" for tool in ("deployer", "deployer.clusters.*") for name in _TOOL
        ),
    },
    ChangeSystemSpec: {
        "the login, forms, and states of ticket systems": (
            *("secretRef", "fields", "extraFields", "states", "pagesUrl"),
            *(f"serviceNow.{name}" for name in ("standardTemplate", "changeModels", "risks")),
            *(f"jira.{name}" for name in ("serviceDeskId", "requestTypeId", "requestTypes", "apiUrl", "internalPlan")),
        )
    },
}
"""The paths of fields without a sentence, by what the document calls them. ``*`` stands for each entry.

Those who approve a rule see these fields as they are written.
"""


@lru_cache(maxsize=1024)
def is_left_out(model: type[BaseModel], path: tuple[str, ...]) -> bool:
    """Whether the field at ``path``, or one above it, has no sentence on purpose."""
    patterns = (each.split(".") for paths in LEFT_OUT.get(model, {}).values() for each in paths)
    return any(
        len(pattern) <= len(path) and all(wanted in ("*", step) for wanted, step in zip(pattern, path, strict=False))
        for pattern in patterns
    )


def describe(spec: BaseModel) -> tuple[Statement, ...]:
    """What the spec of a rule says."""
    match spec:
        case EnvironmentSpec():
            return tuple(describe_environment(spec))
        case ReleaseCalendarSpec():
            return tuple(describe_calendar(spec))
        case FreezeWindowSpec():
            return tuple(describe_freeze(spec))
        case StandardChangeSpec():
            return tuple(describe_pattern(spec))
        case ChangeSystemSpec():
            return tuple(describe_ticket_system(spec))
    raise TypeError(f"{type(spec).__name__} is not the spec of a rule")
