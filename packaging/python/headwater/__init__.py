"""A real Kafka cluster for tests. Use `Cluster`, or the pytest fixtures `kafka` and `kafka_session`."""

from ._cluster import Cluster, Fault
from ._process import ClusterError

__all__ = ["Cluster", "ClusterError", "Fault"]
