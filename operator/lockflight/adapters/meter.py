"""Implements the Meter port, which measures the operator's memory and its archive's volume for the forecast of limits.

The measurements are kept across restarts in an annotation of a Lease that nobody holds.
"""

import asyncio
import os
import resource
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from lockflight.adapters.api_client import MERGE_PATCH, KubeClient, lease_path
from lockflight.policy.audit.limits.report import ANNOTATION, LEASE, Limit
from lockflight.ports.errors import GoneError


@dataclass(frozen=True, slots=True)
class PodMeter:
    """``folder`` is that of the archive, if it is on a volume."""

    client: KubeClient
    namespace: str
    folder: Path | None

    def peak_memory(self) -> int:
        """The most bytes that this process has had in memory."""
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)

    async def volume(self) -> Mapping[Limit, tuple[int, int]]:
        """What is used and what is free. A file system without a fixed number of inodes reports none of either."""
        if self.folder is None:
            return {}
        try:
            found = await asyncio.to_thread(os.statvfs, self.folder)
        except OSError:
            # The archiver reports that.
            return {}
        return {
            Limit.ARCHIVE_SPACE: ((found.f_blocks - found.f_bfree) * found.f_frsize, found.f_bavail * found.f_frsize),
            Limit.ARCHIVE_INODES: (found.f_files - found.f_ffree, found.f_favail) if found.f_files else (0, 0),
        }

    async def load(self) -> str:
        """What was last saved; empty if nothing was. Raises PortError."""
        try:
            lease = await self.client.get(lease_path(self.namespace, LEASE))
        except GoneError:
            return ""
        return str((lease["metadata"].get("annotations") or {}).get(ANNOTATION, ""))

    async def save(self, text: str) -> None:
        """Write the measurements to the Lease. Raises PortError."""
        metadata = {"name": LEASE, "annotations": {ANNOTATION: text}}
        try:
            await self.client.write(
                "PATCH", lease_path(self.namespace, LEASE), {"metadata": metadata}, content_type=MERGE_PATCH
            )
        except GoneError:
            lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
            await self.client.write("POST", lease_path(self.namespace), lease)
