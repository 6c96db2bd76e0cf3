//! Headwater's own broker configs.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    String "cluster.id" = null, Any, Low, ReadOnly, Works, own:
        "The id that a new cluster gets. If it is not set, the cluster picks a random one. \
         A node with empty directories joins no cluster with another id. A cluster that exists \
         keeps its own.";
    Long "version.raise.delay.ms" = "86400000", AtLeast(-1), Medium, ClusterWide, Works, own:
        "How long all nodes must run a new release before the cluster raises `headwater.version` to \
         that release's level, which rules out a downgrade. -1 holds the level back.";
    Int "disk.hang.timeout.ms" = "5000", Between(3000, 3600000), Low, ReadOnly, Works, own:
        "A disk hangs if a small test write takes this long, or another sync twice as long. Its node \
         then fails `/readyz`, and hands its roles to nodes with working disks.";
    String "durability" = "fsync", OneOf(&["fsync", "replicated"]), High, ClusterWide, Works, own:
        "When acks=all counts as done: `fsync` once every in-sync replica has the records on \
         stable storage, `replicated` once every in-sync replica has them in memory, as in Kafka. \
         Topics may differ.";
    String "record.validation" = "full", OneOf(&["header", "full"]),
        Medium, ClusterWide, Works, own:
        "How closely the broker checks produced batches. `full` checks every record, as Kafka does. \
         `header` checks lengths, checksum and header: it costs less CPU, but stores batches that \
         no consumer can read if a producer sends them. Topics may differ.";
    List "full.log.dirs" = "", Any, Low, PerBroker, Works, own:
        "The ids of the broker's full log directories. The broker sets this itself, so that it gets \
         no new replicas or leaders.";
    Long "log.dir.reserved.bytes" = "-1", AtLeast(-1), Medium, ClusterWide, Works, own:
        "Free space in each log directory that producers cannot use, so that commits and deletions \
         still work. -1 means 5 % of the disk, but at most 256 MiB. 0 keeps no reserve.";
    Boolean "log.dirs.create.enable" = "true", Any, Medium, ReadOnly, Works, own:
        "Whether a start may begin a new log directory where one is missing or empty. Set it to false \
         once a broker has data: then a start fails if a disk is not mounted, instead of beginning \
         an empty cluster on the mount point. `headwater log format` makes a new directory.";
    Int "log.segment.bytes.min" = "1048576", Between(14, 1048576), Low, ReadOnly, Works, own:
        "The smallest `segment.bytes` that a topic may be given. Apache Kafka 4 allows nothing \
         below 1 MiB; with less, tests that want many small segments can have them.";
    Long "log.scrub.bytes.per.second" = "1048576", AtLeast(0), Low, ClusterWide, Works, own:
        "How much of the closed segments is read again each second, and every batch checked, to \
         find data that has rotted while nobody read it; 0 turns it off. It reads through the page \
         cache: cached data is not read from the disk.";
    Long "log.unread.cache.bytes" = "1073741824", Between(-1, 1099511627776),
        Low, ClusterWide, Works, own:
        "How much of the page cache all replicas may take that no consumer has read on this broker for \
         a day, such as followers. The broker evicts their older records, so a first consumer reads \
         those from disk. It is not a hard limit: only filled chunks of 4 MiB count, so smaller \
         replicas are ignored. -1 leaves it to the kernel, as Kafka does.";
    Long "max.producer.ids" = "2000000", AtLeast(1), Low, ClusterWide, Works, own:
        "The most producer ids that a broker remembers, summed over its replicas. Above it, idle \
         ones expire early. By default they also do when the memory gets short.";
    Long "memory.limit.bytes" = null, AtLeast(-1), Medium, ReadOnly, Works, own:
        "The memory of the process, from which it derives its budgets. The default is the limit of its \
         cgroup, if there is one. -1 ignores that limit.";
    Int "max.replicas" = null, AtLeast(-1), Medium, ReadOnly, Works, own:
        "The most replicas that the controller gives this broker. The default follows the memory limit. \
         -1 means no limit.";
    Long "connections.memory.bytes" = null, AtLeast(-1), Low, ReadOnly, Works, own:
        "The memory for connections, with their waiting requests and unsent responses. Beyond it, the broker \
         closes connections of the user who holds the most. By default they borrow from the memory pool. -1 \
         means no limit.";
    Long "group.coordinator.memory.bytes" = null, AtLeast(-1), Low, ClusterWide, Works, own:
        "The memory for the groups that a broker coordinates, with their members and offsets. By default \
         they borrow from the memory pool. -1 means no limit.";
    Long "transaction.coordinator.memory.bytes" = null, AtLeast(-1), Low, ClusterWide, Works, own:
        "The memory for the transactional ids that a broker coordinates. By default they borrow from the \
         memory pool. -1 means no limit.";
    String "metrics.changes.principals" = null, Any, Low, ReadOnly, Works, own:
        "Owners of client certificates who may change something at `metrics.listener`, separated by \
         semicolons: `User:CN=operator`. Other clients then need `metrics.changes.token`.";
    Password "metrics.changes.token" = null, Any, Medium, ReadOnly, Works, own:
        "If set, a change at `metrics.listener` needs the header `Authorization: Bearer TOKEN`.";
    String "metrics.listener" = "127.0.0.1:9404", Any, Medium, ReadOnly, Works, own:
        "Where `/metrics`, `/healthz` and `/readyz` answer, as host:port; empty turns them off. If the \
         default port is taken, the broker picks a free one and prints it.";
    Boolean "metrics.remote.changes" = "false", Any, Medium, ReadOnly, Works, own:
        "Whether clients on other machines may change something at `metrics.listener`: the log level, \
         and when a topic is compacted. If it is not set, they may do so with `metrics.changes.token` \
         or as one of `metrics.changes.principals`. The container image sets it to `false`, unless \
         `metrics.listener` is given.";
    Boolean "metrics.ssl.enable" = "false", Any, Medium, ReadOnly, Works, own:
        "Whether `metrics.listener` speaks HTTPS. It takes the node's `ssl.*`, and \
         `listener.name.metrics.ssl.*` overrides them.";
    List "mirror.allowed.paths" = "", Any, Medium, ReadOnly, Works, own:
        "The files and directories that a mirror's settings may name, such as key stores and token \
         files. Any user with ALTER on the cluster can use them with a source of their choice.";
    List "mirror.allowed.references" = "", Any, Medium, ReadOnly, Works, own:
        "The references to config providers that a mirror's settings may have, each without its \
         dollar sign and braces: `dir:/run/secrets:mirror`. Any user with ALTER on the cluster can \
         send their values to a source of their choice.";
    List "topic.rules" = "", Any, Medium, ClusterWide, Works, own:
        "Limits for topics, each as `TOPICS:NAME=ALLOWED`: `team.*:partitions=..50`. The cluster's \
         dynamic rules, which `headwater rule set` changes, are added to those in a node's settings.";
    Int "worker.threads" = "0", Between(0, 1024), Medium, ReadOnly, Works, own:
        "Threads that serve connections; 0 takes one a processor core.";
}
