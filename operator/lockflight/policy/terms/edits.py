"""What has become of the edit of a rule, according to the rule's own status."""

from lockflight.api.changerequest import Approval
from lockflight.api.in_force import has_edit
from lockflight.api.kinds import Rule


def rejection_of(rule: Rule) -> Approval | None:
    """The entry that has rejected the current version."""
    current = ("Rejected", rule.metadata.generation, rule.status.plan_digest)
    entries = rule.status.approvals
    return next((each for each in entries if (each.decision, each.generation, each.plan_digest) == current), None)


def has_open_edit(rule: Rule) -> bool:
    """Whether it has an edit that is neither in force nor rejected. One that was undone differs in nothing."""
    return has_edit(rule) and rejection_of(rule) is None
