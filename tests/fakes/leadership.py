"""A leader Lease that tests can take away."""

from lockflight.ports.errors import NotLeaderError
from lockflight.ports.operator import Outage


class FakeLeadership:
    """Is the leader until a test changes that."""

    def __init__(self, holder: str = "operator-1", fencing: int = 1) -> None:
        self._holder = holder
        self.fencing = fencing
        self.leading = True
        self.outage: Outage | None = None
        self.asked = 0
        """The number of times that the Lease was read."""

    @property
    def holder(self) -> str:
        return self._holder

    async def fence(self) -> int:
        self.asked += 1
        if not self.leading:
            msg = f"{self._holder} does not lead"
            raise NotLeaderError(msg)
        return self.fencing
