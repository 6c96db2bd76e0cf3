//! The table of all health checks. The rules make their findings from it, and `docs/reference/findings.md` lists it.

use super::findings::{Finding, Severity};

/// One kind of finding.
#[derive(Debug)]
pub struct Check {
    /// The usual severity.
    pub severity: Severity,
    /// The name for scripts.
    pub kind: &'static str,
    /// The text before the subjects.
    pub message: &'static str,
    /// Further sentences for the reference page.
    pub details: &'static str,
    /// The fix. A rule may replace it with one that names the cause or the exact command.
    pub remedy: &'static str,
}

impl Check {
    /// The report leaves out a finding without subjects.
    pub(super) fn finding(&self, subjects: Vec<String>) -> Finding {
        let Check { severity, kind, message, remedy, .. } = *self;
        Finding { severity, kind, message, subjects, remedy: remedy.to_owned() }
    }
}

/// Defines a constant for each check, and lists them all in `CHECKS`.
macro_rules! checks {
    ($($title:literal { $($name:ident: $severity:ident { $($field:ident: $value:expr,)* })* })*) => {
        $($(
            pub(super) const $name: Check = Check { severity: Severity::$severity, $($field: $value,)* };
        )*)*

        /// All checks, under the headings of the reference page.
        pub const CHECKS: &[(&str, &[Check])] = &[$(($title, &[$($name),*])),*];
    };
}

const MAKE_ROOM: &str = "add disk space, lower retention.ms or retention.bytes, or run `headwater topic delete` or \
    `headwater topic delete-records`. None of these needs a restart. The space of deleted data can take a minute to return";

const MORE_MEMORY: &str = "raise the memory limit of the process, or add brokers. `headwater cluster memory` shows \
    each budget and its largest holders";

const RENEW: &str = "replace the listener's key store. The node loads it without a restart";

