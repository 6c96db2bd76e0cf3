//! The connectors that Cargo features add to the worker.

use headwater_connect::internal::advise_if_missing;
use headwater_connect::{Worker, WorkerConfig};

/// The classes of each feature. A build without the feature cannot ask the connector for them.
const FEATURES: [(&str, &[&str]); 9] = [
    ("postgres-source", &["io.debezium.connector.postgresql.PostgresConnector"]),
    (
        "mysql-source",
        &[
            "io.debezium.connector.mysql.MySqlConnector",
            "io.debezium.connector.mariadb.MariaDbConnector",
        ],
    ),
    (
        "mongodb-source",
        &[
            "io.debezium.connector.mongodb.MongoDbConnector",
            "com.mongodb.kafka.connect.MongoSourceConnector",
        ],
    ),
    (
        "mongodb-sink",
        &[
            "com.mongodb.kafka.connect.MongoSinkConnector",
            "io.debezium.connector.mongodb.MongoDbSinkConnector",
        ],
    ),
    (
        "jdbc-source",
        &[
            "io.confluent.connect.jdbc.JdbcSourceConnector",
            "io.aiven.connect.jdbc.JdbcSourceConnector",
        ],
    ),
    (
        "jdbc-sink",
        &[
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            "io.debezium.connector.jdbc.JdbcSinkConnector",
        ],
    ),
    (
        "s3-sink",
        &[
            "io.confluent.connect.s3.S3SinkConnector",
            "io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector",
            "io.confluent.connect.hdfs.HdfsSinkConnector",
            "io.confluent.connect.hdfs3.Hdfs3SinkConnector",
        ],
    ),
    (
        "iceberg",
        &[
            "org.apache.iceberg.connect.IcebergSinkConnector",
            "io.tabular.iceberg.connect.IcebergSinkConnector",
        ],
    ),
    (
        "search-sink",
        &[
            "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector",
            "io.aiven.kafka.connect.opensearch.OpenSearchSinkConnector",
        ],
    ),
];

/// A worker with all connectors of this build.
pub(crate) fn worker(config: WorkerConfig) -> Worker {
    #[cfg(feature = "iceberg")]
    let iceberg = headwater_iceberg_sink::IcebergSink::default()
        .with_allowed_paths(config.allowed_paths().to_vec());
    let worker = without_features(config);
    #[cfg(feature = "iceberg")]
    let worker = worker.with(iceberg);
    #[cfg(feature = "postgres-source")]
    let worker = worker.with(headwater_postgres_source::PostgresSource);
    #[cfg(feature = "mysql-source")]
    let worker = worker.with(headwater_mysql_source::MysqlSource);
    #[cfg(feature = "mongodb-source")]
    let worker = worker
        .with(headwater_mongodb_source::MongodbSource)
        .with(headwater_mongodb_source::MongodbEventSource);
    #[cfg(feature = "mongodb-sink")]
    let worker = worker
        .with(headwater_mongodb_sink::MongodbSink)
        .with(headwater_mongodb_sink::MongodbDebeziumSink);
    #[cfg(feature = "jdbc-source")]
    let worker = worker.with(headwater_jdbc_source::JdbcSource);
    #[cfg(feature = "jdbc-sink")]
    let worker = worker.with(headwater_jdbc_sink::JdbcSink);
    #[cfg(feature = "s3-sink")]
    let worker = worker
        .with(headwater_s3_sink::S3Sink::default())
        .with(headwater_s3_sink::HdfsSink::default());
    #[cfg(feature = "search-sink")]
    let worker = worker.with(headwater_search_sink::SearchSink);
    worker
}

fn without_features(config: WorkerConfig) -> Worker {
    let mut worker = Worker::new(config);
    for (feature, classes) in FEATURES {
        let advice = format!(
            "this build lacks the feature `{feature}`: run `cargo build --release`, which includes \
             all connectors, and start target/release/headwater-platform"
        );
        advise_if_missing(&mut worker, classes, advice);
    }
    worker
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connect::Properties;

    /// The worker's error about the class, if it has one.
    fn refusal(build: fn(WorkerConfig) -> Worker, class: &str) -> Option<String> {
        let one = |name: &str, value: &str| Properties::from([(name.into(), value.into())]);
        let config =
            WorkerConfig::from_properties(one("bootstrap.servers", "127.0.0.1:1")).unwrap();
        let errors = build(config).check(&one("connector.class", class)).err()?;
        errors.into_iter().map(|it| it.message).find(|it| it.contains("has no connector"))
    }

    #[test]
    fn a_missing_connector_names_its_feature_and_the_command() {
        for (class, feature) in [
            ("io.debezium.connector.postgresql.PostgresConnector", "postgres-source"),
            ("MariaDbConnector", "mysql-source"),
            ("MongoSource", "mongodb-source"),
            ("JdbcSink", "jdbc-sink"),
            (" S3SinkConnector ", "s3-sink"),
            ("Hdfs3Sink", "s3-sink"),
            ("OpenSearchSink", "search-sink"),
        ] {
            let error = refusal(without_features, class).unwrap();
            assert!(
                error.contains(&format!("`{feature}`: run `cargo build --release`")),
                "{error}"
            );
        }
    }

    #[test]
    fn the_table_has_every_class_that_a_feature_adds() {
        let unknown = refusal(worker, "Unknown").unwrap();
        for class in unknown.split_once("; it has ").unwrap().1.split(", ") {
            assert_eq!(refusal(worker, class), None);
            let error = refusal(without_features, class);
            assert!(error.is_none_or(|it| it.contains("lacks the feature")), "{class}");
        }
    }
}
