"""Unions of the models of all kinds."""

from typing import get_args

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.notifier import Notifier
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange

Living = (
    Environment
    | Release
    | Promotion
    | ChangeRequest
    | FreezeWindow
    | ReleaseCalendar
    | StandardChange
    | Delegation
    | Cluster
    | Notifier
    | ChangeSystem
)
"""The kinds that have a status and are watched and reconciled."""

AnyObject = Living | AuditRecord
"""All Lockflight kinds."""

Rule = Environment | FreezeWindow | ReleaseCalendar | StandardChange | ChangeSystem
"""The kinds that hold rules: people approve each version, and it is on the agenda of the CAB until they have."""
RULE_MODELS: tuple[type[Rule], ...] = get_args(Rule)
