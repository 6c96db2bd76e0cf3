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
    use headwater_connect::internal::{check_new, tables};
    use headwater_connect::{Kind, Properties, Setting, Syntax};

    /// The lists whose items are no names. Their plugins check each item.
    const OTHER_LISTS: &str = "transforms predicates topic.creation.groups message.prefix.include.list \
        message.prefix.exclude.list snapshot.select.statement.overrides snapshot.collection.filter.overrides \
        skipped.operations signal.data.collection signal.enabled.channels field.renames converters table.whitelist \
        table.types incrementing.column.mapping timestamp.column.name timestamp.columns.mapping post.processor.chain \
        s3.object.tagging.key.value.pairs format.output.fields hdfs.webhdfs.urls iceberg.tables connection.url \
        topic.to.external.resource.mapping schema.registry.url table.fields.additional.placement \
        collection.fields.additional.placement";

    /// The values that look right for a setting, and cannot do what they say.
    fn near_misses(setting: &Setting) -> Vec<String> {
        let is_list = setting.kind == Kind::List;
        let is_number = matches!(setting.kind, Kind::Int | Kind::Long);
        let word = setting.default.or(setting.choices.first().copied()).unwrap_or("1");
        let forms: &[&str] = match setting.syntax {
            _ if setting.kind == Kind::Password => &[],
            _ if is_number || setting.kind == Kind::Boolean => &["@,@", "@ @", "*", "@ # note"],
            _ if !is_list && !setting.choices.is_empty() => &["@,@", "@ @", "*", "@ # note"],
            Syntax::Literal => &[],
            Syntax::Name | Syntax::Topic if is_list => &["a b", "a*", "a;b", "a # note"],
            Syntax::Name => &["a,b", "a*", "a # note"],
            Syntax::Topic | Syntax::TopicPart => &["a,b", "a b", "a*", "a # note"],
            Syntax::TopicPattern => &["a,b", "a b", "a # note"],
            Syntax::Pattern | Syntax::Wildcard => &["a b", "a # note"],
            _ => {
                // A new list needs a syntax.
                let is_known = OTHER_LISTS.split(' ').any(|it| it == setting.name);
                if is_list && !is_known { &["a b"] } else { &["a # note"] }
            }
        };
        forms.iter().map(|form| form.replace('@', word)).collect()
    }

    #[test]
    fn the_near_misses_of_each_setting_are_refused() {
        let worker = worker(WorkerConfig::from_properties(Properties::new()).unwrap());
        let (mut accepted, mut count) = (Vec::new(), 0);
        for (role, class, table) in tables(&worker) {
            let (start, prefix) = match role {
                "source" | "sink" => ("connector.class=", ""),
                "converter" => ("value.converter=", "value.converter."),
                "header_converter" => ("header.converter=", "header.converter."),
                "transformation" => ("transforms=t transforms.t.type=", "transforms.t."),
                _ => ("predicates=t predicates.t.type=", "predicates.t."),
            };
            let lines = format!("name=c connector.class=FileStreamSource {start}{class}");
            let base = lines.split(' ').filter_map(|it| it.split_once('='));
            let base: Properties = base.map(|(name, it)| (name.into(), it.into())).collect();
            // A round has one near miss of each setting, so a few checks cover the table.
            let mut rounds = vec![Properties::new(); 7];
            let is_fixed =
                |it: &&Setting| it.is_ignored || it.is_refused || it.name == "connector.class";
            for setting in table.iter().filter(|it| !is_fixed(it)) {
                let own = setting.name.replace('*', "1");
                let name = format!("{prefix}{own}");
                let other_level = if prefix.is_empty() {
                    format!("connect.{own}")
                } else {
                    format!("transforms.u.{own}")
                };
                let mut names = vec![other_level, format!("{prefix}x{own}")];
                // An unused credential changes no result.
                names.retain(|it| !headwater_settings::is_secret(it) && !it.contains("user"));
                names.retain(|it| {
                    !table.iter().any(|row| row.has_name(it.trim_start_matches(prefix)))
                });
                let values = near_misses(setting).into_iter().map(|value| (name.clone(), value));
                let misses = names.into_iter().map(|it| (it, "1".to_owned())).chain(values);
                rounds.iter_mut().zip(misses).for_each(|(round, miss)| round.extend([miss]));
            }
            for round in rounds {
                let errors =
                    check_new(&worker, &base.clone().into_iter().chain(round.clone()).collect());
                count += round.len();
                let passed =
                    round.iter().filter(|(name, _)| errors.iter().all(|it| it.name != **name));
                accepted.extend(passed.map(|(name, value)| format!("{class}: {name}={value}")));
            }
        }
        assert!(count > 1_000 && accepted.is_empty(), "{count}:\n{}", accepted.join("\n"));
    }

    #[test]
    fn a_new_config_keeps_what_changes_no_result() {
        let given = Properties::from([("value.converter".into(), "JsonConverter".into())]);
        let worker = worker(WorkerConfig::from_properties(given).unwrap());
        let mask = "transforms=m transforms.m.type=MaskField$Value transforms.m.fields=a";
        for (lines, expected) in [
            ("database.password=a confluent.license= topic.creation.enable=true", ""),
            ("key.converter=StringConverter key.converter.schemas.enable=false", ""),
            ("value.converter.schema.registry.url=http://a", ""),
            ("value.converter.decimal.format=NUMERIC", "unless the connector also sets"),
            ("kafka.topic=b", "another name of kafka.topic"),
            ("iteration=1", "it is unknown; did you mean iterations?"),
            ("producer.linger.ms=1", "producer.override.linger.ms"),
            ("producer.override.linger.sm=1", "did you mean linger.ms?"),
            ("errors.deadletterqueue.topic.name=a", "only a sink"),
            ("topic.creation.big.partitions=9", "does not list its group"),
            (mask, ""),
            (&format!("{mask} transforms=,"), "does not list its alias"),
            (
                &format!("{mask} predicates=p predicates.p.type=RecordIsTombstone"),
                "no transform uses p",
            ),
        ] {
            let all = format!("name=c connector.class=GeneratorConnector topic=a {lines}");
            let pairs = all.split(' ').filter_map(|it| it.split_once('='));
            let errors =
                check_new(&worker, &pairs.map(|(name, it)| (name.into(), it.into())).collect());
            let said = headwater_settings::joined(&errors);
            assert!(
                said.contains(expected) && said.is_empty() == expected.is_empty(),
                "{lines}: {said}"
            );
        }
    }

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
