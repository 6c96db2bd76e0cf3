//! No answer has a connector's secrets, and a caller cannot send them or the worker's variables elsewhere.
#![cfg(test)]

use crate::support::{ask, broker, call, properties, put, worker};
use headwater_broker::testing::TestBroker;
use headwater_connect::{
    Connector, Error, Finding, Json, Kind, Properties, RunningWorker, Setting, Settings, Source,
    SourceContext, async_trait, json,
};
use headwater_harness::wait::until_equal;
use parking_lot::Mutex;
use std::sync::Arc;

const CONFIG: &str =
    "connector.class=Login name=c host=a pin=hunter-pin url=db://ada:hunter-url@a/shop
    extra.api.key=hunter-undeclared value.converter=Json value.converter.schemas.enable=false
    signal.consumer.sasl.password=hunter-client";
const PUT: &str = "PUT /connectors/c/config";
const PATCH: &str = "PATCH /connectors/c/config";
const VALIDATE: &str = "PUT /connector-plugins/Login/config/validate";

/// A source whose error quotes its whole config.
#[derive(Clone, Default)]
struct Login {
    started: Arc<Mutex<Vec<Properties>>>,
    validated: Arc<Mutex<Vec<Properties>>>,
}

#[async_trait]
impl Connector for Login {
    fn classes(&self) -> &'static [&'static str] {
        &["Login"]
    }

    fn settings(&self) -> &'static [Setting] {
        const TABLE: &[Setting] = &[
            Setting::new("pin", Kind::Password, ""),
            Setting::text("host", ""),
            Setting::text("url", ""),
            Setting::text("mark", ""),
            Setting::ignored("extra.*"),
        ];
        TABLE
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        self.validated.lock().push(settings.given().clone());
        Vec::new()
    }
}

#[async_trait]
impl Source for Login {
    async fn run(&self, settings: &Settings, _: &dyn SourceContext) -> Result<(), Error> {
        self.started.lock().push(settings.given().clone());
        Err(Error::fatal(format_args!("no luck with {:?}", settings.given())))
    }
}

impl Login {
    async fn start(&self, broker: &TestBroker, settings: &str) -> RunningWorker {
        worker(broker, settings).with(self.clone()).start().await.unwrap()
    }

    async fn until_started_with(&self, config: &str) {
        until_equal(Some(properties(config)), async || self.started.lock().last().cloned()).await;
    }
}

/// The answer to a request that must succeed, and must have no secret.
async fn accepted(worker: &RunningWorker, line: &str, body: Json) -> Json {
    let (status, answer) = call(worker, line, body).await;
    assert!(status < 300 && !answer.to_string().contains("hunter"), "{line}: {status} {answer}");
    answer
}

fn changed(config: &Json, changes: &str) -> Json {
    let mut config = config.clone();
    for (name, value) in properties(changes) {
        config[name] = value.into();
    }
    config
}

