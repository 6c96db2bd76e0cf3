//! Wrong settings, missing permissions and the settings that protect files.

use crate::proxy::{Fate, Proxy};
use crate::{AIVEN, client, context, files, from_json, open_with, partition, port, settings};
use headwater_connector::{Connector, Sink};
use headwater_s3_sink::S3Sink;
use object_store::ObjectStoreExt;
use object_store::aws::AwsAuthorizer;
use object_store::client::{HttpConnector, HttpRequest, HttpRequestBody, ReqwestConnector};

on_both_servers!(
    validate_checks_the_login_the_permissions_and_the_conditions,
    a_record_of_another_version_stops_the_task,
    a_connection_that_is_closed_after_a_failed_condition_does_no_harm,
    files_get_checksums_and_tags,
    a_server_that_refuses_quoted_tags_gets_bare_ones_or_fails_the_task,
);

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
        (
            "s3.object.tagging=true s3.object.tagging.key.value.pairs=a",
            "s3.object.tagging.key.value.pairs",
        ),
        ("topics.dir=a/../b", "topics.dir"),
        ("behavior.on.null.values=write", "behavior.on.null.values"),
        ("s3.ssl.truststore.certificates=ca.pem", "s3.ssl.truststore.certificates"),
        (&format!("{AIVEN} file.name.template={{{{topic}}}}"), "file.name.template"),
        (&format!("{AIVEN} aws.s3.prefix={{{{other}}}}"), "aws.s3.prefix"),
        (&format!("{AIVEN} format.output.fields=key,valeu"), "format.output.fields"),
    ] {
        let text = findings(proxy.port, pairs).await;
        assert!(text.starts_with(&format!("{name}: ")), "{pairs}: {text}");
    }
    assert!(proxy.heads.lock().await.is_empty());
}

#[tokio::test]
async fn an_answer_gives_its_fix_and_no_secret() {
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

async fn validate_checks_the_login_the_permissions_and_the_conditions() {
    assert_eq!(findings(port(), "topics.dir=validate").await, "");
    let wrong = findings(port(), "aws.secret.access.key=wrong").await;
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
        || head.starts_with("HEAD")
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

async fn a_record_of_another_version_stops_the_task() {
    let record = r#"{"version":2,"generation":0,"next":5,"uploads":[]}"#;
    client().put(&"version/_headwater/c/t/0.commit".into(), record.into()).await.unwrap();
    let settings = settings(port(), "topics.dir=version");
    let mut task = S3Sink::default().start(&settings, context()).await.unwrap();
    let error = task.open(&[partition()]).await.unwrap_err();
    assert!(!error.is_transient() && error.to_string().contains("version 1"), "{error}");
}

async fn a_connection_that_is_closed_after_a_failed_condition_does_no_harm() {
    // The third request gets the status 412.
    let proxy = Proxy::start(|number, _| if number == 3 { Fate::Reset } else { Fate::Pass }).await;
    assert_eq!(findings(proxy.port, "topics.dir=reset").await, "");
    for _ in 0..20 {
        assert_eq!(findings(port(), "topics.dir=reset s3.retry.backoff.ms=1").await, "");
    }
}

async fn a_server_that_refuses_quoted_tags_gets_bare_ones_or_fails_the_task() {
    for (refused, folder) in [("\nif-match: \"", "bare"), ("\nif-match: ", "no-tag")] {
        let fate = move |_, head: &str| match head.contains(refused) {
            true => Fate::Answer(412, "PreconditionFailed"),
            false => Fate::Pass,
        };
        let proxy = Proxy::start(fate).await;
        let pairs = format!("topics.dir={folder} flush.size=2");
        let (mut task, _) = open_with(proxy.port, &pairs, context()).await;
        let put = task.put(&from_json(&["1", "2"])).await;
        if folder == "bare" {
            put.unwrap();
            assert_eq!(files(folder).await["t/partition=0/t+0+0000000000.json"], "1\n2\n");
        } else {
            let error = put.unwrap_err();
            assert!(!error.is_transient() && error.to_string().contains("If-Match"), "{error}");
        }
    }
}

async fn files_get_checksums_and_tags() {
    let proxy = Proxy::start(|_, _| Fate::Pass).await;
    let tagging = "s3.object.tagging=true s3.object.tagging.key.value.pairs=team:data";
    let pairs = format!(
        "topics.dir=tags flush.size=2 s3.send.digest=true {tagging} s3.object.behavior.on.tagging.error=fail"
    );
    let (mut task, _) = open_with(proxy.port, &pairs, context()).await;
    task.put(&from_json(&["1", "2"])).await.unwrap();
    assert_eq!(files("tags").await["t/partition=0/t+0+0000000000.json"], "1\n2\n");
    for head in proxy.heads.lock().await.iter().filter(|it| it.starts_with("PUT")) {
        assert!(head.contains("x-amz-checksum-sha256: "), "{head}");
    }
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    let path = "lake/tags/t/partition%3D0/t%2B0%2B0000000000.json?tagging=";
    *request.uri_mut() = format!("http://127.0.0.1:{}/{path}", port()).parse().unwrap();
    let keys = client().credentials().get_credential().await.unwrap();
    AwsAuthorizer::new(&keys, "s3", "us-east-1").try_authorize(&mut request, None).unwrap();
    let options = object_store::ClientOptions::new().with_allow_http(true);
    let answer = ReqwestConnector::default().connect(&options).unwrap().execute(request).await;
    let tags =
        String::from_utf8(answer.unwrap().into_body().bytes().await.unwrap().into()).unwrap();
    for (key, value) in
        [("startOffset", "0"), ("endOffset", "1"), ("recordCount", "2"), ("team", "data")]
    {
        assert!(tags.contains(&format!("<Key>{key}</Key><Value>{value}</Value>")), "{tags}");
    }

    let fate = |_, head: &str| match head.contains("?tagging") {
        true => Fate::Answer(403, "AccessDenied"),
        false => Fate::Pass,
    };
    let proxy = Proxy::start(fate).await;
    for (behavior, fails) in [("ignore", false), ("fail", true)] {
        let pairs = format!(
            "topics.dir=tags-{behavior} flush.size=1 {tagging} s3.object.behavior.on.tagging.error={behavior}"
        );
        let outcome =
            open_with(proxy.port, &pairs, context()).await.0.put(&from_json(&["1"])).await;
        assert_eq!(
            outcome.is_err_and(|it| it.to_string().contains("allow s3:PutObjectTagging")),
            fails
        );
    }
}

#[tokio::test]
#[ignore = "needs S3"]
async fn minio_takes_the_keys_of_an_assumed_role() {
    crate::IS_MINIO.set(true);
    let (bucket, sts) =
        (Proxy::start(|_, _| Fate::Pass).await, Proxy::start(|_, _| Fate::Pass).await);
    let role = |port| {
        format!(
            "aws.sts.role.arn=arn:aws:iam::1:role/r aws.sts.config.endpoint=http://127.0.0.1:{port}"
        )
    };
    let pairs = format!("topics.dir=role flush.size=1 {}", role(sts.port));
    open_with(bucket.port, &pairs, context()).await.0.put(&from_json(&["1"])).await.unwrap();
    assert_eq!((files("role").await.len(), sts.heads.lock().await.len()), (1, 1));
    assert!(bucket.heads.lock().await.iter().all(|it| it.contains("x-amz-security-token: ")));

    let denying = Proxy::start(|_, _| Fate::Answer(403, "AccessDenied")).await;
    let text = findings(port(), &role(denying.port)).await;
    assert!(text.contains("allow sts:AssumeRole") && !text.contains("hunter2"), "{text}");
}
