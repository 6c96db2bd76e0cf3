//! The Prometheus `# HELP` text of each metric, sorted by name.

/// The help text of a metric.
pub(crate) fn help(name: &str) -> Option<&'static str> {
    let index = HELP.binary_search_by_key(&name, |(metric, _)| metric).ok()?;
    HELP.get(index).map(|(_, help)| *help)
}

const HELP: &[(&str, &str)] = &[
    ("headwater_acl_denials_total", "Permission checks that the authorizer has denied."),
    ("headwater_acls", "ACLs of the cluster."),
    ("headwater_balancer_blocked", "1 while the balancer needs an operator."),
    (
        "headwater_balancer_copied_bytes_total",
        "Bytes that this broker has sent for automatic moves.",
    ),
    ("headwater_balancer_enabled", "1 if the balancer moves replicas, and 0 if it only reports."),
    ("headwater_balancer_planned_moves", "Moves that the balancer has yet to start."),
    ("headwater_balancer_problem", "Always 1; the label names a problem of the balancer."),
    ("headwater_balancer_running_moves", "Moves that the balancer has started."),
    ("headwater_build_info", "Always 1; the label has the version."),
    ("headwater_consumergroup_info", "Always 1; the labels have the group's type and state."),
    (
        "headwater_consumergroup_lag_unknown_partitions",
        "Partitions in which a group's lag is unknown.",
    ),
    (
        "headwater_consumergroup_offsets_out_of_range",
        "Committed offsets of a group that lie before the start of their log or beyond its end.",
    ),
    (
        "headwater_consumergroups_unlisted",
        "Groups without metrics, because the broker has too many.",
    ),
    ("headwater_controller_refused_inputs_total", "Input of peers that the controller refused."),
    ("headwater_log_damaged_partitions", "Partitions whose log is damaged and needs a repair."),
    ("headwater_log_dir_full", "1 while a log directory is too full to take records."),
    ("headwater_log_dir_reserved_bytes", "Free bytes of a log directory that records cannot use."),
    ("headwater_log_dir_total_bytes", "Size of the disk that a log directory lies on."),
    ("headwater_log_dir_usable_bytes", "Free bytes on the disk that a log directory lies on."),
    ("headwater_log_evicted_bytes_total", "Unread bytes that were evicted from the page cache."),
    ("headwater_log_scrubbed_bytes_total", "Bytes of closed segments that were checked again."),
    ("headwater_mirror_bytes_total", "Bytes of records that were fetched from a mirror's source."),
    (
        "headwater_mirror_diverged_records_total",
        "Records that a recovery has saved and cut off, because the mirror's source lacks them.",
    ),
    ("headwater_mirror_failed_partitions", "Failed partitions of a mirror that this broker leads."),
    ("headwater_mirror_findings", "Findings of a mirror that `headwater mirror describe` shows."),
    (
        "headwater_mirror_lag_offsets",
        "Offsets that the source is ahead, in the partitions that this broker leads.",
    ),
    (
        "headwater_mirror_lag_unknown_partitions",
        "Partitions that the mirror's lag leaves out, because it is unknown there.",
    ),
    ("headwater_mirror_missed_offsets", "Offsets that the source deleted before they were copied."),
    ("headwater_mirror_paused_topics", "Paused topics of a mirror, in the whole cluster."),
    (
        "headwater_mirror_source_silence_seconds",
        "Longest time since a good fetch among the partitions that this broker copies.",
    ),
    (
        "headwater_network_refused_connections_total",
        "Connections that were refused, or closed because of what came over them.",
    ),
    (
        "headwater_producer_ids_evicted_total",
        "Producer ids that were forgotten because of max.producer.ids.",
    ),
    ("headwater_producer_ids_max", "The value of max.producer.ids."),
    (
        "headwater_producers_waiting_for_syncs",
        "Producers that wait for one sync after the other; raise their max.in.flight.requests.per.connection or batch.size.",
    ),
    (
        "headwater_schema_validation_lookup_failures_total",
        "Lookups of schema ids that the schema registry did not answer.",
    ),
    (
        "headwater_schema_validation_rejected_records_total",
        "Records in the batches that schema validation has rejected.",
    ),
    ("headwater_share_state_write_failures_total", "Writes of share partitions that have failed."),
    ("headwater_share_state_write_ms_total", "Time that the writes of share partitions took."),
    (
        "headwater_share_state_writes_total",
        "Writes of the share partitions that this broker leads.",
    ),
    ("headwater_sharegroup_dead_letters_blocked", "1 while dead letters cannot be written."),
    ("headwater_sharegroup_dead_letters_waiting", "Records whose dead letter is not written yet."),
    (
        "headwater_sharegroup_dropped_records_total",
        "Records that share groups have given up without a dead letter.",
    ),
    ("headwater_sharegroup_lag", "Records of a partition that a share group has not finished."),
    ("headwater_sharegroup_lag_sum", "Total lag of a share group. Absent while a part is unknown."),
    (
        "headwater_sharegroup_lag_unknown_partitions",
        "Partitions in which a share group's lag is unknown.",
    ),
    ("headwater_sharegroup_oldest_lock_seconds", "Age of the oldest record lock."),
    (
        "headwater_sharegroup_records_total",
        "Records of a share group, by what has happened to them.",
    ),
    (
        "headwater_sharegroup_start_offset",
        "The offset before which a share group has finished all records.",
    ),
    ("headwater_sharegroup_start_offset_sum", "Sum of a share group's start offsets."),
    ("headwater_sharegroup_window_full", "1 while new records wait for the limit of record locks."),
    (
        "headwater_tier_cache_bytes",
        "Memory of the cache for the remote tier, including running downloads.",
    ),
    (
        "headwater_tier_cut_segments",
        "Remote segments that unclean elections have taken out of their logs.",
    ),
    (
        "headwater_tier_downloaded_bytes_total",
        "Bytes that were downloaded from the remote tier for readers.",
    ),
    ("headwater_tier_errors_total", "Failed uploads, reads and deletions of tiered storage."),
    (
        "headwater_tier_needs_resume",
        "1 if the store is ahead of this cluster or of one of its logs.",
    ),
    (
        "headwater_tier_oldest_pending_seconds",
        "Age of the oldest closed segment that waits for its upload.",
    ),
    ("headwater_tier_pending_bytes", "Bytes of closed segments that wait for their upload."),
    (
        "headwater_tier_remote_bytes",
        "Bytes in the remote tier of the partitions that this broker leads.",
    ),
    (
        "headwater_tier_seconds_until_full",
        "Time until a disk is full, if its tiered replicas go on growing.",
    ),
    ("headwater_tier_store_up", "1 if the last check of the store for tiered topics has passed."),
    ("headwater_tier_uploaded_bytes_total", "Bytes that were uploaded to the remote tier."),
    ("headwater_tls_certificate_days_left", "Days until a listener's certificate expires."),
    (
        "headwater_tls_reload_failed",
        "1 while a listener keeps its old stores, because the new ones are unusable.",
    ),
    (
        "headwater_topic_auto_creation_failures_total",
        "Automatic creations of topics that the controller has refused.",
    ),
    ("headwater_transactional_ids", "Transactional ids that this broker coordinates."),
    ("headwater_transactions_completed_total", "Transactions whose markers were all written."),
    (
        "headwater_transactions_completion_ms_total",
        "Time from their decisions to their last markers.",
    ),
    (
        "headwater_transactions_oldest_age_ms",
        "Age of the oldest open transaction coordinated here.",
    ),
    ("headwater_transactions_open", "Transactions coordinated here that are not complete."),
    (
        "kafka_cluster_partition_laststableoffsetlag",
        "Committed records that wait behind an open transaction.",
    ),
    ("kafka_consumergroup_current_offset", "The next offset that a group will read."),
    ("kafka_consumergroup_current_offset_sum", "Sum of a group's committed offsets."),
    ("kafka_consumergroup_lag", "Committed records that a group has not read."),
    ("kafka_consumergroup_lag_sum", "Total lag of a group. Absent while a part is unknown."),
    ("kafka_consumergroup_members", "Members of a group."),
    (
        "kafka_controller_controllerstats_uncleanleaderelections_total",
        "Elections of this broker that may have lost records.",
    ),
    ("kafka_controller_kafkacontroller_activebrokercount", "Brokers that serve."),
    (
        "kafka_controller_kafkacontroller_activecontrollercount",
        "1 where this node is the controller.",
    ),
    (
        "kafka_controller_kafkacontroller_fencedbrokercount",
        "Brokers that are known and do not serve.",
    ),
    ("kafka_controller_kafkacontroller_globalpartitioncount", "Partitions of the cluster."),
    ("kafka_controller_kafkacontroller_globaltopiccount", "Topics of the cluster."),
    ("kafka_controller_kafkacontroller_offlinepartitionscount", "Partitions without a leader."),
    (
        "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
        "Partitions led by another replica than their first.",
    ),
    ("kafka_coordinator_group_groupmetadatamanager_numgroups", "Groups of the classic protocol."),
    (
        "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
        "Classic groups that wait for their leader's assignment.",
    ),
    (
        "kafka_coordinator_group_groupmetadatamanager_numgroupsempty",
        "Classic groups without members.",
    ),
    (
        "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
        "Classic groups that wait for their members to join again.",
    ),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", "Classic groups that read."),
    ("kafka_coordinator_group_groupmetadatamanager_numoffsets", "Committed offsets."),
    (
        "kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize",
        "Transactions whose Complete record the log has refused.",
    ),
    (
        "kafka_coordinator_transaction_transactionmarkerchannelmanager_unknowndestinationqueuesize",
        "Markers whose partition has no leader.",
    ),
    ("kafka_log_log_logendoffset", "The offset that the partition's next record gets."),
    ("kafka_log_log_logstartoffset", "The offset of the partition's first record."),
    ("kafka_log_log_numlogsegments", "Segments of the partition."),
    ("kafka_log_log_size", "Bytes of the partition."),
    (
        "kafka_log_logcleaner_cleaner_recopy_percent",
        "How much the last compactions have written of what they read.",
    ),
    ("kafka_log_logcleaner_deadthreadcount", "Cleaners that have ended by a bug."),
    (
        "kafka_log_logcleaner_max_buffer_utilization_percent",
        "How full the memory for keys was in the last compactions.",
    ),
    (
        "kafka_log_logcleaner_max_clean_time_secs",
        "How long the longest of the last compactions took.",
    ),
    (
        "kafka_log_logcleaner_max_compaction_delay_secs",
        "How long records wait beyond max.compaction.lag.ms.",
    ),
    ("kafka_log_logcleanermanager_max_dirty_percent", "Share of the dirtiest log that waits."),
    (
        "kafka_log_logcleanermanager_time_since_last_run_ms",
        "Time since logs to compact were last looked for.",
    ),
    (
        "kafka_log_logcleanermanager_uncleanable_bytes",
        "Bytes that wait in logs that cannot be compacted.",
    ),
    (
        "kafka_log_logcleanermanager_uncleanable_partitions_count",
        "Partitions whose log cannot be compacted.",
    ),
    ("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that are out of service."),
    (
        "kafka_network_requestchannel_requestqueuesize",
        "Requests that wait for a thread: none, a connection's thread handles them.",
    ),
    (
        "kafka_network_requestmetrics_errors_total",
        "Error codes in answers, one for each partition that an answer is about; NONE is success.",
    ),
    (
        "kafka_network_requestmetrics_localtimems",
        "How long handlers took in the last minutes, in ms.",
    ),
    ("kafka_network_requestmetrics_localtimems_count", "Requests that were answered."),
    (
        "kafka_network_requestmetrics_localtimems_mean",
        "How long handlers took since the start, in ms.",
    ),
    (
        "kafka_network_requestmetrics_remotetimems",
        "How long requests waited for records, a sync, other members or the controller in the last minutes, in ms.",
    ),
    ("kafka_network_requestmetrics_remotetimems_count", "Requests that were answered."),
    (
        "kafka_network_requestmetrics_remotetimems_mean",
        "How long requests waited after their handler since the start, in ms.",
    ),
    (
        "kafka_network_requestmetrics_requestqueuetimems",
        "How long requests waited for those before them in the last minutes, in ms.",
    ),
    ("kafka_network_requestmetrics_requestqueuetimems_count", "Requests that were answered."),
    (
        "kafka_network_requestmetrics_requestqueuetimems_mean",
        "How long requests waited for those before them since the start, in ms.",
    ),
    ("kafka_network_requestmetrics_requests_total", "Requests."),
    (
        "kafka_network_requestmetrics_responsesendtimems",
        "How long clients took to accept their answers in the last minutes, in ms.",
    ),
    ("kafka_network_requestmetrics_responsesendtimems_count", "Requests that were answered."),
    (
        "kafka_network_requestmetrics_responsesendtimems_mean",
        "How long clients took to accept their answers since the start, in ms.",
    ),
    (
        "kafka_network_requestmetrics_totaltimems",
        "How long requests took in the last minutes, from their last byte to their answer, in ms.",
    ),
    ("kafka_network_requestmetrics_totaltimems_count", "Requests that were answered."),
    (
        "kafka_network_requestmetrics_totaltimems_mean",
        "How long requests took since the start, in ms.",
    ),
    (
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "Share of their time that workers wait for work, from 0 to 1.",
    ),
    (
        "kafka_server_addpartitionstotxnmanager_verificationfailurerate_count",
        "Writes that a coordinator has not confirmed.",
    ),
    (
        "kafka_server_addpartitionstotxnmanager_verificationtimems_count",
        "Writes that waited for their transaction's coordinator.",
    ),
    (
        "kafka_server_addpartitionstotxnmanager_verificationtimems_mean",
        "Mean ms that a write waited for its transaction's coordinator.",
    ),
    ("kafka_server_brokertopicmetrics_bytesin_total", "Bytes that were produced."),
    ("kafka_server_brokertopicmetrics_bytesout_total", "Bytes that were fetched."),
    (
        "kafka_server_brokertopicmetrics_bytesrejected_total",
        "Bytes of produce requests with a batch larger than max.message.bytes.",
    ),
    ("kafka_server_brokertopicmetrics_failedfetchrequests_total", "Fetches that failed."),
    (
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Produce requests that failed.",
    ),
    ("kafka_server_brokertopicmetrics_messagesin_total", "Records that were produced."),
    (
        "kafka_server_brokertopicmetrics_replicationbytesin_total",
        "Bytes that were copied from leaders.",
    ),
    (
        "kafka_server_brokertopicmetrics_replicationbytesout_total",
        "Bytes that were sent to followers.",
    ),
    (
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Partitions in fetch responses, which omit the idle partitions of a session.",
    ),
    ("kafka_server_brokertopicmetrics_totalproducerequests_total", "Produce requests."),
    (
        "kafka_server_controllermutation_mutation_rate",
        "Partitions a second that clients with a quota create or delete.",
    ),
    (
        "kafka_server_controllermutation_throttle_time",
        "Mean delay of recent changes of topics by this quota, in ms.",
    ),
    (
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Requests that wait: a produce for its records to be committed, a fetch for records.",
    ),
    ("kafka_server_fetch_byte_rate", "Bytes a second that clients with a quota fetch."),
    (
        "kafka_server_fetch_throttle_time",
        "Mean delay of recent Fetch requests by this quota, in ms.",
    ),
    (
        "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached",
        "Partitions in fetch sessions.",
    ),
    ("kafka_server_fetchsessioncache_numincrementalfetchsessions", "Fetch sessions."),
    ("kafka_server_group_coordinator_metrics_group_count", "Groups by protocol."),
    (
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "Share of their time that workers wait for work, from 0 to 1.",
    ),
    ("kafka_server_kafkaserver_brokerstate", "3 while the broker serves."),
    ("kafka_server_produce_byte_rate", "Bytes a second that clients with a quota produce."),
    (
        "kafka_server_produce_throttle_time",
        "Mean delay of recent Produce requests by this quota, in ms.",
    ),
    (
        "kafka_server_raftmetrics_append_records_rate",
        "Metadata entries a second that this leader appends.",
    ),
    (
        "kafka_server_raftmetrics_commit_latency_avg",
        "Mean ms from append to commit on this leader.",
    ),
    (
        "kafka_server_raftmetrics_commit_latency_max",
        "Most ms from append to commit on this leader.",
    ),
    ("kafka_server_raftmetrics_current_epoch", "The term of the metadata quorum."),
    ("kafka_server_raftmetrics_current_leader", "The node that leads the quorum, or -1."),
    ("kafka_server_raftmetrics_current_state", "Always 1; the label has this node's role."),
    ("kafka_server_raftmetrics_current_vote", "The node that has this node's vote, or -1."),
    (
        "kafka_server_raftmetrics_election_latency_avg",
        "Mean ms from candidacy until a leader is known.",
    ),
    (
        "kafka_server_raftmetrics_election_latency_max",
        "Most ms from candidacy until a leader is known.",
    ),
    ("kafka_server_raftmetrics_high_watermark", "The end of the committed metadata."),
    ("kafka_server_raftmetrics_log_end_epoch", "The term of this node's last metadata entry."),
    ("kafka_server_raftmetrics_log_end_offset", "The end of this node's metadata log."),
    ("kafka_server_raftmetrics_number_of_observers", "Members of the quorum without a vote."),
    ("kafka_server_raftmetrics_number_of_voters", "Members of the quorum with a vote."),
    ("kafka_server_raftmetrics_uncommitted_voter_change", "1 on the leader while members change."),
    (
        "kafka_server_replicafetchermanager_maxlag",
        "The most committed records that a follower here lacks.",
    ),
    (
        "kafka_server_replicamanager_atminisrpartitioncount",
        "Partitions with as many in-sync replicas as acks=all needs.",
    ),
    ("kafka_server_replicamanager_isrexpands_total", "Replicas that have caught up."),
    ("kafka_server_replicamanager_isrshrinks_total", "Replicas that have fallen behind."),
    ("kafka_server_replicamanager_leadercount", "Partitions that this broker leads."),
    ("kafka_server_replicamanager_offlinereplicacount", "Replicas in directories out of service."),
    ("kafka_server_replicamanager_partitioncount", "Partitions that this broker holds."),
    (
        "kafka_server_replicamanager_partitionswithlatetransactionscount",
        "Partitions led here with a transaction that should have ended.",
    ),
    (
        "kafka_server_replicamanager_produceridcount",
        "Producer ids that this broker's partitions remember.",
    ),
    (
        "kafka_server_replicamanager_reassigningpartitions",
        "Partitions led here that move between brokers.",
    ),
    (
        "kafka_server_replicamanager_underminisrpartitioncount",
        "Partitions led here with fewer in-sync replicas than acks=all needs.",
    ),
    (
        "kafka_server_replicamanager_underreplicatedpartitions",
        "Partitions led here with a replica that is not in sync.",
    ),
    ("kafka_server_request_request_time", "Percent of a thread that clients with a quota use."),
    ("kafka_server_request_throttle_time", "Mean delay of recent requests by this quota, in ms."),
    (
        "kafka_server_sharegroupmetrics_partitionloadtimems_count",
        "Share partitions that were loaded.",
    ),
    (
        "kafka_server_sharegroupmetrics_partitionloadtimems_max",
        "Longest load of a share partition, in ms.",
    ),
    (
        "kafka_server_sharegroupmetrics_recordacknowledgements_total",
        "Acknowledged records by type.",
    ),
    (
        "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total",
        "Record locks that have expired.",
    ),
    (
        "kafka_server_sharepartitionmetrics_inflightmessagecount",
        "Records that members of a share group hold.",
    ),
    ("kafka_server_sharesessioncache_sharepartitionscount", "Partitions in share sessions."),
    (
        "kafka_server_sharesessioncache_sharesessionevictions_total",
        "Share sessions that have ended with their connection.",
    ),
    ("kafka_server_sharesessioncache_sharesessionscount", "Share sessions."),
    (
        "kafka_server_socketservermetrics_connection_accept_rate",
        "Connections a second from an address with a quota.",
    ),
    ("kafka_server_socketservermetrics_connection_count", "Open connections."),
    (
        "kafka_server_socketservermetrics_expired_connections_killed_count",
        "Connections that were closed because their SASL session had expired.",
    ),
    (
        "kafka_server_socketservermetrics_failed_authentication_total",
        "SASL logins that have failed.",
    ),
    (
        "kafka_server_socketservermetrics_failed_reauthentication_total",
        "Renewals of SASL sessions that have failed.",
    ),
    (
        "kafka_server_socketservermetrics_ip_connection_accept_throttle_time",
        "Mean delay of recent new connections by this quota, in ms.",
    ),
    (
        "kafka_server_socketservermetrics_successful_authentication_total",
        "SASL logins that have succeeded.",
    ),
    (
        "kafka_server_socketservermetrics_successful_reauthentication_total",
        "Renewals of SASL sessions that have succeeded.",
    ),
    ("process_cpu_seconds_total", "Processor time of this process in seconds."),
    ("process_max_fds", "Files and connections that this process may have open."),
    ("process_open_fds", "Files and connections that this process has open."),
    ("process_resident_memory_bytes", "Memory of this process in RAM."),
    ("process_start_time_seconds", "When the broker started, in seconds since 1970."),
    ("process_uptime_seconds", "Time since the broker's start."),
    ("process_virtual_memory_bytes", "Address space of this process."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_help_text_is_found_by_its_metric_name() {
        for (name, text) in HELP {
            assert_eq!(help(name), Some(*text), "{name} is not in its place");
        }
        assert_eq!(help("unheard_of"), None);
    }
}
