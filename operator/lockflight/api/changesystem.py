"""ChangeSystem: an instance of ServiceNow or Jira Service Management in which changes are approved."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import (
    API_VERSION,
    LABEL,
    SET,
    Cel,
    Conditions,
    Label,
    Meta,
    Ref,
    Schema,
    Time,
    keyed,
    rules,
)
from lockflight.api.freezewindow import Exempt, Override, Selector
from lockflight.api.governance import RuleStatus
from lockflight.api.in_force import Versioned
from lockflight.api.tickets import ConnectorProblem

_URL = r"^https?://[-A-Za-z0-9.]+(:[0-9]+)?(/[-A-Za-z0-9._~/]*)?$"

Identifier = Annotated[str, Field(pattern=r"^[A-Za-z0-9][-A-Za-z0-9_.]*$", max_length=128)]
"""The ID of a field, a template, or a request type."""
ForeignName = Annotated[str, Field(min_length=1, max_length=253)]
"""What a state, a group, or an account is called in the change system."""
ForeignNames = Annotated[tuple[ForeignName, ...], Field(max_length=32, json_schema_extra=SET)]
NO_FIELD: Final = "none"
"""For ``fields.hold``: only states put a ticket on hold."""
_PROTECTED_URL: Final = r"^(https://[-A-Za-z0-9.]+|http://(127\.0\.0\.1|localhost))(:[0-9]+)?(/[-A-Za-z0-9._~/]*)?$"


class SystemType(StrEnum):
    """The products that the connector can talk to."""

    SERVICE_NOW = "ServiceNow"
    JIRA = "Jira"


class ByChangeType(Schema):
    """An ID for each type of change."""

    standard: Identifier | None = Field(None, description="For standard changes.")
    normal: Identifier | None = Field(None, description="For normal changes.")
    emergency: Identifier | None = Field(None, description="For emergencies and unauthorized changes.")


class Blackouts(Schema):
    """Which blackout schedules become freezes, and what these freezes say."""

    names: ForeignNames = Field((), description="Names of blackout schedules. Default: all.")
    time_zone: Annotated[str, Field(pattern=r"^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$", max_length=64)] | None = Field(
        None, description="IANA time zone for schedules that have none. Default: UTC."
    )
    environments: Selector | None = Field(None, description="Affected environments. Default: tier Production.")
    exempt: Exempt | None = Field(None, description="Deployments that are exempt from these freezes.")
    override: Override | None = Field(None, description="Who may approve exceptions. Default: no exceptions.")


class ByRisk(Schema):
    """The value of the ticket's risk for each of Lockflight's levels."""

    low: Identifier | None = Field(
        None, description="Default: that of medium if a CAB has to approve, and otherwise 4 (Low)."
    )
    medium: Identifier | None = Field(None, description="Default: 3 (Moderate).")
    high: Identifier | None = Field(None, description="Default: 2 (High).")


class ServiceNowSettings(Schema):
    """Settings that only ServiceNow has."""

    standard_template: Identifier | None = Field(None, description="sys_id of the template for standard changes.")
    change_models: ByChangeType | None = Field(
        None, description="sys_id of the change models. Default: the ticket is created by its type."
    )
    blackouts: Blackouts | None = Field(None, description="Imports blackout schedules as freezes. Default: none.")
    risks: ByRisk | None = None

    @property
    def creates_standard_changes(self) -> bool:
        """Whether a template or a model is set for them. Otherwise, ServiceNow would approve them uncataloged."""
        return bool(self.standard_template or (self.change_models and self.change_models.standard))


class JiraSettings(Schema):
    """Settings that only Jira Service Management has."""

    service_desk_id: Identifier = Field(description="ID of the service desk.")
    request_type_id: Identifier = Field(description="ID of the request type for changes.")
    request_types: ByChangeType | None = Field(None, description="Other request types for some types of change.")
    api_url: Annotated[str, Field(pattern=_PROTECTED_URL, max_length=256)] | None = Field(
        None, description="For a token with scopes: https://api.atlassian.com/ex/jira/CLOUD-ID. Default: url."
    )
    standard_transition: ForeignName | None = Field(
        None,
        description="Name or ID of the transition that makes a standard change ready. Default: people approve those, "
        "too.",
    )
    internal_plan: bool | None = Field(
        None,
        description="false: approvers without a license see the plan, and so do the request's other customers. "
        "Default: only agents see it.",
    )

    @property
    def shows_plan(self) -> bool:
        """Whether the customers of a request see its plan."""
        return self.internal_plan is False


class TicketFields(Schema):
    """The IDs of the ticket's fields, where they differ from those of an unchanged instance."""

    type: Identifier | None = Field(None, description="Type of the change.")
    risk: Identifier | None = Field(None, description="Risk.")
    start: Identifier | None = Field(None, description="Planned start.")
    end: Identifier | None = Field(None, description="Planned end.")
    rollback_plan: Identifier | None = Field(None, description="Rollback plan.")
    correlation: Identifier | None = Field(None, description="Holds the key by which the connector finds the ticket.")
    hold: Identifier | None = Field(None, description="Puts the ticket on hold. none: only states do.")


class TicketStates(Schema):
    """The states of tickets by their meaning, where they differ from those of an unchanged instance. A state that is
    in no list closes the gate."""

    open: ForeignNames | None = Field(None, description="Not ready to implement yet.")
    ready: ForeignNames | None = Field(None, description="Ready to implement.")
    implementing: ForeignNames | None = Field(None, description="Being implemented.")
    on_hold: ForeignNames | None = Field(None, description="On hold.")
    done: ForeignNames | None = Field(None, description="Implemented or closed.")
    failed: ForeignNames | None = Field(None, description="Implemented without success.")
    rejected: ForeignNames | None = Field(None, description="Rejected.")
    canceled: ForeignNames | None = Field(None, description="Canceled.")
    draft: ForeignNames | None = Field(
        None, description="The open states that the connector may leave, because nobody decides in them."
    )


