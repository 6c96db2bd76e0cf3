//! Wrong settings, missing rights and the settings that protect files.

use crate::proxy::{Fate, Proxy};
use crate::{AIVEN, SERVER, client, context, from_json, open_with, partition, settings};
use headwater_connector::{Connector, Sink};
use headwater_s3_sink::S3Sink;
use object_store::ObjectStoreExt;

async fn findings(port: u16, pairs: &str) -> String {
    let findings = S3Sink::default().validate(&settings(port, pairs)).await;
    findings.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn a_wrong_setting_is_named_before_any_request() {
    let proxy = Proxy::start(|_, _| Fate::Drop).await;
    let timed = "partitioner.class=TimeBasedPartitioner partition.duration.ms=1";
    for (pairs, name) in [
        ("format.class=my.Format", "format.class"),
        ("partitioner.class=my.Partitioner", "partitioner.class"),
        ("partitioner.class=FieldPartitioner", "partition.field.name"),
        ("partitioner.class=TimeBasedPartitioner path.format=YYYY", "partition.duration.ms"),
        (&format!("{timed} path.format=year=YYYY"), "path.format"),
        (&format!("{timed} path.format=MMM locale=de-DE"), "path.format"),
        ("timezone=Mars/Olympus", "timezone"),
        ("timestamp.extractor=my.Extractor", "timestamp.extractor"),
        ("topics.dir=a/../b", "topics.dir"),
        ("behavior.on.null.values=write", "behavior.on.null.values"),
        ("s3.ssl.truststore.certificates=ca.pem", "s3.ssl.truststore.certificates"),
        (&format!("{AIVEN} file.name.template={{{{key}}}}"), "file.name.template"),
        (&format!("{AIVEN} aws.s3.prefix={{{{other}}}}"), "aws.s3.prefix"),
        (&format!("{AIVEN} format.output.fields=key,valeu"), "format.output.fields"),
    ] {
        let text = findings(proxy.port, pairs).await;
        assert!(text.starts_with(&format!("{name}: ")), "{pairs}: {text}");
    }
    assert!(proxy.heads.lock().await.is_empty());
}

#[tokio::test]
async fn an_answer_gives_its_cure_and_no_secret() {
    for (status, code, expected, is_transient) in [
        (403, "AccessDenied", "allow s3:PutObject", false),
        (404, "NoSuchBucket", "create the bucket", false),
        (301, "PermanentRedirect", "check s3.region", false),
        (400, "AuthorizationHeaderMalformed", "check s3.region", false),
        (400, "RequestTimeout", "400 RequestTimeout", true),
        (503, "SlowDown", "503 SlowDown", true),
    ] {
        let proxy = Proxy::start(move |_, _| Fate::Answer(status, code)).await;
        let settings = settings(proxy.port, "s3.retry.backoff.ms=1");
        let error = S3Sink::default().start(&settings, context()).await.err().unwrap();
        let text = error.to_string();
        assert!(text.contains(expected) && !text.contains("hunter2"), "{text}");
        assert_eq!(error.is_transient(), is_transient, "{text}");
    }
}

#[tokio::test]
#[ignore = "needs S3"]
async fn validate_checks_the_login_the_rights_and_the_conditions() {
    assert_eq!(findings(SERVER.port(), "topics.dir=validate").await, "");
    let wrong = findings(SERVER.port(), "aws.secret.access.key=wrong").await;
    assert!(wrong.ends_with("check aws.access.key.id and aws.secret.access.key"), "{wrong}");
    let answering = async |part: &'static str, status| {
        let fate = move |_, head: &str| match head.contains(part) {
            true => Fate::Answer(status, "AccessDenied"),
            false => Fate::Pass,
        };
        Proxy::start(fate).await.port
    };
    let text = findings(answering("GET /", 403).await, "topics.dir=validate").await;
    assert!(text.contains("allow s3:GetObject"), "{text}");
    for status in [200, 501] {
        let port = answering("\nif-match", status).await;
        let text = findings(port, "topics.dir=validate s3.part.retries=0").await;
        assert!(text.ends_with("set s3.conditional.writes=false"), "{text}");
        assert_eq!(findings(port, "topics.dir=validate s3.conditional.writes=false").await, "");
    }
}

#[tokio::test]
#[ignore = "needs S3"]
async fn a_login_that_may_not_list_or_delete_is_enough() {
    // The fifth request reads the missing record.
    let fate = |number, head: &str| match number == 4
        || head.contains("list-type")
        || head.contains("delete")
    {
        true => Fate::Answer(403, "AccessDenied"),
        false => Fate::Pass,
    };
    let proxy = Proxy::start(fate).await;
    let pairs = "topics.dir=rights flush.size=1 s3.ssea.name=AES256 s3.acl.canned=bucket-owner-full-control";
    let (mut task, next) = open_with(proxy.port, pairs, context()).await;
    task.put(&from_json(&["1"])).await.unwrap();
    assert_eq!((next, open_with(proxy.port, pairs, context()).await.1), (None, Some(1)));
    let heads = proxy.heads.lock().await;
    let start = heads.iter().find(|it| it.contains("?uploads")).unwrap();
    assert!(start.contains("x-amz-server-side-encryption: AES256"), "{start}");
    assert!(start.contains("x-amz-acl: bucket-owner-full-control"), "{start}");
}

#[tokio::test]
#[ignore = "needs S3"]
async fn a_record_of_another_version_stops_the_task() {
    let record = r#"{"version":2,"generation":0,"next":5,"uploads":[]}"#;
    client().put(&"version/_headwater/c/t/0.commit".into(), record.into()).await.unwrap();
    let settings = settings(SERVER.port(), "topics.dir=version");
    let mut task = S3Sink::default().start(&settings, context()).await.unwrap();
    let error = task.open(&[partition()]).await.unwrap_err();
    assert!(!error.is_transient() && error.to_string().contains("version 1"), "{error}");
}
