//! The settings of `ksql-server.properties`. These tests connect to nothing.

use headwater_sql::SqlConfig;

fn read(lines: &str) -> Result<SqlConfig, String> {
    let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
    SqlConfig::from_properties(pairs.map(|(name, value)| (name.into(), value.into())).collect())
        .map_err(|error| error.to_string())
}

#[test]
fn a_usual_file_is_taken() {
    let file = "listeners=http://127.0.0.1:8088
                bootstrap.servers=127.0.0.1:9092
                compression.type=snappy
                ksql.logging.processing.topic.auto.create=true
                ksql.logging.processing.rows.include=true
                ksql.schema.registry.url=http://127.0.0.1:8081
                ksql.connect.url=http://127.0.0.1:8083,http://127.0.0.1:8084
                ksql.advertised.listener=http://127.0.0.1:8088
                ksql.streams.auto.offset.reset=earliest
                ksql.streams.num.standby.replicas=1
                ksql.streams.producer.delivery.timeout.ms=2147483647
                ksql.hidden.topics=^_.*
                ksql.extension.dir=/etc/ksqldb/ext
                ksql.resource.extension.class=io.confluent.ksql.security.license.KsqlLicenseValidatorExtension
                ksql.streams.processing.guarantee=exactly_once
                ksql.streams.topology.optimization=all
                ksql.streams.producer.interceptor.classes=io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor
                ksql.streams.consumer.confluent.monitoring.interceptor.sasl.mechanism=PLAIN
                ksql.streams.topic.min.insync.replicas=2";
    read(file).unwrap();
}

#[test]
fn a_setting_that_cannot_be_honoured_is_named() {
    for (line, named) in [
        ("listeners=http://0.0.0.0:8088", "authentication.method"),
        ("ksql.internal.listener=http://0.0.0.0:8099", "authentication.method"),
        ("ksql.security.extension.class=a.B", "Java"),
        ("ksql.resource.extension.class=io.confluent.License,a.B", "Java"),
        ("ksql.streams.consumer.interceptor.classes=a.B", "interceptor.classes"),
        ("ksql.query.pull.max.qps=5", "rates"),
        ("ksql.readonly.topics=(a|b)", "ksql.readonly.topics"),
        ("ksql.service.id=a/b", "ksql.service.id"),
        ("ksql.streams.num.stream.thread=2", "num.stream.threads"),
        ("ksql.streams.auto.offset.reset=never", "earliest or latest"),
        ("ksql.internal.topic.replicas=0", "ksql.internal.topic.replicas"),
        ("ksql.access.validator.enable=on\nauthorization.enabled=false", "contradicts"),
        ("ksql.super.users=ada", "write User:ada"),
        ("ksql.connect.url=http://a:hush@127.0.0.1:8083", "ksql.connect.url"),
    ] {
        let error = read(line).unwrap_err();
        assert!(error.contains(named) && !error.contains("hush"), "{line}: {error}");
    }
}