class GroupRole(Schema):
    """The role in which the members of a group decide."""

    group: ForeignName = Field(description="ServiceNow: name of the approval group. Jira: name of the approval.")
    role: Label = Field(description="The role, as in changeControl.")


class RoleMembers(Schema):
    """Who holds a role."""

    role: Label = Field(description="The role, as in changeControl.")
    groups: Annotated[tuple[ForeignName, ...], Field(max_length=8, json_schema_extra=SET)] = Field(
        (), description="Names or IDs of groups in the change system, whose active members hold it."
    )
    accounts: Annotated[tuple[ForeignName, ...], Field(max_length=128, json_schema_extra=SET)] = Field(
        (), description="Others who hold it. ServiceNow: user names. Jira: account IDs."
    )


class AccountPerson(Schema):
    """The person behind an account of the change system."""

    account: ForeignName = Field(description="ServiceNow: the user name. Jira: the account ID.")
    person: ForeignName = Field(description="The person's name in the cluster, as kubectl auth whoami shows it.")


class ChangeSystemSpec(Schema):
    """Where the change system is, and how its fields, states and groups correspond to Lockflight's."""

    model_config = rules(
        Cel(
            "self.url.startsWith('https://') || self.url.matches('^http://(127[.]0[.]0[.]1|localhost)(:[0-9]+)?(/|$)')",
            "credentials are only sent over TLS: use https://",
            "url",
        ),
        Cel(
            "has(self.jira) == (self.type == 'Jira')", "jira is required with type Jira, and only allowed there", "jira"
        ),
        Cel(
            "!has(self.serviceNow) || self.type == 'ServiceNow'",
            "serviceNow is only allowed with type ServiceNow: remove it",
            "serviceNow",
        ),
    )

    type: SystemType = Field(description="ServiceNow, or Jira for Jira Service Management.")
    url: Annotated[str, Field(pattern=_URL, max_length=256)] = Field(
        description="Address of the instance, such as https://bank.service-now.com."
    )
    secret_ref: Ref = Field(
        description="The Secret with the connector's login: clientId and clientSecret, username and password, apiKey, "
        "or token."
    )
    service_now: ServiceNowSettings | None = None
    jira: JiraSettings | None = None
    fields: TicketFields | None = None
    extra_fields: Annotated[dict[str, Annotated[str, Field(max_length=1024)]], Field(max_length=32)] | None = Field(
        None, description="Values that every new ticket gets, by the ID of the field, such as assignment_group."
    )
    states: TicketStates | None = None
    roles: Annotated[tuple[GroupRole, ...], Field(max_length=64, json_schema_extra=keyed("group", "role"))] = Field(
        (), description="The role of each group of approvers. Default: the CABs of an unchanged instance."
    )
    default_role: Label | None = Field(
        None, description="Role of approvers in any other group, or in none, if they hold it. Default: no role."
    )
    people: Annotated[tuple[AccountPerson, ...], Field(max_length=1024, json_schema_extra=keyed("account"))] = Field(
        (), description="Approvers whose name in the cluster is not their email address in the change system."
    )
    members: Annotated[tuple[RoleMembers, ...], Field(max_length=32, json_schema_extra=keyed("role"))] | None = Field(
        None,
        description="Who holds each role. Only their approvals count. Default in ServiceNow: the members of the role's "
        "groups in roles. Jira has no default.",
    )
    pages_url: Annotated[str, Field(pattern=_URL, max_length=256)] | None = Field(
        None, description="Address of Lockflight's web pages. Tickets then link to their change. Default: no link."
    )


class ConnectorReport(Schema):
    """How the connector's last round went. Only the connector can write it."""

    answers: Time | None = Field(
        None, description="The value that status.readingRequestedAt had before the last complete round began."
    )
    at: Time = Field(description="When this was written, by the connector's clock. Only for display.")
    problem: ConnectorProblem | None = Field(None, description="Why no ticket can be read.")
    warning: ConnectorProblem | None = Field(None, description="What else fails, such as the import of blackouts.")
    blackouts_unread_since: Time | None = Field(
        None, description="Start of the freeze for blackouts that cannot be read. Once lifted, it is not replaced."
    )


class ChangeSystemStatus(RuleStatus):
    """Current state. People write approvals, the connector writes connector, and the operator everything else."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = Field(
        (),
        description="Ready: the connector may use this generation. Connected: it reads the tickets. Approved: only "
        "under governance.",
    )
    reading_requested_at: Time | None = Field(
        None, description="When the operator last asked the connector for a sign of life, by its own clock."
    )
    connector: ConnectorReport | None = None


class ChangeSystem(Versioned):
    """ServiceNow or Jira Service Management as the place where changes are approved. Only has an effect in the
    operator's namespace."""

    model_config = rules(
        Cel(
            f"size(self.metadata.name) <= 40 && self.metadata.name.matches('{LABEL}')",
            "the name of a ChangeSystem is limited to a-z, 0-9 and -, and to 40 characters",
        ),
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["ChangeSystem"] = "ChangeSystem"
    metadata: Meta
    spec: ChangeSystemSpec
    status: ChangeSystemStatus = ChangeSystemStatus.model_construct()
