"""Exports ``open_cluster`` under a second public name, on which programs outside this project may rely."""

from lockflight.devcluster.external import ClusterLike, open_cluster

__all__ = ["ClusterLike", "open_cluster"]
