# Alerts for Headwater's brokers and services. Name this file under rule_files in prometheus.yml.
groups:
  - name: headwater
    rules:
      - alert: HeadwaterBrokerDown
        expr: |
          up{job="${JOB}"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} does not answer"
          description: "Its metrics cannot be read. Is the process there, and what is the end of its log?"

      - alert: HeadwaterNoController
        expr: |
          sum(kafka_controller_kafkacontroller_activecontrollercount{job="${JOB}"}) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} controllers are active instead of one"
          description: "Without one no topic can be created and no leader be elected. `headwater cluster health` shows which nodes are down."

      - alert: HeadwaterTwoLeaders
        expr: |
          headwater_controller_two_leaders{job="${JOB}"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has seen two active controllers in one epoch"
          description: "A copy of this cluster may be connected to it. `headwater cluster health` names the fix."

      - alert: HeadwaterOfflinePartitions
        expr: |
          max(kafka_controller_kafkacontroller_offlinepartitionscount{job="${JOB}"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "Nobody can read or write them. `headwater topic describe --unavailable` names them."

      - alert: HeadwaterUnderReplicatedPartitions
        expr: |
          sum(kafka_server_replicamanager_underreplicatedpartitions{job="${JOB}"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions miss replicas"
          description: "Another failure may cost availability. `headwater topic describe --under-replicated` names them."

      - alert: HeadwaterUnderMinIsr
        expr: |
          sum(kafka_server_replicamanager_underminisrpartitioncount{job="${JOB}"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are below min.insync.replicas"
          description: "They commit no records. `headwater cluster health` names them and the brokers that are down."

      - alert: HeadwaterBrokerFenced
        expr: |
          max(kafka_controller_kafkacontroller_fencedbrokercount{job="${JOB}"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} brokers are fenced"
          description: "The controller does not hear them. Start them, or take them out with `headwater cluster drain` and `remove`."

      - alert: HeadwaterIsrFlaps
        expr: |
          sum(increase(kafka_server_replicamanager_isrshrinks_total{job="${JOB}"}[5m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Replicas leave the ISR again and again"
          description: "A disk or the network does not keep up. The leaders' logs name the broker."

      - alert: HeadwaterUncleanElection
        expr: |
          increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="${JOB}"}[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has won an unclean election"
          description: "Acknowledged records may be lost. The broker's log names the partitions."

      - alert: HeadwaterLogFolderOffline
        expr: |
          kafka_log_logmanager_offlinelogdirectorycount{job="${JOB}"} > 0
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} has lost {{ $value }} log directories"
          description: "A write or a sync has failed there. The broker's log says which; mend the disk, then restart the broker."

      - alert: HeadwaterLogFolderFillsUp
        expr: |
          headwater_log_dir_usable_bytes{job="${JOB}"} / headwater_log_dir_total_bytes{job="${JOB}"} < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanizePercentage }} is left. Shorten retention, move replicas, or add space."

      - alert: HeadwaterLogFolderFull
        expr: |
          headwater_log_dir_full{job="${JOB}"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.logdirectory }} of {{ $labels.instance }} is full"
          description: "It takes no records. Delete topics or records, shorten retention, or add space. No restart is needed."

      - alert: HeadwaterClockSkew
        expr: |
          headwater_clock_skew_seconds{job="${JOB}"} != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The system clock of {{ $labels.instance }} is wrong by {{ $value }} s"
          description: "Nothing expires early because of it. Check the machine's time, and turn on NTP."

      - alert: HeadwaterTooManyProducerIds
        expr: |
          kafka_server_replicamanager_produceridcount{job="${JOB}"} / headwater_producer_ids_max{job="${JOB}"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of max.producer.ids"
          description: "At the limit it forgets the oldest ones. Look for a client that creates a producer for each record."

      - alert: HeadwaterBalancerBlocked
        expr: |
          max(headwater_balancer_blocked{job="${JOB}"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The balancer cannot heal or balance the cluster"
          description: "`headwater cluster balancer` shows the cause and the fix."

      - alert: HeadwaterDamagedPartitions
        expr: |
          headwater_log_damaged_partitions{job="${JOB}"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} are damaged"
          description: "The disk does not hold what was written. `headwater log verify` says where, `headwater log repair` mends what can be mended."

      - alert: HeadwaterUncleanablePartitions
        expr: |
          sum by (instance, logdirectory) (kafka_log_logcleanermanager_uncleanable_partitions_count{job="${JOB}"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be compacted"
          description: "They grow without end. The broker's log says why."

      - alert: HeadwaterLateTransactions
        expr: |
          kafka_server_replicamanager_partitionswithlatetransactionscount{job="${JOB}"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Transactions block {{ $value }} partitions of {{ $labels.instance }}"
          description: "Their read_committed consumers stand still. `headwater transaction hanging` shows the cause."

      - alert: HeadwaterProduceFails
        expr: |
          sum by (topic) (rate(kafka_server_brokertopicmetrics_failedproducerequests_total{job="${JOB}", topic!=""}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Producers of {{ $labels.topic }} are refused"
          description: "{{ $value | humanize }} requests a second fail. The producers' logs say with which error."

      - alert: HeadwaterProduceIsSlow
        expr: |
          kafka_network_requestmetrics_totaltimems{job="${JOB}", request="Produce", quantile="0.99"} > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Producers wait for {{ $labels.instance }}"
          description: "One produce request in a hundred takes {{ $value | humanize }} ms or longer. With acks=all most of it is the disk's: is it busy with something else?"

      - alert: HeadwaterGroupStuck
        expr: |
          max by (consumergroup) (kafka_consumergroup_lag_sum{job="${JOB}"}) > 0
          and sum by (consumergroup) (delta(kafka_consumergroup_current_offset_sum{job="${JOB}"}[15m])) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.consumergroup }} does not move"
          description: "{{ $value }} records wait, and nothing was committed for half an hour. `headwater group members {{ $labels.consumergroup }}` shows who should read them."

      - alert: HeadwaterGroupLagUnknown
        expr: |
          max by (consumergroup) (headwater_consumergroup_lag_unknown_partitions{job="${JOB}"}) > 0
          or max by (group) (headwater_sharegroup_lag_unknown_partitions{job="${JOB}"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The lag of group {{ $labels.consumergroup }}{{ $labels.group }} is unknown in {{ $value }} partitions"
          description: "No alert fires if it is stuck. `headwater cluster health` names offline partitions. Otherwise check the network between the brokers, and their CLUSTER_ACTION permission."

      - alert: HeadwaterGroupsUnlisted
        expr: |
          headwater_consumergroups_unlisted{job="${JOB}"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports no lag for {{ $value }} groups"
          description: "A broker reports at most 10,000 groups. Delete unused groups, or add brokers."

      - alert: HeadwaterShareGroupStuck
        expr: |
          max by (group) (headwater_sharegroup_lag_sum{job="${JOB}"}) > 0
          and sum by (group) (delta(headwater_sharegroup_start_offset_sum{job="${JOB}"}[15m])) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Share group {{ $labels.group }} does not move"
          description: "{{ $value }} records wait. `headwater group describe {{ $labels.group }}` shows the oldest lock and its owner."

      - alert: HeadwaterShareGroupStalled
        expr: |
          headwater_sharegroup_oldest_lock_seconds{job="${JOB}"} > 60
          and headwater_sharegroup_window_full{job="${JOB}"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One lock of share group {{ $labels.group }} holds up partition {{ $labels.partition }} of {{ $labels.topic }}"
          description: "No new record is delivered until that one is done. `headwater group describe {{ $labels.group }}` shows its owner."

      - alert: HeadwaterShareGroupDeadLettersBlocked
        expr: |
          max by (group) (headwater_sharegroup_dead_letters_blocked{job="${JOB}"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The dead letters of share group {{ $labels.group }} cannot be written"
          description: "Their records hold up their partitions. `headwater group describe {{ $labels.group }}` shows the cause."

      - alert: HeadwaterShareGroupDropsRecords
        expr: |
          increase(headwater_sharegroup_dropped_records_total{job="${JOB}"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A share group drops records on {{ $labels.instance }}"
          description: "They have reached the delivery limit, and the group has no dead letter topic. The broker's log names them."

      - alert: HeadwaterCertificateExpires
        expr: |
          headwater_tls_certificate_days_left{job="${JOB}"} < 14
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanize }} days"
          description: "Replace the key store of the listener {{ $labels.listener }}. The node reads it without a restart."

      - alert: HeadwaterCertificateRefused
        expr: |
          headwater_tls_reload_failed{job="${JOB}"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused a new store"
          description: "The listener {{ $labels.listener }} uses the old one, and the next start may fail. The log says why."

      - alert: HeadwaterMirrorLags
        expr: |
          sum by (mirror) (headwater_mirror_lag_offsets{job="${JOB}"}) > 10000
          and sum by (mirror) (delta(headwater_mirror_lag_offsets{job="${JOB}"}[15m])) >= 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} does not catch up"
          description: "It lacks {{ $value | humanize }} offsets. `headwater mirror describe {{ $labels.mirror }}` shows the topics. Check the throttle and the network."

      - alert: HeadwaterMirrorSourceSilent
        expr: |
          max by (mirror) (headwater_mirror_source_silence_seconds{job="${JOB}"}) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has not answered for {{ $value | humanizeDuration }}"
          description: "The real lag is unknown. `headwater mirror describe {{ $labels.mirror }}` shows the cause. If the source is lost, see docs/operating/disaster-recovery.md."

      - alert: HeadwaterMirrorPaused
        expr: |
          max by (mirror) (headwater_mirror_paused_topics{job="${JOB}"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} has {{ $value }} paused topics"
          description: "Their lag is unknown, and records may expire at the source. Run `headwater mirror resume {{ $labels.mirror }}`."

      - alert: HeadwaterMirrorFailed
        expr: |
          sum by (mirror, topic) (headwater_mirror_failed_partitions{job="${JOB}"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Mirror {{ $labels.mirror }} no longer copies {{ $value }} partitions of {{ $labels.topic }}"
          description: "The copy is kept. `headwater mirror describe {{ $labels.mirror }}` shows the reason. Then run `headwater mirror resume` or `recover`."

      - alert: HeadwaterMirrorBlocked
        expr: |
          max by (mirror, kind) (headwater_mirror_findings{job="${JOB}", kind=~"conflict|source|permission|error"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} does not copy everything, and reports: {{ $labels.kind }}"
          description: "A failover would lack topics, offsets or ACLs. `headwater mirror describe {{ $labels.mirror }}` shows the cause."

      - alert: HeadwaterMirrorCutOverStuck
        expr: |
          max by (mirror) (headwater_mirror_findings{job="${JOB}", kind=~"waiting|difference|not-compared"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The cut-over of mirror {{ $labels.mirror }} does not finish"
          description: "Its topics take no writes. `headwater mirror describe {{ $labels.mirror }}` shows the blockers, and `headwater mirror resume {{ $labels.mirror }}` calls it off."

      - alert: HeadwaterMirrorMissedRecords
        expr: |
          max by (mirror, topic) (delta(headwater_mirror_missed_offsets{job="${JOB}"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has deleted records of {{ $labels.topic }} before they were copied"
          description: "Copying continues. `headwater mirror describe {{ $labels.mirror }}` shows the offsets. Raise the throttle, or the retention at the source."

      - alert: HeadwaterMirrorForgottenProducer
        expr: |
          max by (mirror) (headwater_mirror_findings{job="${JOB}", kind="forgotten-producer"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "A producer still writes to the source of mirror {{ $labels.mirror }}"
          description: "Its records are not copied after the cut-over. `headwater mirror describe {{ $labels.mirror }}` names the topics. Move the producer, and send those records again."

      - alert: HeadwaterTierStoreDown
        expr: |
          headwater_tier_store_up{job="${JOB}"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the store of tiered topics"
          description: "Old records cannot be read, and new ones stay on disk. `headwater tier status` shows the cause."

      - alert: HeadwaterTierNeedsResume
        expr: |
          headwater_tier_needs_resume{job="${JOB}"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is behind the store, so its tiered partitions take no writes"
          description: "If no other copy of this cluster runs, run `headwater tier resume`."

      - alert: HeadwaterTierDiskFills
        expr: |
          headwater_tier_seconds_until_full{job="${JOB}"} < 21600
          and on (instance) (headwater_tier_store_up{job="${JOB}"} == 0 or headwater_tier_oldest_pending_seconds{job="${JOB}"} > 900)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disks of {{ $labels.instance }} last about {{ $value | humanizeDuration }}"
          description: "Its uploads fail or lag. Fix the cause that `headwater tier status` shows, add disk space, or slow the producers."

      - alert: HeadwaterTierUploadsLate
        expr: |
          headwater_tier_oldest_pending_seconds{job="${JOB}"} > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A segment on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for its upload"
          description: "`headwater tier status` shows the backlog. Look for a rate limit, a slow network or an open transaction."

      - alert: HeadwaterTierBackupFails
        expr: |
          headwater_tier_backup_failing_seconds{job="${JOB}"} > 300
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot save topics, schemas and offsets to the store"
          description: "A restore would lack the recent ones. `headwater tier status` shows the cause."

      - alert: HeadwaterTierDamage
        expr: |
          sum by (instance) (increase(headwater_tier_errors_total{job="${JOB}", kind=~"damaged|missing|local"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has met a missing or damaged segment of a tiered topic"
          description: "`headwater tier verify` names the objects. If `headwater cluster health` shows different stores, correct remote.log.storage.url."

  - name: headwater-services
    rules:
      - alert: HeadwaterServiceUnreachable
        expr: |
          up{job="${SERVICES}"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The service at {{ $labels.instance }} does not answer"
          description: "Its metrics cannot be read. Check that its node runs, and that Prometheus can log in."

      - alert: HeadwaterServiceDown
        expr: |
          headwater_platform_part_up{job="${SERVICES}"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The service {{ $labels.part }} at {{ $labels.instance }} does not serve"
          description: "It keeps trying to start. The node's log has the reason."

      - alert: HeadwaterServiceRestarts
        expr: |
          increase(headwater_platform_part_restarts_total{job="${SERVICES}"}[10m]) > 0
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The service {{ $labels.part }} at {{ $labels.instance }} keeps restarting"
          description: "The node's log has each failure."

      - alert: HeadwaterServiceErrors
        expr: |
          sum by (service, instance) (rate(headwater_http_requests_total{job="${SERVICES}", status=~"5.."}[5m]))
          / sum by (service, instance) (rate(headwater_http_requests_total{job="${SERVICES}"}[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The service {{ $labels.service }} at {{ $labels.instance }} fails requests"
          description: "{{ $value | humanizePercentage }} of its answers have a 5xx status. Read the node's log, and run `headwater cluster health`."

      - alert: HeadwaterServiceDenials
        expr: |
          sum by (service) (rate(headwater_http_requests_total{job="${SERVICES}", status=~"401|403"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The service {{ $labels.service }} denies many requests"
          description: "{{ $value | humanize }} requests a second lack a login or a permission. The audit log names the callers."

      - alert: HeadwaterRegistryNoLeader
        expr: |
          headwater_registry_has_leader{job="${SERVICES}"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The registry at {{ $labels.instance }} has no leader"
          description: "It cannot register schemas. Run `headwater cluster health`, and check that one registry has leader.eligibility=true."

      - alert: HeadwaterRegistryTopicUnsafe
        expr: |
          headwater_registry_topic_is_unsafe{job="${SERVICES}"} > 0
        labels: { severity: critical }
        annotations:
          summary: "The topic of the registry at {{ $labels.instance }} may lose schemas"
          description: "Run `headwater schema export` before you restart the registry. Its log has the reason."

      - alert: HeadwaterConnectorFailed
        expr: |
          max by (connector) (headwater_connect_connector_state{job="${SERVICES}", state="failed"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Connector {{ $labels.connector }} has failed"
          description: "It has no tasks. `headwater connector describe {{ $labels.connector }}` shows the cause."

      - alert: HeadwaterConnectorTaskFailed
        expr: |
          max by (connector) (headwater_connect_connector_tasks{job="${SERVICES}", state="failed"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tasks of connector {{ $labels.connector }} have failed"
          description: "`headwater connector describe {{ $labels.connector }}` shows the cause. Fix it, and run `headwater connector restart {{ $labels.connector }} --failed`."

      - alert: HeadwaterConnectorTaskRestarts
        expr: |
          sum by (connector) (increase(headwater_connect_task_restarts_total{job="${SERVICES}"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Tasks of connector {{ $labels.connector }} keep restarting"
          description: "Their state stays RUNNING. `headwater connector describe {{ $labels.connector }}` shows the last error."

      - alert: HeadwaterSinkLags
        expr: |
          sum by (connector) (headwater_connect_task_lag_records{job="${SERVICES}"}) > 10000
          and sum by (connector) (delta(headwater_connect_task_lag_records{job="${SERVICES}"}[15m])) >= 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Sink {{ $labels.connector }} does not catch up"
          description: "{{ $value | humanize }} records wait. Check its target system, or raise tasks.max."

      - alert: HeadwaterSourceLags
        expr: |
          max by (connector) (headwater_connect_task_lag_ms{job="${SERVICES}"}) / 1000 > 300
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Source {{ $labels.connector }} is {{ $value | humanizeDuration }} behind its database"
          description: "The database must keep its log meanwhile. `headwater connector describe {{ $labels.connector }}` shows the progress."

      - alert: HeadwaterConnectorLosesRecords
        expr: |
          sum by (connector) (increase(headwater_connect_task_dropped_records_total{job="${SERVICES}"}[15m])) > 0
          or sum by (connector) (increase(headwater_connect_task_expired_records_total{job="${SERVICES}"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Connector {{ $labels.connector }} has lost records"
          description: "It has dropped them, or retention has removed them before it read them. The worker's log names them."

      - alert: HeadwaterConnectorSkipsRecords
        expr: |
          sum by (connector) (increase(headwater_connect_task_skipped_records_total{job="${SERVICES}"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Connector {{ $labels.connector }} skips records"
          description: "errors.tolerance=all lets it go on. Its dead letter topic or the worker's log has the errors."

      - alert: HeadwaterIcebergTableIsLate
        expr: |
          max(headwater_connect_iceberg_late_tables{job="${SERVICES}"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Iceberg tables are further behind than their topics allow"
          description: "`headwater iceberg status` names them. A backfill is late until it ends. Otherwise check the catalog, or raise iceberg.tasks.max."

      - alert: HeadwaterIcebergTopicIsUnserved
        expr: |
          max(headwater_connect_iceberg_unserved_topics{job="${SERVICES}"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No task writes the Iceberg tables of {{ $value }} topics"
          description: "`headwater iceberg status` shows the cause. Fix it before retention removes the records."

      - alert: HeadwaterIcebergTableIsAtRisk
        expr: |
          max(max_over_time(headwater_connect_iceberg_at_risk_tables{job="${SERVICES}"}[5m])) > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "Retention or compaction may soon overtake {{ $value }} Iceberg tables"
          description: "`headwater iceberg status` names each topic's limit. Raise it until the table has caught up."

      - alert: HeadwaterIcebergTableHasGaps
        expr: |
          max(headwater_connect_iceberg_incomplete_tables{job="${SERVICES}"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Iceberg tables lack records"
          description: "`headwater iceberg status` names them. `headwater iceberg verify TOPIC` lists the gaps, and fills or accepts them."

      - alert: HeadwaterIcebergTableIsDamaged
        expr: |
          max(headwater_connect_iceberg_damaged_tables{job="${SERVICES}"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} Iceberg tables have missing or damaged files"
          description: "Queries may fail. `headwater iceberg verify TOPIC` names the files. Restore them, or use --fill while the topic has their records."

      - alert: HeadwaterQueryFailed
        expr: |
          max(headwater_sql_queries{job="${SERVICES}", state="ERROR"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} SQL queries have failed"
          description: "`LIST QUERIES` names them, and `EXPLAIN` with a query's id shows its error."

      - alert: HeadwaterQueryLags
        expr: |
          sum by (query) (headwater_sql_query_lag{job="${SERVICES}"}) > 10000
          and sum by (query) (delta(headwater_sql_query_lag{job="${SERVICES}"}[15m])) >= 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} does not catch up"
          description: "{{ $value | humanize }} rows wait. `EXPLAIN {{ $labels.query }}` shows its state."

      - alert: HeadwaterQueryHasWarnings
        expr: max by (query) (headwater_sql_query_warnings{job="${SERVICES}"}) > 0
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} has wrong or incomplete results"
          description: "`EXPLAIN {{ $labels.query }}` shows its warnings, each with the fix."

      - alert: HeadwaterQuerySkipsRows
        expr: |
          sum by (query) (increase(headwater_sql_query_skipped_rows_total{job="${SERVICES}"}[15m])) > 0
          or sum by (query) (increase(headwater_sql_query_missed_rows_total{job="${SERVICES}"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} skips rows"
          description: "It cannot use them, or retention has removed them before it read them. See the processing log and the server's log."
