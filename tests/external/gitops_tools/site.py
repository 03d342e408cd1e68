"""A cluster with the operator and one tool."""

from pathlib import Path

from lockflight.devcluster import DEMO_PEOPLE, Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from lockflight.devcluster.operator import OperatorProcess, install, start

# A test does not wait as long as people do for Git, and reads the health of each object.
_OPTIONS = {"argocd": ("--app-resync=30", "--persist-resource-health"), "flux": ("--requeue-dependency=2s",)}


class Site:
    """Shared by all tests of a tool, which leave the tool and the operator running."""

    operator: OperatorProcess

    def __init__(self, name: str, folder: Path) -> None:
        self._folder = folder
        self.cluster = Cluster.up(folder / "cluster", people=DEMO_PEOPLE)
        self.tool = DEPLOYER_TOOLS[name](self.cluster, _OPTIONS[name])

    def start(self) -> None:
        """Install and start the tool and the operator."""
        self.tool.install()
        self.tool.start()
        install(self.cluster)
        self.start_operator()

    def start_operator(self) -> None:
        """Start the operator, and wait until it leads."""
        self.operator = start(self.cluster, self._folder / "operator")
        self.operator.wait_ready(180, leading=True)

    def close(self) -> None:
        """Stop everything. Fails if a program has crashed."""
        try:
            self.cluster.check()
            assert self.operator.stop() == 0, self.operator.tail()
        finally:
            self.cluster.down()
