"""Notifier: who is asked for decisions or told what happened, and through which channel."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import (
    API_VERSION,
    SET,
    Cel,
    Conditions,
    Groups,
    Label,
    Meta,
    Name,
    ObjectName,
    Schema,
    Tier,
    Time,
    keyed,
    rules,
)
from lockflight.api.restored import Restorable

MOST_ASKED: Final = 2000
"""How many decisions a notifier remembers as asked for."""


MAX_THREADS: Final = 500
"""How many threads a notifier remembers."""

MAX_DEFERRED_ITEMS: Final = 200
"""How many requests, and how many events, are kept for a recipient whom the mail server has deferred."""

MAX_ACCOUNTS: Final = 8
"""How many user names of its person a notifier remembers."""


class News(StrEnum):
    """The events that a channel reports."""

    DEPLOYED = "Deployed"
    FAILED = "Failed"
    DECIDED = "Decided"
    FREEZE = "Freeze"
    UNAUTHORIZED = "Unauthorized"
    MEETING = "Meeting"


class SecretRef(Schema):
    """A Secret in the namespace of the Notifier."""

    name: Name = Field(description="Name of the Secret in the same namespace.")


class Channel(Schema):
    """A channel whose address is in a Secret."""

    secret_ref: SecretRef = Field(description="The Secret with the address in key url.")


class SlackChannel(Schema):
    """Slack, by an incoming webhook or by its API."""

    secret_ref: SecretRef = Field(
        description="The Secret with the incoming webhook in key url. With channel: with a bot token in key token, "
        "which has the scope chat:write."
    )
    channel: Annotated[str, Field(pattern=r"^[A-Z][A-Z0-9]+$", max_length=32)] | None = Field(
        None,
        description="ID of a channel, or of a person (U…), who then gets direct messages. Messages about the same "
        "object go into one thread.",
    )


class SignedChannel(Schema):
    """A receiver of your own."""

    secret_ref: SecretRef = Field(
        description="The Secret with the address in key url. Optional keys: token, which is sent as a bearer token, "
        "and signingKey, with which each message is signed (HMAC-SHA256)."
    )


class EmailChannel(Schema):
    """Email through a mail server."""

    secret_ref: SecretRef = Field(
        description="The Secret with the mail server in key url, such as smtp://mail.example:587, the sender in key "
        "from, and, if the server needs them, username and password, or tokenUrl, clientId, and clientSecret for OAuth."
    )
    to: Annotated[
        tuple[Annotated[str, Field(pattern=r"^[^@\s<>,;]+@[^@\s<>,;]+$", max_length=253)], ...],
        Field(min_length=1, max_length=32, json_schema_extra=SET),
    ] = Field(description="Addresses of the recipients.")


class Destination(Schema):
    """Where the messages go."""

    model_config = rules(
        Cel(
            "[has(self.slack), has(self.teams), has(self.email), has(self.webhook), has(self.cloudEvents)]"
            ".filter(set, set).size() == 1",
            "a notifier has one channel: set exactly one of slack, teams, email, webhook and cloudEvents",
        )
    )

    slack: SlackChannel | None = None
    teams: Channel | None = Field(None, description="A workflow of Microsoft Teams that posts what it receives.")
    email: EmailChannel | None = None
    webhook: SignedChannel | None = Field(None, description="A URL to which messages are posted as JSON.")
    cloud_events: SignedChannel | None = Field(
        None, description="A URL to which everything is posted as a separate CloudEvent."
    )

    @property
    def secret(self) -> str:
        """The name of the Secret with the address."""
        channel = self.slack or self.teams or self.email or self.webhook or self.cloud_events
        return channel.secret_ref.name if channel else ""

    @property
    def channel(self) -> str:
        """The type of the channel, as its field is called."""
        return next(iter(self.dump()), "")


class Digest(Schema):
    """One message a day."""

    at: Annotated[str, Field(pattern=r"^([01][0-9]|2[0-3]):[0-5][0-9]$", max_length=5)] = Field(
        description="Time of the day, such as 08:30."
    )
    time_zone: Annotated[str, Field(min_length=1, max_length=64)] = Field(
        description="IANA time zone, such as Europe/Berlin."
    )


class NotifierSpec(Schema):
    """Who is asked or told about what."""

    model_config = rules(
        Cel(
            "has(self.asks) && size(self.asks) > 0 || has(self.news) && size(self.news) > 0",
            "this notifier would never send anything: set asks, news or both",
        )
    )

    to: Destination
    asks: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] = Field(
        (), description="Roles whose decisions are requested here, such as cab or business."
    )
    news: Annotated[tuple[News, ...], Field(max_length=6, json_schema_extra=SET)] = Field(
        (),
        description="What is reported here: Deployed, Failed (also rolled back, due and unable to start, not serving "
        "in production, a candidate that would undo a fix, and a cluster that is down), Decided (changes approved, "
        "rejected or expired, and sign-offs), Freeze, Unauthorized (also tampered policies and temporary access) and "
        "Meeting (of the CAB, a day before).",
    )
    tiers: Annotated[tuple[Tier, ...], Field(max_length=5, json_schema_extra=SET)] = Field(
        (), description="Only what concerns environments of these tiers. Default: all."
    )
    digest: Digest | None = Field(None, description="One message a day instead of messages at once.")
    person: Annotated[str, Field(min_length=1, max_length=253)] | None = Field(
        None,
        description="The only recipient, as kubectl auth whoami shows the user. Leaves out what this person may not "
        "decide, such as an own change, or has decided already. Nothing is sent while they may not read the stack.",
    )


class ReadUpTo(Schema):
    """How far the audit trail of a stack has been reported."""

    stack: Annotated[str, Field(max_length=63)] = Field(description="The stack, or the operator's namespace.")
    sequence: int = Field(description="Number of the last audit record.")


class Thread(Schema):
    """The thread about an object in a channel that has threads."""

    about: Annotated[str, Field(max_length=16)] = Field(description="Digest of kind, namespace, and name.")
    id: Annotated[str, Field(max_length=64)] = Field(description="The thread, as the channel calls it.")


class DeliveryFailure(Schema):
    """Why messages cannot be delivered."""

    since: Time = Field(description="Time of the first failed attempt.")
    attempts: int = Field(description="Number of failed attempts.")
    retry_at: Time = Field(description="Time of the next attempt.")
    message: Annotated[str, Field(max_length=512)] = Field(description="What went wrong last.")


class RefusedRecipient(Schema):
    """An address for which the mail server did not accept a mail."""

    address: Annotated[str, Field(max_length=253)] = Field(description="The address, as in to.email.to.")
    code: int = Field(description="The reply code of the mail server, such as 550.")


class DeferredMail(Schema):
    """What a recipient is still to get, because the mail server has asked to try again later."""

    address: Annotated[str, Field(max_length=253)] = Field(description="The address, as in to.email.to.")
    origin: Annotated[str, Field(max_length=16)] = Field(description="Digest that keeps the Message-ID the same.")
    requests: Annotated[tuple[Annotated[str, Field(max_length=19)], ...], Field(max_length=MAX_DEFERRED_ITEMS)] = Field(
        (), description="Digests of its requests."
    )
    records: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_DEFERRED_ITEMS)] = Field(
        (), description="Names of the audit records with its news."
    )
    failure: DeliveryFailure


class Account(Schema):
    """A user name of a person, with the groups that their rights are checked with."""

    user: ObjectName = Field(description="The user name.")
    groups: Groups = Field((), description="Groups of the user at that time.")
    seen_at: Time | None = Field(
        None, description="Time of the user's last decision. Without it, the groups were inferred from RBAC."
    )


class NotifierStatus(Schema):
    """What was sent. After a restart, the operator continues from here."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = Field((), description="Ready: the channel is set up, and accepted the last message.")
    read_up_to: Annotated[tuple[ReadUpTo, ...], Field(max_length=5000, json_schema_extra=keyed("stack"))] = Field(
        (), description="By stack: the last reported audit record."
    )
    asked: Annotated[tuple[Annotated[str, Field(max_length=19)], ...], Field(max_length=MOST_ASKED)] = Field(
        (), description="Digests of the decisions that were already requested."
    )
    threads: Annotated[tuple[Thread, ...], Field(max_length=MAX_THREADS, json_schema_extra=keyed("about"))] = Field(
        (), description="Threads to which later messages are added."
    )
    started_at: Time | None = Field(None, description="Earlier events are not reported.")
    last_message: Time | None = Field(None, description="Time of the last message.")
    last_digest: Time | None = Field(None, description="Time up to which the daily message was sent.")
    failure: DeliveryFailure | None = None
    refused_recipients: Annotated[
        tuple[RefusedRecipient, ...], Field(max_length=32, json_schema_extra=keyed("address"))
    ] = Field((), description="Who did not get the last mail, although others did.")
    deferred: Annotated[tuple[DeferredMail, ...], Field(max_length=32, json_schema_extra=keyed("address"))] | None = (
        Field(None, description="Who gets a mail later than the others.")
    )
    accounts: Annotated[tuple[Account, ...], Field(max_length=MAX_ACCOUNTS, json_schema_extra=keyed("user"))] | None = (
        Field(None, description="What is known about the groups of spec.person.")
    )
    withheld_since: Time | None = Field(
        None, description="Since when nothing is sent, because spec.person may not read the stack."
    )


class Notifier(Restorable):
    """Sends notifications. In the operator's namespace, for all stacks; elsewhere, for its own stack."""

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["Notifier"] = "Notifier"
    metadata: Meta
    spec: NotifierSpec
    status: NotifierStatus = NotifierStatus.model_construct()
