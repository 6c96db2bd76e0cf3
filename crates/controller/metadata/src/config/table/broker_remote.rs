//! Broker configs: tiered storage.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Boolean "follower.fetch.last.tiered.offset.enable" = "false", Any, Medium, ClusterWide, Inapplicable:
        "A new follower begins where local data begins.";
    Long "log.local.retention.bytes" = "-2", AtLeast(-2), Medium, ClusterWide, Works:
        "Default of `local.retention.bytes`.";
    Long "log.local.retention.ms" = "-2", AtLeast(-2), Medium, ClusterWide, Works:
        "Default of `local.retention.ms`.";
    Long "log.remote.copy.lag.bytes" = "-1", AtLeast(-1), Medium, ClusterWide, Works:
        "Default of `remote.copy.lag.bytes`.";
    Long "log.remote.copy.lag.ms" = "0", AtLeast(-1), Medium, ClusterWide, Works:
        "Default of `remote.copy.lag.ms`.";
    Int "remote.fetch.max.wait.ms" = "500", AtLeast(1), Medium, ClusterWide, Works:
        "How long a fetch waits for the remote tier.";
    Long "remote.list.offsets.request.timeout.ms" = "30000", AtLeast(1), Medium, ClusterWide, Works:
        "How long a look-up of offsets waits for the remote tier.";
    Long "remote.log.index.file.cache.total.size.bytes" = "1073741824", AtLeast(1),
        Low, ClusterWide, Inapplicable:
        "Disk for indexes of remote segments.";
    Long "remote.log.index.file.cache.ttl.ms" = "900000", AtLeast(-1),
        Low, ReadOnly, Inapplicable, internal:
        "How long such an index is kept unused.";
    Int "remote.log.manager.copier.thread.pool.size" = "10", AtLeast(1), Medium, ClusterWide, Works:
        "Copies to the remote tier at a time.";
    Long "remote.log.manager.copy.max.bytes.per.second" = "9223372036854775807", AtLeast(1),
        Medium, ClusterWide, Works:
        "The most that is copied to the remote tier a second.";
    Int "remote.log.manager.copy.quota.window.num" = "11", AtLeast(1), Medium, ReadOnly, Inapplicable:
        "Samples over which that is throttled.";
    Int "remote.log.manager.copy.quota.window.size.seconds" = "1", AtLeast(1),
        Medium, ReadOnly, Inapplicable:
        "Length of such a sample.";
    Int "remote.log.manager.expiration.thread.pool.size" = "10", AtLeast(1),
        Medium, ClusterWide, Inapplicable:
        "Deletions in the remote tier at a time.";
    Long "remote.log.manager.fetch.max.bytes.per.second" = "9223372036854775807", AtLeast(1),
        Medium, ClusterWide, Works:
        "The most that is read from the remote tier a second.";
    Int "remote.log.manager.fetch.quota.window.num" = "11", AtLeast(1), Medium, ReadOnly, Inapplicable:
        "Samples over which that is throttled.";
    Int "remote.log.manager.fetch.quota.window.size.seconds" = "1", AtLeast(1),
        Medium, ReadOnly, Inapplicable:
        "Length of such a sample.";
    Int "remote.log.manager.follower.thread.pool.size" = "2", AtLeast(1),
        Medium, ClusterWide, Inapplicable:
        "Follower tasks at a time.";
    Long "remote.log.manager.task.interval.ms" = "30000", AtLeast(1), Low, ReadOnly, Works:
        "How often segments are looked at for copying.";
    Long "remote.log.manager.task.retry.backoff.max.ms" = "30000", AtLeast(1),
        Low, ReadOnly, Works, internal:
        "The longest pause before a task is tried again.";
    Long "remote.log.manager.task.retry.backoff.ms" = "500", AtLeast(1),
        Low, ReadOnly, Works, internal:
        "The first such pause.";
    Double "remote.log.manager.task.retry.jitter" = "0.2", Ratio(0.0, 0.5),
        Low, ReadOnly, Inapplicable, internal:
        "Chance part of such a pause.";
    Int "remote.log.manager.thread.pool.size" = "2", AtLeast(1), Medium, ReadOnly, Inapplicable:
        "Tasks of tiered storage at a time.";
    Int "remote.log.metadata.custom.metadata.max.bytes" = "128", AtLeast(0), Low, ReadOnly, Inapplicable:
        "The longest note on a remote segment.";
    String "remote.log.metadata.manager.class.name" = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmpty,
        Medium, ReadOnly, Inapplicable:
        "A Java class.";
    String "remote.log.metadata.manager.class.path" = null, Any, Medium, ReadOnly, Inapplicable:
        "Where that Java class is.";
    String "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", NonEmpty,
        Medium, ReadOnly, Inapplicable:
        "How the names of its settings begin.";
    String "remote.log.metadata.manager.listener.name" = null, NonEmpty, Medium, ReadOnly, Inapplicable:
        "The listener that metadata of remote segments travels on.";
    Int "remote.log.reader.max.pending.tasks" = "100", AtLeast(1), Medium, ReadOnly, Works:
        "Reads from the remote tier that may wait.";
    Int "remote.log.reader.threads" = "10", AtLeast(1), Medium, ClusterWide, Works:
        "Reads from the remote tier at a time.";
    String "remote.log.storage.manager.class.name" = null, NonEmpty, Medium, ReadOnly, Inapplicable:
        "A Java class.";
    String "remote.log.storage.manager.class.path" = null, Any, Medium, ReadOnly, Inapplicable:
        "Where that Java class is.";
    String "remote.log.storage.manager.impl.prefix" = "rsm.config.", NonEmpty,
        Medium, ReadOnly, Inapplicable:
        "How the names of its settings begin.";
    Boolean "remote.log.storage.system.enable" = "false", Any, Medium, ReadOnly, Works:
        "Allow topics to use tiered storage. Set it and `remote.log.storage.url` on every node.";
    String "remote.log.storage.url" = null, Any, Medium, ReadOnly, Works, own:
        "The store of this cluster: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, \
         `az://CONTAINER/PREFIX`, or `file:///PATH` for a directory that all brokers share.";
    String "remote.log.storage.scratch.url" = null, Any, Low, ReadOnly, Works, own:
        "Only for a drill: an empty store that takes its writes, while it reads `remote.log.storage.url`. \
         A store of the same kind uses the same endpoint and credentials.";
    String "remote.log.storage.endpoint" = null, Any, Medium, ReadOnly, Works, own:
        "The URL of the store's server, if it is not the cloud's own.";
    String "remote.log.storage.region" = null, Any, Medium, ReadOnly, Works, own:
        "The region of an S3 bucket.";
    String "remote.log.storage.access.key.id" = null, Any, Medium, ReadOnly, Works, own:
        "The access key for S3, or the account for Azure. Without it, the broker uses the cloud's \
         environment variables or the machine's role.";
    Password "remote.log.storage.secret.access.key" = null, Any, Medium, ReadOnly, Works, own:
        "The secret of that key or account.";
    Password "remote.log.storage.options" = null, Any, Low, ReadOnly, Works, own:
        "Further options of the store's client, as `name=value` separated by commas, such as \
         `aws_server_side_encryption=aws:kms` or `google_service_account=PATH`.";
    Long "remote.log.reader.cache.bytes" = "134217728", AtLeast(16777216), Medium, ReadOnly, Works, own:
        "Memory for data that was read from the remote tier, including read-ahead.";
    Long "remote.log.segment.max.upload.interval.ms" = "3600000", AtLeast(1), Medium, ClusterWide, Works, own:
        "A tiered partition closes its segment for upload once the first record is this old. It bounds the records that only the brokers have.";
}