checks! {
    "Quorum and brokers" {
        SEPARATE_CLUSTERS: Critical {
            kind: "separate_clusters",
            message: "the bootstrap servers belong to different clusters",
            details: "Pass every broker's address to `-b`, so that the command can compare their cluster ids.",
            remedy: "correct the list of servers. If the nodes were meant to be one cluster, each may hold records \
                that the others lack: see \"Startup errors\" in docs/operating/recovery.md",
        }
        SHARED_ADDRESS: Critical {
            kind: "shared_address",
            message: "brokers that advertise the same address",
            details: "",
            remedy: "give each its own address in advertised.listeners, and restart it",
        }
        TWO_LEADERS: Critical {
            kind: "two_leaders",
            message: "epochs in which two controllers were active",
            details: "A copy of this cluster reaches its nodes, or a voter was restored from a backup and has voted \
                twice. The finding ends five minutes after the second controller's last message.",
            remedy: "stop any copy of this cluster, and give a restored node an empty disk. A node's log names both \
                controllers",
        }
        NO_QUORUM: Critical {
            kind: "no_quorum",
            message: "the cluster cannot change its metadata",
            details: "No active controller answers.",
            remedy: "start the voters that are down. If most voters run, their logs and /readyz name the cause, such \
                as a disk that hangs. docs/operating/recovery.md has all cases",
        }
        BROKER_DOWN: Warning {
            kind: "broker_down",
            message: "brokers that are down",
            details: "",
            remedy: "start them. `headwater cluster drain ID` shows the plan to give one up, and `headwater cluster \
                remove ID` removes one without replicas. A drain needs enough other brokers. An empty node with the \
                same node.id can also take a dead one's place: see \"Replacing a dead broker\" in \
                docs/operating/recovery.md",
        }
        BROKER_FENCED: Warning {
            kind: "broker_fenced",
            message: "brokers that are running but fenced",
            details: "",
            remedy: "check their logs",
        }
        BROKER_UNRESPONSIVE: Warning {
            kind: "broker_unresponsive",
            message: "running brokers that do not answer at their advertised address",
            details: "The controller still hears from them.",
            remedy: "check advertised.listeners, and the network between clients and these addresses. If both are \
                right, the broker hangs: check its log",
        }
        BROKER_UNCHECKED: Warning {
            kind: "broker_unchecked",
            message: "brokers that do not answer on a new connection",
            details: "They still answer on a connection that is already open.",
            remedy: "check their logs, max.connections and max.connections.per.ip",
        }
        BROKER_UNREACHABLE: Warning {
            kind: "broker_unreachable",
            message: "running brokers that other brokers cannot reach",
            details: "Such a broker hands its partitions over, and no planned change makes it a leader.",
            remedy: "check the network between them, and the broker's address for the inter-broker listener in \
                advertised.listeners",
        }
        INEFFECTIVE_SETTINGS: Warning {
            kind: "ineffective_settings",
            message: "settings in a server's files that take no effect",
            details: "A name is unknown, or a key has two values and the last one wins. Each broker reports for its \
                process, and `--service` adds a service in another one. `--brokers-only` and `--before-stop` ignore it.",
            remedy: "correct or delete these lines, test the file with `--check`, and restart the server",
        }
        INEFFECTIVE_ENTRIES: Warning {
            kind: "ineffective_entries",
            message: "ACLs, quotas, users, configs and patterns that take no effect",
            details: "The brokers refuse such an entry, but an earlier release, a mirror or a migration may have \
                stored it. Repair a mirror's copy at its source. `--brokers-only` and `--before-stop` ignore it.",
            remedy: "run the command that the finding prints for each entry, as a user who may describe the configs \
                and all topics. Correct an entry of a node's settings in its file, and restart the node",
        }
        CLOCK_SKEW: Warning {
            kind: "clock_skew",
            message: "brokers whose system clock is wrong",
            details: "The difference does not count as age, so nothing expires early. If two brokers name each \
                other, either clock may be wrong. A single broker reports a jump of its clock for an hour. \
                With `--brokers-only` it is advice, and `--before-stop` ignores it.",
            remedy: "check the machine's time, for example with `timedatectl`, and turn on NTP. The broker needs no \
                restart. See \"Clocks\" in docs/operating/cluster.md",
        }
        VOTER_DOWN: Warning {
            kind: "voter_down",
            message: "voters that are down or behind",
            details: "",
            remedy: "`headwater quorum describe` shows how far each is",
        }
        FEW_VOTERS: Warning {
            kind: "few_voters",
            message: "controllers that do not vote, although the quorum can lose no voter",
            details: "The cluster has at least three controllers, but fewer than three voters.",
            remedy: "run `headwater quorum add ID` for each",
        }
        DRILL: Advice {
            kind: "drill",
            message: "this cluster is a drill",
            details: "Its held mirrors, connectors and tables are no findings.",
            remedy: "do not give it real work, because it cannot replace the original",
        }
        CORDONED: Advice {
            kind: "cordoned",
            message: "brokers that are cordoned and get no new replicas",
            details: "",
            remedy: "stop and remove them once they are drained, or run the `headwater config alter` command that \
                the finding prints to keep them",
        }
        BALANCER_BLOCKED: Advice {
            kind: "balancer_blocked",
            message: "problems that the balancer cannot solve",
            details: "The check applies only while the balancer is enabled.",
            remedy: "`headwater cluster balancer` explains them",
        }
    }
    "Partitions" {
        REPLICA_LOST: Critical {
            kind: "replica_lost",
            message: "partitions whose only replica is missing on its running broker",
            details: "",
            remedy: "the broker's log names the cause. If a disk is only not mounted, mount it and restart the \
                broker. To give the records up and begin empty, see `headwater partition elect --unclean`",
        }
        NO_LEADER: Critical {
            kind: "no_leader",
            message: "partitions without a leader",
            details: "",
            remedy: "start their brokers; if those are lost, see `headwater partition elect --unclean`",
        }
        UNDER_MIN_ISR: Critical {
            kind: "under_min_isr",
            message: "partitions below min.insync.replicas",
            details: "They commit no records.",
            remedy: "start their brokers. If those are running, check the network between them",
        }
        TRANSACTIONS_OUT_OF_SERVICE: Critical {
            kind: "transactions_out_of_service",
            message: "brokers that cannot coordinate some of their transactions",
            details: "",
            remedy: "their logs name the partition of __transaction_state; if it is damaged, see `headwater log \
                repair --help`",
        }
        UNDER_REPLICATED: Warning {
            kind: "under_replicated",
            message: "partitions with a replica that is not in sync",
            details: "",
            remedy: "a replica catches up by itself while its broker runs",
        }
        FEW_REPLICAS: Advice {
            kind: "few_replicas",
            message: "topics with fewer replicas than the cluster can hold",
            details: "A topic with the default factor grows by itself, unless release 0.1.4 or an earlier one has created it.",
            remedy: "`headwater partition reassign TOPIC --replication-factor N --throttle 50M --execute` adds the replicas",
        }
        REASSIGNING: Advice {
            kind: "reassigning",
            message: "partitions that move",
            details: "",
            remedy: "`headwater partition reassign` shows the progress",
        }
        THROTTLED: Advice {
            kind: "throttled",
            message: "topics that are throttled although nothing moves",
            details: "",
            remedy: "`headwater partition throttle --off` with --execute lets replicas catch up at full speed",
        }
        NOT_PREFERRED_LEADER: Advice {
            kind: "not_preferred_leader",
            message: "partitions that their preferred replica could lead",
            details: "",
            remedy: "`headwater partition elect` with --execute moves the leaders now",
        }
        WAITS_FOR_SYNCS: Advice {
            kind: "waits_for_syncs",
            message: "producers that spend most of their time waiting for the disk to sync one request",
            details: "They have one request in flight, which is the default in Java's Connect. There, the settings \
                need the prefix `producer.`. The finding names up to 20 producers per broker.",
            remedy: "set their max.in.flight.requests.per.connection=5 with enable.idempotence=true, or raise their \
                batch.size and linger.ms. A topic with durability=replicated waits for no disk: see \
                docs/concepts/durability.md",
        }
    }
    "Disks" {
        DISK_FULL: Critical {
            kind: "disk_full",
            message: "log directories whose disk is full, so that they take no records",
            details: "A directory is full when its free space is down to the reserve, `log.dir.reserved.bytes`, \
                when few inodes are left, or when the file system refuses writes, as with a quota. \
                `--before-stop` does not count that broker's replicas as in sync.",
            remedy: MAKE_ROOM,
        }
        METADATA_DISK: Critical {
            kind: "metadata_disk",
            message: "brokers that cannot store metadata, because that disk is full or hangs",
            details: "",
            remedy: "remove other programs' files from the disk of metadata.log.dir, enlarge it, or repair it. Until \
                then the broker cannot delete topics or records",
        }
        LOG_DIR_OFFLINE: Warning {
            kind: "log_dir_offline",
            message: "log directories that have failed",
            details: "",
            remedy: "repair or replace the disk, and restart its broker",
        }
        DISK_LOW: Warning {
            kind: "disk_low",
            message: "log directories whose disk is almost full",
            details: "The free space above the reserve is below 4 % of the replicas' size, or below both 2 GiB and 5 \
                % of the disk. So a large disk that other programs use does not fail your scripts.",
            remedy: MAKE_ROOM,
        }
        DISK_FILLING: Advice {
            kind: "disk_filling",
            message: "log directories with little disk space to grow",
            details: "The free space above the reserve is below 15 % of the replicas' size, or below 2 % of the \
                disk.",
            remedy: "plan more disk space, another broker or a shorter retention",
        }
    }
    "Memory" {
        MEMORY_REFUSED: Critical {
            kind: "memory_refused",
            message: "memory budgets that have refused clients",
            details: "The finding ends five minutes after the last refusal. With `--brokers-only` it is advice, and \
                `--before-stop` ignores it. `--service` adds the budgets of a service in another process.",
            remedy: MORE_MEMORY,
        }
        MEMORY_LOW: Warning {
            kind: "memory_low",
            message: "memory that is almost used up",
            details: "A budget holds 80 % of its ceiling, or the budgets together hold 80 % of the pool. Caches do \
                not count as budgets here. With `--brokers-only` it is advice, and `--before-stop` ignores it.",
            remedy: MORE_MEMORY,
        }
    }
    "Certificates" {
        CERTIFICATE_EXPIRED: Critical {
            kind: "certificate_expired",
            message: "certificates that have expired, so that new connections fail",
            details: "Each broker reports the certificates of all its listeners. Open connections keep working. It \
                also fails `--before-stop` for that node, and for all nodes if nodes connect to this listener.",
            remedy: "replace the listener's key store. The node loads it without a restart. A node that restarts \
                with an expired certificate cannot rejoin",
        }
        CERTIFICATE_REJECTED: Critical {
            kind: "certificate_rejected",
            message: "brokers whose certificate is not trusted",
            details: "The command checks it against its own trust store.",
            remedy: "correct the listener's key store or trust store. The node loads it without a restart",
        }
        CERTIFICATE_EXPIRING: Warning {
            kind: "certificate_expiring",
            message: "certificates that are about to expire",
            details: "Less than 7 days and less than a fifth of the lifetime are left. With `--before-stop` it is \
                advice.",
            remedy: RENEW,
        }
        CERTIFICATE_DUE: Advice {
            kind: "certificate_due",
            message: "certificates that expire within two weeks",
            details: "",
            remedy: RENEW,
        }
        CERTIFICATE_NOT_RELOADED: Advice {
            kind: "certificate_not_reloaded",
            message: "listeners that have rejected their new TLS stores, and use the old certificate",
            details: "",
            remedy: "the node's log has the reason. Its next start fails if the files are unusable",
        }
    }
    "Racks and sites" {
        ONE_SITE_COMMITS: Warning {
            kind: "one_site_commits",
            message: "internal topics that can commit at only one of the two sites",
            details: "The brokers are in two racks, and a topic or the defaults commit at both.",
            remedy: "give these topics 4 replicas and min.insync.replicas=3. The finding prints the commands",
        }
        ONE_SITE_SETTINGS: Advice {
            kind: "one_site_settings",
            message: "internal topics that will be created too small for two sites",
            details: "",
            remedy: "give every node transaction.state.log.replication.factor=4 and \
                transaction.state.log.min.isr=3",
        }
        RACK_LOSS: Advice {
            kind: "rack_loss",
            message: "partitions that take no writes if one rack fails",
            details: "Without one rack they fall below `min.insync.replicas`. Another placement would avoid that.",
            remedy: "`headwater partition reassign --balance` spreads replicas over the racks",
        }
        FEW_RACKS: Advice {
            kind: "few_racks",
            message: "topics that need another rack to take writes after the loss of one",
            details: "No placement on the present racks helps. A topic that is set up to commit at both of two sites \
                is not listed.",
            remedy: "add brokers in another rack, or see \"Data centres\" in docs/operating/cluster.md",
        }
        ONE_RACK: Advice {
            kind: "one_rack",
            message: "partitions whose replicas in sync are all in one rack",
            details: "The cluster has brokers in several racks.",
            remedy: "`headwater partition reassign --balance` spreads replicas over the racks",
        }
        NO_RACK: Advice {
            kind: "no_rack",
            message: "brokers without a rack, although others have one",
            details: "The balancer repairs racks only if all brokers have one.",
            remedy: "set their broker.rack, and restart them",
        }
        RACK_QUORUM: Advice {
            kind: "rack_quorum",
            message: "racks without which the quorum has no majority",
            details: "One of three or more racks has at least half of the voters. Only brokers report a rack.",
            remedy: "spread the voters over three racks with `headwater quorum add` and `headwater quorum remove`",
        }
    }
    "Tiered storage" {
        TIER_OUTDATED: Critical {
            kind: "tier_outdated",
            message: "tiered partitions take no writes, because the store is ahead of them or has another owner",
            details: "The cluster is a backup or another copy, another cluster has taken the store over, or a log has \
                lost uploaded records.",
            remedy: "if another cluster has taken the store, `headwater tier resume --take-over` takes it back. \
                Otherwise `headwater tier resume` continues behind the store's end",
        }
        TIER_STORE: Warning {
            kind: "tier_store",
            message: "brokers that cannot use the store of tiered topics",
            details: "The store is down or full, the URL or the credentials are wrong, or another cluster owns the \
                prefix. The disks fill up, and the finding estimates the time that is left. Uploads resume by \
                themselves. A broker with a new address or new disks appears here for up to a minute.",
            remedy: "fix the store or the settings remote.log.storage.*. Until then new records stay on disk, and \
                old ones may be unreadable",
        }
        TIER_URLS: Warning {
            kind: "tier_urls",
            message: "brokers with different stores",
            details: "A new leader may not find the remote segments.",
            remedy: "give all brokers the same remote.log.storage.url",
        }
        TIER_PARTITION: Warning {
            kind: "tier_partition",
            message: "tiered partitions that fail to upload or read",
            details: "Reads of a missing or damaged object get KAFKA_STORAGE_ERROR, and skip no record.",
            remedy: "`headwater tier verify` checks all objects; see docs/operating/tiered-storage.md",
        }
        TIER_UPLOADS_LATE: Warning {
            kind: "tier_uploads_late",
            message: "tiered partitions whose uploads wait for more than 15 minutes",
            details: "",
            remedy: "`headwater tier status` shows the backlog. Look for a rate limit, a slow network or an open \
                transaction",
        }
        TIER_BACKUP: Warning {
            kind: "tier_backup",
            message: "a restore from the store would lack recent schemas or offsets",
            details: "Saving topics, schemas and offsets to the store has failed for two intervals.",
            remedy: "fix the cause that it names. The broker then saves them by itself",
        }
        TIER_UNCHECKED: Advice {
            kind: "tier_unchecked",
            message: "the store was not fully checked",
            details: "A broker has not reported its state.",
            remedy: "run the check again. `headwater tier status` shows the brokers that answer",
        }
        TIER_CUT: Advice {
            kind: "tier_cut",
            message: "tiered partitions with segments that an unclean election, a failback or a take-over has cut",
            details: "",
            remedy: "`headwater set-aside list` shows them, and `headwater set-aside read ID` prints their records. \
                Retention deletes them",
        }
    }
    "Mirrors" {
        MIRROR_FAILED: Warning {
            kind: "mirror_failed",
            message: "mirrored topics that have failed",
            details: "The copy stays readable, but gets no more records.",
            remedy: "`headwater mirror recover NAME` shows the plan to follow the source again. If you have fixed \
                the cause, run `headwater mirror resume NAME`",
        }
        MIRROR_CONFLICT: Warning {
            kind: "mirror_conflict",
            message: "topics that a mirror cannot create or take over",
            details: "The finding shows the reason. Usually this cluster has another topic with the name.",
            remedy: "if a local topic is in the way, delete it, or keep it and add it to the mirror's topics.exclude \
                with `headwater mirror alter NAME`",
        }
        MIRROR_SOURCE: Warning {
            kind: "mirror_source",
            message: "mirrors that cannot read their source",
            details: "The source is down, rejects the mirror, or has answered no fetch for a minute.",
            remedy: "start the source, or correct the settings with `headwater mirror alter NAME`. If the source is \
                lost, `headwater mirror stop NAME --force` shows the plan to fail over",
        }
        MIRROR_BLOCKED: Warning {
            kind: "mirror_blocked",
            message: "mirrors that lack a permission, or have a step that fails",
            details: "",
            remedy: "fix the cause that it names. The mirror retries by itself",
        }
        MIRROR_PAUSED: Warning {
            kind: "mirror_paused",
            message: "mirrors that are paused",
            details: "Their copies fall behind, and records may expire at the source.",
            remedy: "run `headwater mirror resume NAME`",
        }
        MIRROR_STOPPING: Warning {
            kind: "mirror_stopping",
            message: "mirrors whose cut-over has not finished",
            details: "Their topics take no writes yet.",
            remedy: "`headwater mirror describe NAME` shows the blockers. `headwater mirror resume NAME` calls the \
                cut-over off",
        }
        MIRROR_RECOVERING: Warning {
            kind: "mirror_recovering",
            message: "mirrored topics whose recovery has not finished",
            details: "",
            remedy: "`headwater mirror describe NAME` shows the progress, or the reason why it waits",
        }
        MIRROR_INCOMPLETE: Advice {
            kind: "mirror_incomplete",
            message: "mirrors that have left something out",
            details: "Records have expired at the source or were written there after the cut-over, or a config, ACL \
                or quota cannot be copied.",
            remedy: "`headwater mirror describe NAME` shows the details",
        }
        MIRRORS_UNCHECKED: Advice {
            kind: "mirrors_unchecked",
            message: "the mirrors were not fully checked",
            details: "A broker has not answered, or a mirror has not fetched from its source lately.",
            remedy: "run the check again. `headwater mirror describe NAME` shows each partition's last contact",
        }
    }
    "Share groups" {
        SHARE_STATE_UNREADABLE: Critical {
            kind: "share_state_unreadable",
            message: "partitions that a share group cannot consume, because its state cannot be read",
            details: "",
            remedy: "a broker has logged the partition of __share_group_state and the cause: see \"Unreadable share \
                group state\" in docs/operating/recovery.md",
        }
        SHARE_STALLED: Warning {
            kind: "share_stalled",
            message: "partitions in which a share group waits for one old lock",
            details: "That lock is at least 15 s old, and the group is at its limit of locks. The finding \
                shows the lag, the redeliveries and the lock's owner.",
            remedy: "check the lock's owner. Stopping it releases its records",
        }
        SHARE_DEAD_LETTERS_BLOCKED: Warning {
            kind: "share_dead_letters_blocked",
            message: "partitions whose dead letters cannot be written",
            details: "The finding shows the cause.",
            remedy: "fix the dead letter topic. The records are kept until then, and hold up their partition",
        }
        SHARE_WINDOW_FULL: Advice {
            kind: "share_window_full",
            message: "partitions in which a share group has reached its limit of locks",
            details: "All locks are younger than 15 s. That is normal under load.",
            remedy: "if workers are idle, lower their max.poll.records, or raise the group's \
                share.partition.max.record.locks",
        }
        SHARE_RECORDS_DROPPED: Advice {
            kind: "share_records_dropped",
            message: "partitions in which records have reached the delivery limit",
            details: "The group has no dead letter topic.",
            remedy: "the leader's log has their offsets. To keep such records, set the group's \
                errors.deadletterqueue.topic.name",
        }
        SHARE_GROUPS_UNCHECKED: Advice {
            kind: "share_groups_unchecked",
            message: "share groups that were not checked",
            details: "Their offsets could not be read within 5 s.",
            remedy: "`headwater group describe GROUP` shows the cause",
        }
    }
    "Services" {
        SERVICE_DOWN: Warning {
            kind: "service_down",
            message: "services without a running instance",
            details: "The registry's or Connect's group is empty, or there are connectors but no worker group.",
            remedy: "start them; the nodes' logs say why they wait. If a service is gone for good, delete its group \
                and its topics",
        }
        SERVICE_NOT_READY: Warning {
            kind: "service_not_ready",
            message: "services that are not ready",
            details: "A `--service` URL is unreachable, or its `/readyz` fails.",
            remedy: "the log of the service's node has the cause",
        }
        SERVICE_FEW_REPLICAS: Warning {
            kind: "service_few_replicas",
            message: "topics of the services that cannot do without one broker",
            details: "The cluster has brokers for more replicas.",
            remedy: "the platform adds replicas when a broker joins, unless the service's settings name a lower \
                factor. `headwater partition reassign TOPIC --replication-factor N` shows a plan",
        }
        REGISTRY_REFUSES_CHANGES: Warning {
            kind: "registry_refuses_changes",
            message: "registries that refuse changes",
            details: "The registry of a standby is read-only on purpose, and is not listed.",
            remedy: "if the topic has lost records, run `headwater schema export` while the registry still runs, \
                restart all registries, and run `headwater schema import`. Otherwise correct the setting that the \
                registry's log names",
        }
        CONNECTOR_FAILED: Warning {
            kind: "connector_failed",
            message: "connectors and tasks that have failed",
            details: "",
            remedy: "`headwater connector describe NAME` shows the cause. Fix it, and run `headwater connector \
                restart NAME --failed`",
        }
        CONNECTOR_RETRYING: Warning {
            kind: "connector_retrying",
            message: "tasks that wait to try again after an error",
            details: "The task's state is `RUNNING`, but it has met a transient error, such as a registry that \
                rejects its credentials.",
            remedy: "`headwater connector describe NAME` shows the cause. The task continues when that is fixed. A \
                converter gets the worker's login only for the worker's registry or that of another worker's node",
        }
        CONNECTOR_SETTINGS: Warning {
            kind: "connector_settings",
            message: "connectors with settings that take no effect",
            details: "An earlier release or another worker has stored the config, and the connector runs without \
                these settings. They may be masks or filters.",
            remedy: "`headwater connector describe NAME` gives the right spelling. Correct the connector's file, and \
                run `headwater connector apply FILE`",
        }
        CONNECTOR_TOPIC_MISSING: Advice {
            kind: "connector_topic_missing",
            message: "sinks that wait for a topic that does not exist yet",
            details: "",
            remedy: "create the topic, or correct the sink's topics and run `headwater connector apply FILE`",
        }
        ICEBERG_REFUSED: Warning {
            kind: "iceberg_refused",
            message: "topics whose Iceberg table has another owner",
            details: "",
            remedy: "`headwater iceberg status` names the owner. If this cluster should write the table, `headwater \
                iceberg take-over TOPIC` shows the plan",
        }
        ICEBERG_PAUSED: Warning {
            kind: "iceberg_paused",
            message: "topics whose Iceberg table is paused or stopped",
            details: "Retention may remove records before the table has them.",
            remedy: "run `headwater connector resume iceberg-TOPIC`",
        }
        ICEBERG_UNSERVED: Warning {
            kind: "iceberg_unserved",
            message: "topics whose Iceberg table no worker writes",
            details: "The check covers the topics that have `headwater.iceberg.mode`.",
            remedy: "`headwater iceberg status` shows the cause. Each Connect worker needs iceberg.warehouse or \
                iceberg.catalog.uri",
        }
        ICEBERG_DEAD_LETTERS: Warning {
            kind: "iceberg_dead_letters",
            message: "topics whose Iceberg table has new dead letters",
            details: "You have neither replayed nor deleted them.",
            remedy: "`headwater iceberg replay TOPIC` writes them to the table, or says why it cannot. To \
                dismiss them, run `headwater topic delete-records TOPIC.iceberg-dlq --execute`, and then `headwater \
                iceberg verify TOPIC --accept --execute`",
        }
        ICEBERG_GAPS: Warning {
            kind: "iceberg_gaps",
            message: "topics whose Iceberg table lacks records",
            details: "The table stores each gap with its reason, until you fill or accept it.",
            remedy: "`headwater iceberg verify TOPIC` lists the gaps. Its --fill appends the records that the topic \
                still has, and --accept accepts the loss of the others",
        }
        ICEBERG_DAMAGED: Warning {
            kind: "iceberg_damaged",
            message: "topics whose Iceberg table has missing or damaged files",
            details: "A query that reads such a file fails.",
            remedy: "`headwater iceberg verify TOPIC` names the files. Restore them, or let its --fill replace their \
                rows from the topic",
        }
        ICEBERG_AT_RISK: Warning {
            kind: "iceberg_at_risk",
            message: "topics whose retention or compaction may remove records that their Iceberg table lacks",
            details: "The table stands still or reads too slowly, and has used half of the setting in parentheses. \
                `overtaken` means that some records are gone already.",
            remedy: "raise the limit with `headwater config alter --topic TOPIC`, until the table has caught up. \
                `headwater iceberg status` shows why it is behind",
        }
        QUERY_NOT_RUNNING: Warning {
            kind: "query_not_running",
            message: "SQL queries that have failed, or that no server runs",
            details: "A query is in the state `ERROR` on a server, or all SQL servers are down.",
            remedy: "start the SQL servers. If they run, `EXPLAIN` with the query's id shows its error",
        }
        REGISTRY_ABSENT: Advice {
            kind: "registry_absent",
            message: "topics of schemas without a running registry",
            details: "`_schemas` exists, but no registry has a group. An empty group expires after some minutes.",
            remedy: "start the registry if clients need it",
        }
        SERVICES_UNCHECKED: Advice {
            kind: "services_unchecked",
            message: "the services were not fully checked",
            details: "The groups, the tables, Connect's status topic or SQL's catalog could not be read. The \
                command reports that the services' health is unknown, but does not fail for this alone.",
            remedy: "after a timeout, run the check again. It needs DESCRIBE on these groups and READ on these \
                topics, which must be small: see docs/operating/monitoring.md",
        }
    }
    "Only with `--before-stop`" {
        NEEDED_BY_QUORUM: Critical {
            kind: "needed_by_quorum",
            message: "voters without which the quorum has no majority",
            details: "If all voters are up, waiting would not help, so it is only advice.",
            remedy: "start the other voters first; `headwater quorum describe` shows them",
        }
        NEEDED_BY_PARTITIONS: Critical {
            kind: "needed_by_partitions",
            message: "partitions that would have too few replicas in sync",
            details: "",
            remedy: "wait until their other replicas are in sync; --wait does that",
        }
        NO_SPARE_REPLICA: Advice {
            kind: "no_spare_replica",
            message: "partitions that refuse writes whenever this node is down",
            details: "They have no more replicas than `min.insync.replicas`.",
            remedy: "`headwater partition reassign TOPIC --replication-factor N` shows a plan. You may have to add \
                brokers first",
        }
        TOPICS_HIDDEN: Advice {
            kind: "topics_hidden",
            message: "topics that you may not describe",
            details: "Their replicas are checked, and the findings name them by their ids. Their throttles, their tables \
                and the services' state in them are not checked.",
            remedy: "run the check as a user with DESCRIBE and DESCRIBE_CONFIGS on all topics",
        }
        CERTIFICATES_UNCHECKED: Advice {
            kind: "certificates_unchecked",
            message: "controllers without a broker, whose certificates are unknown",
            details: "The command cannot reach such a controller.",
            remedy: "check their metric headwater_tls_certificate_days_left",
        }
    }
}
