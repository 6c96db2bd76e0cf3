//! The check of a connector's config.

use super::{Rig, properties};

#[tokio::test(flavor = "multi_thread")]
async fn each_error_names_its_setting() {
    let rig = Rig::new("connector.client.config.override.policy=Principal").await;
    let cases = [
        ("", "connector.class"),
        ("connector.class=Numbers count=x tasks.max=0", "tasks.max count"),
        ("connector.class=Numbers value.converter=a.B", "value.converter"),
        ("connector.class=Numbers producer.override.acks=1", "producer.override.acks"),
        ("connector.class=Numbers producer.override.security.protocol=PLAINTEXT", ""),
        ("connector.class=Numbers exactly.once.support=required", "exactly.once.support"),
        ("connector.class=Numbers transaction.boundary=connector", "transaction.boundary"),
        ("connector.class=Numbers offsets.storage.topic=own", "offsets.storage.topic"),
        ("connector.class=Numbers offsets.storage.topic=connect-offsets", ""),
        (
            "connector.class=Numbers topic.creation.default.partitions=1",
            "topic.creation.default.replication.factor",
        ),
        ("connector.class=Table", "topics"),
        ("connector.class=Table topics=a topics.regex=b", "topics"),
        ("connector.class=Table topics.regex=a)(b", "topics.regex"),
        (
            "connector.class=Table topics.regex=.* errors.deadletterqueue.topic.name=a",
            "errors.deadletterqueue.topic.name",
        ),
    ];
    for (config, wanted) in cases {
        let errors = rig.runtime.check(&properties(&format!("name=c {config}"))).errors;
        let names: Vec<_> = errors.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names.join(" "), wanted, "{config}: {errors:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_settings_warn_and_findings_hide_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("values");
    std::fs::write(&file, "word=swordfish\n").unwrap();
    let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
    let rig = Rig::new(&format!("config.providers=file config.providers.file.class={class}")).await;
    let config = |more: &str| properties(&format!("name=c connector.class=Numbers {more}"));
    let idle = "cuont=1 producer.override.linger.sm=1 value.converter.schemas.enable=true";
    let checked = rig.runtime.validate(&config(idle)).await;
    assert_eq!((checked.errors.len(), checked.warnings.len()), (0, 3), "{checked:?}");
    let provided = format!("count=1${{file:{}:word}}", file.display());
    for secret in ["login=swordfish", &provided] {
        let errors = rig.runtime.validate(&config(secret)).await.errors;
        let message = &errors[0].message;
        assert!(message.contains("[hidden]") && !message.contains("swordfish"), "{message}");
    }
    assert_eq!(rig.runtime.tasks_count(&config("tasks.max=3")), Ok(1));
}

#[test]
fn a_check_rejects_what_a_start_rejects() {
    let directory = tempfile::tempdir().unwrap();
    let damaged = directory.path().join("offsets");
    std::fs::write(&damaged, "text").unwrap();
    let login = "schema.registry.url=http://registry schema.registry.basic.auth.user.info=hunter2";
    for (lines, expected) in [
        ("value.converter=a.B", "value.converter"),
        ("key.converter=AvroConverter", "key.converter.schema.registry.url"),
        (login, "USER:PASSWORD"),
        (&*format!("offset.storage.file.filename={}", damaged.display()), "damaged"),
        (
            &*format!("offset.storage.file.filename={}/a/b", directory.path().display()),
            "offset file",
        ),
    ] {
        let config = crate::WorkerConfig::from_properties(properties(lines)).unwrap();
        let error = crate::Worker::new(config).check_clients().unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{lines}: {error}");
    }
}

#[test]
fn a_check_passes_over_monitoring_interceptors_and_rejects_others() {
    let check = |class: &str| {
        let given = properties(&format!("consumer.interceptor.classes={class}"));
        crate::Worker::new(crate::WorkerConfig::from_properties(given).unwrap()).check_clients()
    };
    let monitor = "io.confluent.monitoring.clients.interceptor.MonitoringConsumerInterceptor";
    assert!(check(monitor).unwrap()[0].starts_with("consumer.interceptor.classes: Confluent's"));
    assert!(check(&format!("{monitor},a.Decrypt")).unwrap_err().contains("interceptor.classes"));
}