/// A replacement, a patch and a validation all refuse these changes.
async fn assert_refused(worker: &RunningWorker, changes: &str, reason: &str) {
    let whole = changed(&ask(worker, "GET /connectors/c/config").await, changes);
    for (line, body, expected) in [
        (PUT, whole.clone(), 400),
        (PATCH, json!(properties(changes)), 400),
        (VALIDATE, whole, 200),
    ] {
        let (status, answer) = call(worker, line, body).await;
        let text = answer.to_string();
        assert!(status == expected && text.contains(reason), "{line} {changes}: {status} {text}");
        assert!(!text.contains("hunter"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_answer_has_a_secret_and_a_placeholder_keeps_it_at_its_address() {
    let (broker, login) = (broker(), Login::default());
    let workers = [login.start(&broker, "").await, login.start(&broker, "").await];
    let follower = workers.iter().max_by_key(|it| !it.is_leader()).unwrap();
    let creation = json!({"name": "c", "config": properties(CONFIG)});
    let shown = accepted(follower, "POST /connectors", creation).await["config"].take();
    let hidden = "pin=[hidden] url=db://ada:[hidden]@a/shop extra.api.key=[hidden]
        signal.consumer.sasl.password=[hidden]";
    assert_eq!(shown, changed(&json!(properties(CONFIG)), hidden));
    let has_failed = async || {
        ask(follower, "GET /connectors/c/status").await.to_string().contains("no luck with")
    };
    until_equal(true, has_failed).await;
    for path in ["/c", "/c/config", "/c/tasks", "/c/status", "/c/tasks/0/status", "?expand=info"] {
        let answer = accepted(follower, &format!("GET /connectors{path}"), Json::Null).await;
        assert!(answer.to_string().contains("[hidden]"), "{path}: {answer}");
    }

    assert_eq!(accepted(follower, VALIDATE, shown.clone()).await["error_count"], 0);
    assert_eq!(login.validated.lock().last(), Some(&properties(CONFIG)));
    accepted(follower, PUT, changed(&shown, "mark=1")).await;
    login.until_started_with(&format!("{CONFIG} mark=1")).await;
    accepted(follower, PATCH, json!({"mark": "2", "pin": "[hidden]"})).await;
    login.until_started_with(&format!("{CONFIG} mark=2")).await;

    assert_refused(follower, "host=b", "send the secret again, because host has changed").await;
    assert_refused(follower, "url=db://ada:[hidden]@b/shop", "send the secret itself").await;
    assert_refused(follower, "mark=[hidden]", "send the secret itself").await;
    let copy = json!({"name": "copy", "config": changed(&shown, "name=copy")});
    assert_eq!(call(follower, "POST /connectors", copy).await.0, 400);
    assert!(login.validated.lock().iter().all(|it| it["host"] == "a" && it["pin"] == "hunter-pin"));

    let moved = "host=b pin=hunter-2 url=db://ada:hunter-3@b/shop extra.api.key=hunter-4";
    accepted(follower, PATCH, json!(properties(moved))).await;
    login.until_started_with(&format!("{CONFIG} mark=2 {moved}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_connector_keeps_its_variables_and_gains_none() {
    let (broker, login) = (broker(), Login::default());
    let config = "connector.class=Login name=c host=a pin=${env:PATH}";
    let resolved = |mark: &str| {
        let mut config = properties(&format!("{config} {mark}"));
        config.insert("pin".to_owned(), std::env::var("PATH").unwrap());
        Some(config)
    };
    // This worker stores the same record as release 0.1.4.
    let listed = "config.providers=env config.providers.env.class=EnvVarConfigProvider";
    let earlier = login.start(&broker, listed).await;
    put(&earlier, "c", config).await;
    earlier.shutdown().await;

    login.started.lock().clear();
    let worker = login.start(&broker, "").await;
    until_equal(resolved(""), async || login.started.lock().last().cloned()).await;
    assert_eq!(ask(&worker, "GET /connectors/c/config").await, json!(properties(config)));
    put(&worker, "c", &format!("{config} mark=1")).await;
    until_equal(resolved("mark=1"), async || login.started.lock().last().cloned()).await;

    assert_refused(&worker, "pin=${env:HOME}", "rename the variable to CONNECTOR_HOME").await;
    assert_refused(&worker, "mark=${env:PATH}", "rename the variable to CONNECTOR_PATH").await;
    assert_refused(&worker, "host=b", "host has changed, and the worker offers").await;
    assert_refused(&worker, "mark=${env:CONNECTOR_UNSET}", "has no text in the environment").await;
    let creation =
        |name: &str| json!({"name": name, "config": properties(&format!("{config} name={name}"))});
    assert_eq!(call(&worker, "POST /connectors", creation("new")).await.0, 400);
    assert_eq!(call(&worker, "POST /connectors", creation("c")).await.0, 409);
    worker.shutdown().await;
}
