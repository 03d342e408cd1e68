"""The former home of ``open_cluster``, for programs that import it from here."""

from lockflight.devcluster.external import ClusterLike, open_cluster

__all__ = ["ClusterLike", "open_cluster"]
