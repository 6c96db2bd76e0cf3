//! Grafana's dashboard: a table of panels, and how they are laid out.

use serde_json::{Value, json};

/// One graph.
struct Panel {
    title: &'static str,
    /// Grafana's name of the unit.
    unit: &'static str,
    /// PromQL and legend of each line; `$SCRAPED` selects the chosen brokers, and `$SERVICES` all services.
    lines: &'static [(&'static str, &'static str)],
}

/// Panels that belong together.
struct Row {
    title: &'static str,
    panels: &'static [Panel],
}

const ROWS: &[Row] = &[
    Row {
        title: "Is all well?",
        panels: &[
            Panel {
                title: "Brokers",
                unit: "none",
                lines: &[("sum(up{$SCRAPED})", "answer"), ("count(up{$SCRAPED})", "are known")],
            },
            Panel {
                title: "Partitions in trouble",
                unit: "none",
                lines: &[
                    (
                        "max(kafka_controller_kafkacontroller_offlinepartitionscount{$SCRAPED})",
                        "without a leader",
                    ),
                    (
                        "sum(kafka_server_replicamanager_underreplicatedpartitions{$SCRAPED})",
                        "with replicas missing",
                    ),
                    ("sum(headwater_log_damaged_partitions{$SCRAPED})", "damaged"),
                    (
                        "sum(kafka_log_logcleanermanager_uncleanable_partitions_count{$SCRAPED})",
                        "that cannot be compacted",
                    ),
                ],
            },
            Panel {
                title: "Room left in the log directories",
                unit: "percentunit",
                lines: &[(
                    "headwater_log_dir_usable_bytes{$SCRAPED} / headwater_log_dir_total_bytes{$SCRAPED}",
                    "{{instance}} {{logdirectory}}",
                )],
            },
        ],
    },
    Row {
        title: "Records",
        panels: &[
            Panel {
                title: "Records in, by topic",
                unit: "wps",
                lines: &[(
                    "sum by (topic) (rate(kafka_server_brokertopicmetrics_messagesin_total{$SCRAPED, topic!=\"\"}[$__rate_interval]))",
                    "{{topic}}",
                )],
            },
            Panel {
                title: "Bytes in, by topic",
                unit: "Bps",
                lines: &[(
                    "sum by (topic) (rate(kafka_server_brokertopicmetrics_bytesin_total{$SCRAPED, topic!=\"\"}[$__rate_interval]))",
                    "{{topic}}",
                )],
            },
            Panel {
                title: "Bytes out, by topic",
                unit: "Bps",
                lines: &[(
                    "sum by (topic) (rate(kafka_server_brokertopicmetrics_bytesout_total{$SCRAPED, topic!=\"\"}[$__rate_interval]))",
                    "{{topic}}",
                )],
            },
            Panel {
                title: "Refused requests",
                unit: "reqps",
                lines: &[
                    (
                        "sum by (topic) (rate(kafka_server_brokertopicmetrics_failedproducerequests_total{$SCRAPED, topic!=\"\"}[$__rate_interval]))",
                        "produce {{topic}}",
                    ),
                    (
                        "sum by (topic) (rate(kafka_server_brokertopicmetrics_failedfetchrequests_total{$SCRAPED, topic!=\"\"}[$__rate_interval]))",
                        "fetch {{topic}}",
                    ),
                ],
            },
            Panel {
                title: "Size of the logs, by topic",
                unit: "bytes",
                lines: &[("sum by (topic) (kafka_log_log_size{$SCRAPED})", "{{topic}}")],
            },
            Panel {
                title: "Requests",
                unit: "reqps",
                lines: &[(
                    "sum by (request) (rate(kafka_network_requestmetrics_requests_total{$SCRAPED}[$__rate_interval]))",
                    "{{request}}",
                )],
            },
            Panel {
                title: "How long requests take (99th percentile)",
                unit: "ms",
                lines: &[(
                    "max by (request) (kafka_network_requestmetrics_totaltimems{$SCRAPED, quantile=\"0.99\"})",
                    "{{request}}",
                )],
            },
        ],
    },
    Row {
        title: "Replication",
        panels: &[
            Panel {
                title: "Partitions",
                unit: "none",
                lines: &[
                    (
                        "sum(kafka_server_replicamanager_underminisrpartitioncount{$SCRAPED})",
                        "below min.insync.replicas",
                    ),
                    (
                        "sum(kafka_server_replicamanager_atminisrpartitioncount{$SCRAPED})",
                        "at min.insync.replicas",
                    ),
                    (
                        "sum(kafka_server_replicamanager_reassigningpartitions{$SCRAPED})",
                        "that move",
                    ),
                    (
                        "max(kafka_controller_kafkacontroller_preferredreplicaimbalancecount{$SCRAPED})",
                        "without their preferred leader",
                    ),
                ],
            },
            Panel {
                title: "Changes of the ISR",
                unit: "ops",
                lines: &[
                    (
                        "sum(rate(kafka_server_replicamanager_isrshrinks_total{$SCRAPED}[$__rate_interval]))",
                        "replicas leave",
                    ),
                    (
                        "sum(rate(kafka_server_replicamanager_isrexpands_total{$SCRAPED}[$__rate_interval]))",
                        "replicas join",
                    ),
                ],
            },
            Panel {
                title: "Bytes copied from leaders",
                unit: "Bps",
                lines: &[(
                    "rate(kafka_server_brokertopicmetrics_replicationbytesin_total{$SCRAPED}[$__rate_interval])",
                    "{{instance}}",
                )],
            },
            Panel {
                title: "Largest lag of a follower",
                unit: "none",
                lines: &[("kafka_server_replicafetchermanager_maxlag{$SCRAPED}", "{{instance}}")],
            },
            Panel {
                title: "Active controller",
                unit: "none",
                lines: &[(
                    "kafka_controller_kafkacontroller_activecontrollercount{$SCRAPED}",
                    "{{instance}}",
                )],
            },
        ],
    },
    Row {
        title: "Groups",
        panels: &[
            Panel {
                title: "Lag",
                unit: "none",
                lines: &[
                    (
                        "max by (consumergroup) (kafka_consumergroup_lag_sum{$SCRAPED})",
                        "{{consumergroup}}",
                    ),
                    ("max by (group) (headwater_sharegroup_lag_sum{$SCRAPED})", "{{group}}"),
                ],
            },
            Panel {
                title: "Partitions with the highest lag",
                unit: "none",
                lines: &[
                    (
                        "topk(10, kafka_consumergroup_lag{$SCRAPED})",
                        "{{consumergroup}} {{topic}}-{{partition}}",
                    ),
                    (
                        "topk(10, headwater_sharegroup_lag{$SCRAPED})",
                        "{{group}} {{topic}}-{{partition}}",
                    ),
                ],
            },
            Panel {
                title: "Partitions with unknown lag",
                unit: "none",
                lines: &[
                    (
                        "headwater_consumergroup_lag_unknown_partitions{$SCRAPED} > 0",
                        "{{consumergroup}}",
                    ),
                    ("headwater_sharegroup_lag_unknown_partitions{$SCRAPED} > 0", "{{group}}"),
                ],
            },
            Panel {
                title: "Records read and committed",
                unit: "wps",
                lines: &[(
                    "sum by (consumergroup) (deriv(kafka_consumergroup_current_offset_sum{$SCRAPED}[$__rate_interval]))",
                    "{{consumergroup}}",
                )],
            },
            Panel {
                title: "Members",
                unit: "none",
                lines: &[(
                    "sum by (consumergroup) (kafka_consumergroup_members{$SCRAPED})",
                    "{{consumergroup}}",
                )],
            },
        ],
    },
    Row {
        title: "The brokers",
        panels: &[
            Panel {
                title: "Connections",
                unit: "none",
                lines: &[(
                    "sum by (instance) (kafka_server_socketservermetrics_connection_count{$SCRAPED})",
                    "{{instance}}",
                )],
            },
            Panel {
                title: "Leaders",
                unit: "none",
                lines: &[("kafka_server_replicamanager_leadercount{$SCRAPED}", "{{instance}}")],
            },
            Panel {
                title: "Compaction: the dirtiest log",
                unit: "percent",
                lines: &[(
                    "kafka_log_logcleanermanager_max_dirty_percent{$SCRAPED}",
                    "{{instance}}",
                )],
            },
        ],
    },
    Row {
        title: "The services",
        panels: &[
            Panel {
                title: "Instances that serve",
                unit: "none",
                lines: &[("sum by (part) (headwater_platform_part_up{$SERVICES})", "{{part}}")],
            },
            Panel {
                title: "Restarts",
                unit: "none",
                lines: &[(
                    "sum by (part) (increase(headwater_platform_part_restarts_total{$SERVICES}[$__rate_interval]))",
                    "{{part}}",
                )],
            },
            Panel {
                title: "Registries that have a leader",
                unit: "none",
                lines: &[
                    ("sum(headwater_registry_has_leader{$SERVICES})", "have one"),
                    ("count(headwater_registry_has_leader{$SERVICES})", "serve"),
                ],
            },
            Panel {
                title: "Requests",
                unit: "reqps",
                lines: &[(
                    "sum by (service) (rate(headwater_http_requests_total{$SERVICES}[$__rate_interval]))",
                    "{{service}}",
                )],
            },
            Panel {
                title: "Failed requests (5xx)",
                unit: "reqps",
                lines: &[(
                    "sum by (service) (rate(headwater_http_requests_total{$SERVICES, status=~\"5..\"}[$__rate_interval]))",
                    "{{service}}",
                )],
            },
            Panel {
                title: "Denied requests",
                unit: "reqps",
                lines: &[(
                    "sum by (service, status) (rate(headwater_http_requests_total{$SERVICES, status=~\"401|403\"}[$__rate_interval]))",
                    "{{service}} {{status}}",
                )],
            },
        ],
    },
    Row {
        title: "Connect",
        panels: &[
            Panel {
                title: "Failed connectors and tasks",
                unit: "none",
                lines: &[
                    (
                        "max by (connector) (headwater_connect_connector_state{$SERVICES, state=\"failed\"})",
                        "{{connector}}",
                    ),
                    (
                        "max by (connector) (headwater_connect_connector_tasks{$SERVICES, state=\"failed\"})",
                        "tasks of {{connector}}",
                    ),
                ],
            },
            Panel {
                title: "Records",
                unit: "wps",
                lines: &[(
                    "sum by (connector) (rate(headwater_connect_task_records_total{$SERVICES}[$__rate_interval]))",
                    "{{connector}}",
                )],
            },
            Panel {
                title: "Records that are left out",
                unit: "wps",
                lines: &[
                    (
                        "sum by (connector) (rate(headwater_connect_task_skipped_records_total{$SERVICES}[$__rate_interval]))",
                        "{{connector}} skipped",
                    ),
                    (
                        "sum by (connector) (rate(headwater_connect_task_dropped_records_total{$SERVICES}[$__rate_interval]))",
                        "{{connector}} dropped",
                    ),
                    (
                        "sum by (connector) (rate(headwater_connect_task_expired_records_total{$SERVICES}[$__rate_interval]))",
                        "{{connector}} expired",
                    ),
                ],
            },
            Panel {
                title: "Lag of sinks",
                unit: "none",
                lines: &[(
                    "sum by (connector) (headwater_connect_task_lag_records{$SERVICES})",
                    "{{connector}}",
                )],
            },
            Panel {
                title: "Lag of sources",
                unit: "ms",
                lines: &[(
                    "max by (connector) (headwater_connect_task_lag_ms{$SERVICES})",
                    "{{connector}}",
                )],
            },
            Panel {
                title: "Iceberg tables that need attention",
                unit: "none",
                lines: &[
                    ("max(headwater_connect_iceberg_late_tables{$SERVICES})", "late"),
                    ("max(headwater_connect_iceberg_at_risk_tables{$SERVICES})", "at risk"),
                    ("max(headwater_connect_iceberg_incomplete_tables{$SERVICES})", "with gaps"),
                    ("max(headwater_connect_iceberg_damaged_tables{$SERVICES})", "damaged"),
                ],
            },
            Panel {
                title: "Restarts of tasks",
                unit: "none",
                lines: &[(
                    "sum by (connector) (increase(headwater_connect_task_restarts_total{$SERVICES}[$__rate_interval]))",
                    "{{connector}}",
                )],
            },
        ],
    },
    Row {
        title: "SQL",
        panels: &[
            Panel {
                title: "Queries",
                unit: "none",
                lines: &[("max by (state) (headwater_sql_queries{$SERVICES})", "{{state}}")],
            },
            Panel {
                title: "Lag of queries",
                unit: "none",
                lines: &[("sum by (query) (headwater_sql_query_lag{$SERVICES})", "{{query}}")],
            },
            Panel {
                title: "Rows that are left out",
                unit: "wps",
                lines: &[
                    (
                        "sum by (query) (rate(headwater_sql_query_skipped_rows_total{$SERVICES}[$__rate_interval]))",
                        "{{query}} skipped",
                    ),
                    (
                        "sum by (query) (rate(headwater_sql_query_late_rows_total{$SERVICES}[$__rate_interval]))",
                        "{{query}} late",
                    ),
                    (
                        "sum by (query) (rate(headwater_sql_query_missed_rows_total{$SERVICES}[$__rate_interval]))",
                        "{{query}} missed",
                    ),
                ],
            },
        ],
    },
];

