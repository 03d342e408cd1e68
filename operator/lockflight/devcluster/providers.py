"""Exports ``open_cluster`` from a second module, because the manual tells users to import it from here."""

from lockflight.devcluster.external import ClusterLike, open_cluster

__all__ = ["ClusterLike", "open_cluster"]
