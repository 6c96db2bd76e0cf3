"""The processes that a round starts, kills and starts again.

`program.Program` is the base of all our programs: a `Broker`, a `Platform`, and the `services`. A `Cluster` has several brokers.
`servers` has the foreign servers. `ports.port_of` gives each of them its ports, and `harness.eventually` does all waiting.
"""
from processes.broker import Broker
from processes.cluster import AUTO_JOIN, VOTERS, Cluster, listeners, node_address
from processes.http import Endpoint, exchange, send
from processes.platform import QUICK_GROUPS, Platform
from processes.ports import address_of, port_of, start_ports_at
from processes.program import BROKER, CLI, PLATFORM, Program, Settings, clean_environment, command_line, temporary_folder, write_properties
from processes.servers import KAFKA, SERVERS, Kafka, Server
from processes.services import QUICK_WORKER, Registry, RestProxy, Sql, SqlServer, Worker, produce
from processes.watch import Watch

__all__ = [
    "AUTO_JOIN", "BROKER", "CLI", "KAFKA", "PLATFORM", "QUICK_GROUPS", "QUICK_WORKER", "SERVERS", "VOTERS", "Broker", "Cluster", "Endpoint",
    "Kafka", "Platform", "Program", "Registry", "RestProxy", "Server", "Settings", "Sql", "SqlServer", "Watch", "Worker", "address_of",
    "clean_environment", "command_line", "exchange", "listeners", "node_address", "port_of", "produce", "send", "start_ports_at",
    "temporary_folder", "write_properties",
]
