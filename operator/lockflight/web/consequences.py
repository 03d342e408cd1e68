"""Shows what a deployment or a rollback (an "order") would entail, such as a lost fix, as the warnings of its form."""

from collections.abc import Iterator

from lockflight.api.consequences import ConsequenceKind
from lockflight.insight.common.wording import capitalized
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.changes.consequences import consequences_in
from lockflight.policy.changes.account.consequences import Order
from lockflight.web.forms import Line
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit


def warnings_of(visit: Visit, app: PageSession, objects: StackObjects, order: Order) -> Iterator[Line]:
    """Yield a line for each consequence, with its command. A message may begin with a name, so it keeps its case."""
    for each in consequences_in(app, objects, order, visit.zone):
        if each.kind is ConsequenceKind.SECRETS_STAY:
            yield Line(f"{capitalized(each.message)}:")
            yield Line("Ask for the earlier secret values.", str(visit.request.rel_url.update_query(values="earlier")))
            continue
        if each.kind is not ConsequenceKind.VALUES_RETURN:
            yield Line(f"{each.message}.", detail=each.command or "")
            continue
        yield Line(f"{capitalized(each.message)}.")
        if not order.release.spec.adopts:
            yield Line("Keep today's values instead.", str(visit.request.rel_url.update_query(values="current")))
