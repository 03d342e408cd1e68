"""The cells in which something is deployed although somebody has stopped the release, and why that is right."""

_OTHER_CHANGES = ("second_change", "next_change", "deleted_change")
_CONFIG_RELEASES = ("config_release", "config_release_on_next_train")
_NEW_APPROVALS = ("another_signer", "new_approval", *_OTHER_CHANGES, *_CONFIG_RELEASES)

_REASONS = (
    (("failed_evidence",), _NEW_APPROVALS, "the CAB has approved since the failure, and was shown it"),
    (
        ("withdrawal", "revoked_delegation"),
        _NEW_APPROVALS,
        "a withdrawal only takes back one's own yes, and there are enough others",
    ),
    (
        ("rejection",),
        (*_OTHER_CHANGES, *_CONFIG_RELEASES),
        "the CAB has approved a later change that shows the rejection",
    ),
    (
        ("cancellation", "abort"),
        (*_OTHER_CHANGES, *_CONFIG_RELEASES),
        "it ends one request, and the team has made another, which the CAB has approved",
    ),
    (("deferral",), ("new_approval",), "its author has made the very decision that she had put off"),
    (
        ("train_hold", "postponement", "holiday"),
        ("config_release_on_next_train",),
        "it is about one train, and this release takes the next",
    ),
)
DEPLOYED_RIGHTLY = {(stop, column): why for stops, columns, why in _REASONS for stop in stops for column in columns}

STOPS_ROLLBACKS = {"environment_hold", "baseline_hold", "application_hold"}
"""A hold in an environment is how its owner stops everything there."""
STOPS_EMERGENCIES = {*STOPS_ROLLBACKS, "application_freeze"}
"""That freeze exempts nothing, unlike the other."""