/// Grafana divides a dashboard's width into so many columns.
const COLUMNS: usize = 24;
const PANELS_ABREAST: usize = 3;
const PANEL_HEIGHT: usize = 8;

/// The dashboard's JSON for brokers and services that are scraped under these names.
pub fn dashboard(job: &str, services_job: &str) -> String {
    let mut panels: Vec<Value> = Vec::new();
    let mut top = 0;
    for row in ROWS {
        panels.push(json!({
            "id": panels.len() + 1,
            "type": "row",
            "title": row.title,
            "collapsed": false,
            "gridPos": { "x": 0, "y": top, "w": COLUMNS, "h": 1 },
        }));
        top += 1;
        for (index, panel) in row.panels.iter().enumerate() {
            let width = COLUMNS / PANELS_ABREAST;
            let (line, place) = (index / PANELS_ABREAST, index % PANELS_ABREAST);
            panels.push(json!({
                "id": panels.len() + 1,
                "type": "timeseries",
                "title": panel.title,
                "datasource": datasource(),
                "fieldConfig": { "defaults": { "unit": panel.unit, "min": 0 }, "overrides": [] },
                "gridPos": {
                    "x": place * width,
                    "y": top + line * PANEL_HEIGHT,
                    "w": width,
                    "h": PANEL_HEIGHT,
                },
                "targets": targets(panel),
            }));
        }
        top += row.panels.len().div_ceil(PANELS_ABREAST) * PANEL_HEIGHT;
    }
    let dashboard = json!({
        "title": "Headwater",
        "uid": "headwater",
        "tags": ["kafka", "headwater"],
        "schemaVersion": 39,
        "editable": true,
        "refresh": "30s",
        "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": variables(job, services_job) },
        "panels": panels,
    });
    format!("{dashboard:#}\n")
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn targets(panel: &Panel) -> Vec<Value> {
    let letters = 'A'..='Z';
    let lines = letters.zip(panel.lines).map(|(letter, (expression, legend))| {
        let scraped = "job=\"$job\", instance=~\"$instance\"";
        json!({
            "refId": letter.to_string(),
            "datasource": datasource(),
            "expr": expression.replace("$SCRAPED", scraped).replace("$SERVICES", "job=\"$services\""),
            "legendFormat": legend,
        })
    });
    lines.collect()
}

/// What can be chosen at the top: where the figures are, whose they are, and of which brokers.
fn variables(job: &str, services_job: &str) -> Value {
    json!([
        { "name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus" },
        { "name": "job", "type": "constant", "query": job, "hide": 2 },
        { "name": "services", "type": "constant", "query": services_job, "hide": 2 },
        {
            "name": "instance",
            "label": "Broker",
            "type": "query",
            "datasource": datasource(),
            "query": { "query": "label_values(up{job=\"$job\"}, instance)", "refId": "instances" },
            "refresh": 2,
            "includeAll": true,
            "allValue": ".*",
            "multi": true,
        },
    ])
}
