"""Defines what each check of ``lockflight upgrade check`` yields."""

from dataclasses import dataclass
from enum import StrEnum

from lockflight.api.models import AnyObject


class UpgradeLevel(StrEnum):
    """How much a finding matters."""

    ATTENTION = "Attention"
    """Something will stop or not count, or could not be checked."""
    INFO = "Info"


@dataclass(frozen=True, slots=True)
class UpgradeFinding:
    """One thing to know before the upgrade."""

    level: UpgradeLevel
    reason: str
    namespace: str
    subject: str
    """Kind and name."""
    message: str
    fix: str

    def dump(self) -> dict[str, str]:
        about = {"namespace": self.namespace, "subject": self.subject}
        return {"level": self.level.value, "reason": self.reason, **about, "message": self.message, "fix": self.fix}


def attention(obj: AnyObject, reason: str, message: str, fix: str) -> UpgradeFinding:
    """A finding about an object that needs attention."""
    return _about(obj, UpgradeLevel.ATTENTION, reason, message, fix)


def info(obj: AnyObject, reason: str, message: str, fix: str) -> UpgradeFinding:
    """A finding about an object that is only worth knowing."""
    return _about(obj, UpgradeLevel.INFO, reason, message, fix)


def _about(obj: AnyObject, level: UpgradeLevel, reason: str, message: str, fix: str) -> UpgradeFinding:
    return UpgradeFinding(level, reason, obj.metadata.namespace, f"{obj.kind} {obj.metadata.name}", message, fix)
