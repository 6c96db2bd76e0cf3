//! Settings that take no effect: a new config is refused, and a stored one runs with a failing health check.
#![cfg(test)]

use crate::support::{PATIENCE, broker, call, put, until_states, worker};
use headwater_client::internal::http::Call;
use headwater_connect::{
    Connector, Error, Setting, Settings, Source, SourceContext, async_trait, json,
};
use headwater_harness::wait::until_equal;
use headwater_operations::cluster::health::{self, Options};

/// A source that declares all its settings only in its later release.
struct Idle {
    is_strict: bool,
}

impl Connector for Idle {
    fn classes(&self) -> &'static [&'static str] {
        &["test.Idle"]
    }

    fn settings(&self) -> &'static [Setting] {
        const MASK: Setting = Setting::text("mask", "");
        &[MASK]
    }

    fn declares_all_settings(&self) -> bool {
        self.is_strict
    }
}

#[async_trait]
impl Source for Idle {
    async fn run(&self, _: &Settings, _: &dyn SourceContext) -> Result<(), Error> {
        std::future::pending().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_config_runs_and_fails_the_health_check_until_it_is_corrected() {
    let (kafka, folder) = (broker(), tempfile::tempdir().unwrap());
    let settings = format!("file.connectors.allowed.paths={}", folder.path().display());
    let start = |is_strict| worker(&kafka, &settings).with(Idle { is_strict }).start();
    let earlier = start(false).await.unwrap();
    put(&earlier, "a", "connector.class=Idle maks=name").await;
    earlier.shutdown().await;

    let running = start(true).await.unwrap();
    until_states(&running, "a", "RUNNING RUNNING").await;
    let admin =
        headwater_client::AdminClient::from_properties([("bootstrap.servers", kafka.bootstrap())])
            .unwrap();
    let found = async || {
        let report = health::check(&admin, &Options::default()).await.unwrap();
        let ours = report.findings.into_iter().filter(|it| it.kind.starts_with("connector_"));
        ours.map(|it| format!("{:?} {}", it.severity, it.subjects.join(" "))).collect::<String>()
    };
    until_equal("Warning a (maks)", &found).await;
    for action in
        ["PUT /connectors/a/pause", "PUT /connectors/a/resume", "POST /connectors/a/restart"]
    {
        assert!(call(&running, action, json!(null)).await.0 < 300, "{action}");
    }
    put(&running, "a", "connector.class=Idle maks=name").await;
    let (status, answer) =
        call(&running, "PATCH /connectors/a/config", json!({"maks": "id"})).await;
    assert!(status == 400 && answer.to_string().contains("did you mean mask?"), "{answer}");

    let url = running.url() + "/connectors";
    let body = r#"{"name": "b", "config": {"connector.class": "Idle",
        "mask": "a",
        "mask": "b"}}"#;
    let answer =
        Call { body: body.into(), timeout: PATIENCE, ..Call::post(&url) }.send().await.unwrap();
    let text = String::from_utf8_lossy(&answer.body);
    assert!(
        answer.status == 400 && text.contains("mask has two values, in lines 2 and 3"),
        "{text}"
    );

    put(&running, "a", "connector.class=Idle mask=name").await;
    let file = folder.path().join("out");
    put(&running, "s", &format!("connector.class=FileStreamSink topics=later file={} consumer.override.allow.auto.create.topics=false", file.display())).await;
    until_equal("Advice s-0 (later)", &found).await;
    running.shutdown().await;
}
