"""Describes what Argo CD or Flux applied for a promotion: the tool's object and the OCI artifact of each component."""

from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import quote

from lockflight.api.deployer import Deployer, ToolStatus
from lockflight.api.promotion import Promotion


@dataclass(frozen=True, slots=True)
class AppliedByTool:
    """One component in one cluster."""

    helm_release: str
    cluster: str
    """Empty unless the environment has several."""
    tool: ToolStatus

    @property
    def title(self) -> str:
        """The tool's object."""
        where = f" in cluster {cluster}" if (cluster := self.tool.runs_in or self.cluster) else ""
        if self.tool.destination:
            where += f" with destination {self.tool.destination}"
        return f"{self.tool.type.product} {self.tool.kind} {self.tool.namespace}/{self.tool.name}{where}"

    @property
    def artifact(self) -> str:
        """The whole reference, with which it can be pulled."""
        return f"{self.tool.repository}@{self.tool.artifact}"

    def url(self, deployer: Deployer | None, cluster: str = "") -> str | None:
        """The object's page in the tool, if the environment names one. ``cluster`` is its only one."""
        choice = deployer.in_cluster(self.cluster or cluster) if deployer else None
        if choice is None or not choice.url or choice.type is not self.tool.type:
            return None
        return choice.url.replace("{namespace}", quote(self.tool.namespace)).replace("{name}", quote(self.tool.name))


def applied_by_tools(promotion: Promotion) -> Iterator[AppliedByTool]:
    """Yield each component that Argo CD or Flux applied, in each cluster. Those of Helm are left out."""
    status = promotion.status
    clusters = {
        wave.cluster: status.components if wave.state == "Deploying" else wave.components for wave in status.waves
    }
    for cluster, components in (clusters or {"": status.components}).items():
        yield from (AppliedByTool(each.helm_release, cluster, each.tool) for each in components if each.tool)


def describe_tools(promotion: Promotion) -> Iterator[str]:
    """One line for each component."""
    return (f"{each.helm_release}: {each.title}, artifact {each.artifact}" for each in applied_by_tools(promotion))
