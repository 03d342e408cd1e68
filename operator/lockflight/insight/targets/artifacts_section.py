"""Builds the reports' table of the artifacts that Argo CD or Flux applied for promotions."""

from collections.abc import Iterable

from lockflight.api.promotion import Promotion
from lockflight.insight.common.document import Block, in_order, table
from lockflight.insight.targets.applied_artifacts import applied_by_tools


def artifacts(promotions: Iterable[Promotion]) -> Block | None:
    """Return the table of artifacts; None if Helm applied everything."""
    rows = [
        (promotion.metadata.name, each.helm_release, each.title, each.artifact)
        for promotion in in_order(promotions)
        for each in applied_by_tools(promotion)
    ]
    return table(("Promotion", "Component", "Deployer", "Artifact"), rows, "") if rows else None
