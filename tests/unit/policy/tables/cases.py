"""Short functions that change one fact of an object from ``builders``."""

from datetime import timedelta

from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.changerequest import Observed
from lockflight.api.common import RoleCount, condition
from lockflight.api.promotion import WaveStatus
from lockflight.api.tickets import ChangeSystemUse, TicketReading, TicketRecord
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.gates import evaluate_one
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import FIVE, NOW, ONE_HOUR_AGO, PLAN_DIGEST, change, environment, hours, world

SECOND = timedelta(seconds=1)
ROBOT = "system:serviceaccount:ci:robot"
CONNECTOR = "system:serviceaccount:lockflight-system:connector"
NORMAL = {"approvals": [{"role": "cab", "count": 2}]}
STOP = {"reason": "not now"}


def with_status(obj, **fields):
    return obj.with_fields(status=obj.status.with_fields(**fields))


def with_spec(obj, **fields):
    return obj.with_fields(spec=obj.spec.with_fields(**fields))


def with_metadata(obj, **fields):
    return obj.with_fields(metadata=obj.metadata.with_fields(**fields))


def ago(count):
    """So many hours before NOW."""
    return NOW - hours(count)


def needs(**counts):
    return tuple(RoleCount(role=role, count=count) for role, count in counts.items())


def seen_at(*times, **given):
    """When the operator first saw each approval."""
    return tuple(Observed(index=index, at=at, **given) for index, at in enumerate(times))


def judge(gate, s, now=NOW):
    """The verdict of one gate alone, which must not be closed by an exception."""
    verdict = evaluate_one(gate, s, now)
    assert "internal error" not in verdict.message
    return verdict


def stack(*changed):
    """The five environments, with these in place of their namesakes."""
    return tuple({each.metadata.name: each for each in (*FIVE, *changed)}.values())


def into(target, *others, **given):
    """The world of a promotion to ``target``, in a stack with these environments."""
    return world(stack_environments=stack(target, *others), environment=target, **given)


def controlled(**control):
    """Production with further rules for changes."""
    return environment(changeControl={"normal": NORMAL, **control})


def effective(target=FIVE[-1]):
    return merge_baseline(target, None, stack(target))


def by_name(*objects):
    return {each.metadata.name: each for each in objects}


def approved(made, status=True, generation=1, since=ONE_HOUR_AGO):
    """The change with the condition that its own reconciliation writes."""
    return with_status(
        made, conditions=(condition("Approved", status, "Counted", "", generation=generation, now=since),)
    )


def watch(state="Failed", until=ONE_HOUR_AGO, **given):
    return WatchStatus(state=AnalysisState(state), until=until, message="errors", **given)


def wave(cluster, state="Pending", **given):
    return WaveStatus(cluster=cluster, state=state, plan_digest=PLAN_DIGEST, **given)


def reading(**given):
    """What the connector has just read from an approved ticket."""
    facts = {"answers": NOW, "at": NOW, "system_generation": 1, "state": "Scheduled", "stage": "Ready"}
    return TicketReading(**{**facts, "approval": "Approved", **given})


def ticket(**given):
    """An approved ticket for the plan of the world's change."""
    facts = {"key": "lf-0123456789abcdef", "system": "itsm", "generation": 1, "by": CONNECTOR, "id": "42"}
    return TicketRecord.model_construct(**{**facts, "plan_digest": _PLAN, "reading": reading(), **given})


_PLAN = change().status.plan_digest


def with_tickets(made, *tickets, **status):
    return with_status(made, tickets=tickets, change_system=ChangeSystemUse(name="itsm"), **status)


class Except(AssumedRights):
    """Everybody holds every role and may create nothing, except as ``answer`` says; ``...`` leaves it at that."""

    def __init__(self, answer):
        super().__init__()
        object.__setattr__(self, "_answer", answer)

    def may(self, question):
        answer = self._answer(question)
        return super().may(question) if answer is ... else answer


def without_roles(user):
    return Except(lambda question: False if question.user == user else ...)
