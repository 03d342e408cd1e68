"""Judging a release by its metrics: the rules of an Environment, and the measurements in a Promotion's status."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import (
    Cel,
    Digest,
    Duration,
    Label,
    ObjectName,
    Schema,
    Time,
    Timeout,
    keyed,
    rules,
    validations,
)

MAX_MEASUREMENTS: Final = 60
"""How many measurements of one analysis are kept in status."""
MAX_ANALYSES: Final = 64
"""How many analyses a promotion can have for one purpose: one for each check and cluster."""
MAX_QUERY_LENGTH: Final = 4096
"""The limit for a query with its placeholders replaced."""
MAX_NOTES: Final = 4
MAX_NOTE_LENGTH: Final = 256

Limit = Annotated[float, Field(ge=-1e15, le=1e15)]
Number = Annotated[str, Field(max_length=32)]
"""A finite number as text, so that nothing rounds it on its way into the audit trail."""
Notes = Annotated[tuple[Annotated[str, Field(max_length=MAX_NOTE_LENGTH)], ...], Field(max_length=MAX_NOTES)]


class RelativeThreshold(Schema):
    """How far the value may move from its average before the deployment."""

    model_config = rules(
        Cel(
            "has(self.maxIncreasePercent) || has(self.maxDecreasePercent)",
            "a relative threshold needs maxIncreasePercent, maxDecreasePercent or both",
        )
    )

    max_increase_percent: Annotated[int, Field(ge=0, le=100_000)] | None = Field(
        None, description="How much higher the value may be, in percent of the average."
    )
    max_decrease_percent: Annotated[int, Field(ge=0, le=100)] | None = Field(
        None, description="How much lower the value may be, in percent of the average."
    )
    tolerance: Annotated[float, Field(ge=0, le=1e15)] | None = Field(
        None,
        description="A difference that is always allowed, for values near zero. Without it, an average of zero leaves "
        "only min and max.",
    )
    window: Timeout = Field("30m", description="The time before the deployment that is averaged. Default 30m.")


class Threshold(Schema):
    """The healthy values. All limits that are set apply."""

    model_config = rules(
        Cel(
            "has(self.min) || has(self.max)",
            "a threshold needs min, max or both, even with relative: a first deployment has nothing to compare with",
        ),
        Cel("!has(self.min) || !has(self.max) || self.min <= self.max", "min cannot be greater than max", "min"),
    )

    min: Limit | None = Field(None, description="The lowest healthy value.")
    max: Limit | None = Field(None, description="The highest healthy value.")
    relative: RelativeThreshold | None = None


class MetricRule(Schema):
    """A query, and which of its values are healthy."""

    server: Label = Field(description="Name of a server in the value metricsServers of the operator's chart.")
    query: Annotated[str, Field(pattern=r"\S", max_length=2048)] = Field(
        description="PromQL that returns one number. The values of label matchers can contain {namespace}, "
        "{application}, {version}, {environment} and {cluster}."
    )
    threshold: Threshold
    interval: Annotated[
        str,
        Field(
            pattern=r"^([0-9]{1,5}[hms])+$",
            max_length=24,
            json_schema_extra=validations(
                Cel(
                    "duration(self) >= duration('1s') && duration(self) <= duration('24h')",
                    "interval must be between 1s and 24h: use h, m and s, such as 1m",
                )
            ),
        ),
    ] = Field("1m", description="Time between two measurements, and before the first one. Default 1m.")
    initial_delay: Duration | None = Field(
        None,
        description="Additional time before the first measurement, which also waits until the ranges of the query "
        "cover only this release. Default 0s.",
    )
    allowed_failures: Annotated[int, Field(ge=0, le=20)] = Field(
        0, description="How many measurements may be outside the threshold. Default 0."
    )
    outage_timeout: Timeout = Field(
        "30m",
        description="How long to wait while the server does not answer or has no value. A verification then ends "
        "without a rollback; in a watch period, people are notified. Default 30m.",
    )


class MetricsVerification(MetricRule):
    """Measures a query after the Helm tests and Jobs have passed."""

    model_config = rules(
        Cel(
            "!has(self.allowedFailures) || self.allowedFailures < (has(self.count) ? self.count : 5)",
            "allowedFailures must be less than count, or the verification could never fail",
            "allowedFailures",
        )
    )

    count: Annotated[int, Field(ge=1, le=1000)] = Field(5, description="Number of measurements. Default 5.")


class MetricCheck(MetricRule):
    """A query that is measured throughout a soak or a watch period."""

    name: Label = Field(description="Name in messages and in the status of the Promotion.")


MetricChecks = Annotated[tuple[MetricCheck, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("name"))]


class Watch(Schema):
    """Measures a release after it is verified. If it fails, the rollback plan of its change decides, or onFailure."""

    duration: Timeout = Field(
        description="Length of the watch period. A later release ends it early, once that is verified."
    )
    metrics: MetricChecks


class MeasurementOutcome(StrEnum):
    """What one measurement says about the release."""

    HEALTHY = "Healthy"
    UNHEALTHY = "Unhealthy"
    NO_DATA = "NoData"
    NOT_A_NUMBER = "NotANumber"
    SEVERAL_SERIES = "SeveralSeries"

    @property
    def conclusive(self) -> bool:
        """Whether there was a value to compare with the threshold."""
        return self in (MeasurementOutcome.HEALTHY, MeasurementOutcome.UNHEALTHY)


class Measurement(Schema):
    """The result of a query for one point in time."""

    at: Time = Field(description="The time for which the query was evaluated.")
    value: Number | None = Field(None, description="Absent unless the outcome is Healthy or Unhealthy.")
    outcome: MeasurementOutcome


class Reference(Schema):
    """The value before the deployment, for a relative threshold."""

    max_increase_percent: int | None = Field(None, description="As in the threshold.")
    max_decrease_percent: int | None = Field(None, description="As in the threshold.")
    tolerance: Number | None = Field(None, description="As in the threshold.")
    window: Duration
    query: Annotated[str, Field(max_length=MAX_QUERY_LENGTH)] | None = Field(
        None, description="The query for that time, if it differs because of {version}."
    )
    until: Time = Field(description="When the deployment began, or a failed one whose values would be in the window.")
    state: Literal["Pending", "Measured", "First", "Missing", "Zero"] = Field(
        description="Pending or Measured. With First (deployment), Missing and Zero, only the absolute limits apply."
    )
    value: Number | None = Field(None, description="The average.")


class AnalysisState(StrEnum):
    """How far an analysis is."""

    RUNNING = "Running"
    PASSED = "Passed"
    FAILED = "Failed"
    INCONCLUSIVE = "Inconclusive"
    CANCELED = "Canceled"


class Analysis(Schema):
    """The measurements of one query in one cluster, with everything that is needed to continue after a restart."""

    name: ObjectName = Field(description="Name of the check.")
    cluster: Label | None = Field(None, description="The Cluster in which the release runs. Absent for the hub.")
    rule_digest: Digest | None = Field(None, description="For a soak: digest of the check and the soak time.")
    state: AnalysisState
    server: ObjectName = Field(description="Name of the server.")
    query: Annotated[str, Field(max_length=MAX_QUERY_LENGTH)] = Field(description="The query as it is sent.")
    min: Number | None = Field(None, description="The lowest healthy value, including a relative threshold.")
    max: Number | None = Field(None, description="The highest healthy value, including a relative threshold.")
    reference: Reference | None = None
    interval: Duration
    count: int = Field(description="Number of measurements that are required.")
    allowed_failures: int = Field(0, description="How many of them may be unhealthy.")
    outage_timeout: Duration
    started_at: Time = Field(description="Start time.")
    resumed_at: Time | None = Field(None, description="When the release ran again after a later promotion was undone.")
    next_at: Time = Field(description="The time of the next measurement. Missed ones are made up for.")
    finished_at: Time | None = Field(None, description="End time.")
    healthy: int = Field(0, description="Number of healthy measurements.")
    unhealthy: int = Field(0, description="Number of unhealthy measurements.")
    inconclusive: int = Field(0, description="Number of measurements without a value.")
    measurements: Annotated[tuple[Measurement, ...], Field(max_length=MAX_MEASUREMENTS)] = Field(
        (),
        description="Oldest first. Of more than 60, those kept are the unhealthy ones, the lowest, the highest, and a "
        "sample of the others.",
    )
    blind_since: Time | None = Field(None, description="Since when there has been no answer or no value.")
    outage: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="Why the last request got no usable answer."
    )
    message: Annotated[str, Field(max_length=1024)] = Field("", description="The result so far, and what to do.")
    delay: Duration | None = Field(None, description="How long after a point in time the server is asked about it.")
    skipped: int | None = Field(
        None, description="Number of values that were left out, because they depended on samples from before the start."
    )
    notes: Notes | None = Field(None, description="What the server remarked about answers that were complete.")


Analyses = Annotated[tuple[Analysis, ...], Field(max_length=MAX_ANALYSES)]


class WatchStatus(Schema):
    """The watch period after the deployment."""

    state: AnalysisState
    until: Time = Field(description="End of the watch period.")
    analyses: Analyses = ()
    finished_at: Time | None = Field(None, description="When the result was known.")
    blind_at: Time | None = Field(None, description="When an analysis had first been blind for its outageTimeout.")
    remediation: Literal["Rollback", "Hold"] | None = Field(
        None, description="After a failure: Rollback, or Hold if a person has to decide."
    )
    rollback_to: ObjectName | None = Field(None, description="The Release that ran before.")
    command: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="If a person has to decide: the command that goes back to that release."
    )
    rollback: ObjectName | None = Field(None, description="The Promotion that rolls back, once it is created.")
    unrecorded: bool | None = Field(
        None, description="True until the Release and the change have a bad result. It cannot be deleted until then."
    )
    message: Annotated[str, Field(max_length=2048)] = Field("", description="The result so far, and what to do.")
    cluster: Label | None = Field(
        None, description="Between two clusters: the one that is watched before the next starts. Absent after the last."
    )
