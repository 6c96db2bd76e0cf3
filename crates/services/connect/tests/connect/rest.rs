//! Plays the requests of `rest_answers.txt`, and expects the answers of Java's worker.
#![cfg(test)]

use crate::support::{PATIENCE, broker, call, put, until_states, worker};
use headwater_broker::testing::TestBroker;
use headwater_client::internal::http::Call;
use headwater_connect::internal::advise_if_missing;
use headwater_connect::{
    Connector, Error, Json, Kind, RunningWorker, Setting, Settings, Source, SourceContext,
    async_trait, json,
};
use headwater_harness::wait::until_equal;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const SOURCE: &str = r#""connector.class":"FileStreamSource","file":"$FOLDER/in","topic":"lines""#;
const SINK: &str = r#""connector.class":"FileStreamSink","file":"$FOLDER/out","topics":"lines""#;

/// A worker's answer waits so long for the statuses of its change, and a change of offsets waits longer for the tasks.
const STALL: Duration = Duration::from_secs(5);

/// A source with a password.
struct Vault;

impl Connector for Vault {
    fn classes(&self) -> &'static [&'static str] {
        &["test.Vault"]
    }

    fn settings(&self) -> &'static [Setting] {
        const PIN: Setting = Setting::new("pin", Kind::Password, "").also(&["code"]);
        &[PIN]
    }
}

#[async_trait]
impl Source for Vault {
    async fn run(&self, _: &Settings, _: &dyn SourceContext) -> Result<(), Error> {
        std::future::pending().await
    }
}

async fn start(kafka: &TestBroker, folder: &TempDir) -> RunningWorker {
    let settings = format!("file.connectors.allowed.paths={}", folder.path().display());
    worker(kafka, &settings).with(Vault).start().await.unwrap()
}

/// Sends `METHOD PATH [BODY]`.
async fn ask(worker: &RunningWorker, request: &str) -> (u16, Json) {
    let mut words = request.splitn(3, ' ');
    let (method, url) = (words.next().unwrap(), worker.url() + words.next().unwrap());
    let body = words.next().unwrap_or_default().into();
    let call = Call { method, body, timeout: PATIENCE, ..Call::get(&url) };
    let answer = call.send().await.unwrap();
    let text = if answer.body.is_empty() { b"null" } else { &answer.body[..] };
    (answer.status, serde_json::from_slice(text).unwrap())
}

/// The head of `rest_answers.txt` has the rules.
fn fits(expected: &Json, ours: &Json) -> bool {
    match (expected, ours) {
        (Json::String(any), _) if any == "?" => true,
        (Json::String(any), Json::String(_)) if any == "*" => true,
        (Json::String(any), Json::Number(_)) if any == "#" => true,
        (Json::Array(some), Json::Array(ours)) if some.first().is_some_and(|it| it == "...") => {
            some[1..].iter().all(|item| ours.iter().any(|ours| fits(item, ours)))
        }
        (Json::Array(all), Json::Array(ours)) => {
            all.len() == ours.len() && all.iter().zip(ours).all(|(item, ours)| fits(item, ours))
        }
        (Json::Object(members), Json::Object(ours)) => {
            members.iter().all(|(name, it)| ours.get(name).is_some_and(|ours| fits(it, ours)))
        }
        _ => expected == ours,
    }
}

/// The last of `workers` gets the requests.
async fn play(workers: usize) {
    let (kafka, folder) = (broker(), TempDir::new().unwrap());
    std::fs::write(folder.path().join("in"), "a\nb\n").unwrap();
    let mut running = Vec::new();
    for _ in 0..workers {
        running.push(start(&kafka, &folder).await);
    }
    let worker = running.iter().max_by_key(|it| !it.is_leader()).unwrap();
    let script = include_str!("rest_answers.txt").replace("$SOURCE", SOURCE).replace("$SINK", SINK);
    let script = script.replace("$FOLDER", folder.path().to_str().unwrap());
    let lines: Vec<&str> =
        script.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    assert!(lines.len() > 200);
    let (mut differences, mut has_stalled) = (Vec::new(), false);
    for pair in lines.chunks(2) {
        let (status, body) = pair[1].trim().split_once(' ').unwrap_or((pair[1].trim(), "null"));
        let expected: (u16, Json) = (status.parse().unwrap(), serde_json::from_str(body).unwrap());
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let ours = ask(worker, pair[0].trim_start_matches('~')).await;
            has_stalled |= asked.elapsed() >= STALL;
            if ours.0 == expected.0 && fits(&expected.1, &ours.1) {
                break;
            }
            let may_lag = pair[0].starts_with("GET") || pair[0].contains("/offsets");
            if !(pair[0].starts_with('~') || (has_stalled && may_lag)) || began.elapsed() > PATIENCE
            {
                differences.push(format!("{}\n{}\n  {} {}", pair[0], pair[1], ours.0, ours.1));
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_answers_as_javas_worker() {
    play(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_answers_as_javas_worker() {
    play(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_are_hidden_warnings_are_shown_and_a_name_may_hold_a_slash() {
    let (kafka, folder) = (broker(), TempDir::new().unwrap());
    let worker = start(&kafka, &folder).await;
    let config = json!({"connector.class": "Vault", "name": "a/b", "pin": "hunter2", "code": "hunter3", "pim": "hunter4"});
    let (_, validated) =
        ask(&worker, &format!("PUT /connector-plugins/Vault/config/validate {config}")).await;
    let pin = json!({"error_count": 0, "configs": ["...", {"value": {"name": "pin", "value": "[hidden]"}}]});
    assert!(fits(&pin, &validated) && !validated.to_string().contains("hunter"), "{validated}");

    assert_eq!(ask(&worker, &format!("PUT /connectors/a%2Fb/config {config}")).await.0, 201);
    let (_, status) = ask(&worker, "GET /connectors/a%2Fb/status").await;
    assert_eq!(status["warnings"], json!(["pim: it is unknown and ignored; did you mean pin?"]));
    let control = r#"PUT /connectors/a%0Ab/config {"connector.class":"Vault"}"#;
    assert_eq!(ask(&worker, control).await.0, 400);
    assert_eq!(ask(&worker, "GET /connectors/%FF").await.0, 400);
    worker.shutdown().await;
}

#[tokio::test]
async fn every_request_for_a_missing_connector_gets_the_programs_advice() {
    let broker = broker();
    let full = worker(&broker, "").with(Vault).start().await.unwrap();
    put(&full, "stored", "connector.class=Vault").await;
    until_states(&full, "stored", "RUNNING RUNNING").await;
    full.shutdown().await;

    let mut small = worker(&broker, "");
    advise_if_missing(&mut small, &["test.Vault"], "build it".to_owned());
    let small = small.start().await.unwrap();
    let config = json!({"connector.class": "Vault"});
    for (line, body, status) in [
        ("POST /connectors", json!({"name": "new", "config": config}), 400),
        ("PUT /connector-plugins/Vault/config/validate", config, 500),
        ("GET /connectors/stored/status", Json::Null, 200),
    ] {
        let advised = async || {
            let (status, answer) = call(&small, line, body.clone()).await;
            (line, status, answer.to_string().contains("no connector Vault; build it"))
        };
        until_equal((line, status, true), advised).await;
    }
    small.shutdown().await;
}
