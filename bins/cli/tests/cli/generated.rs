//! What `headwater generate`, `completions` and `profile` make: whether others can use it.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use crate::command_line::closed_port;
use crate::process::run_with_input;
use headwater_broker::testing::TestBroker;
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_harness::child::{RUN_TIME_MAX, TimeLimited};
use headwater_harness::wait::block_until;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

/// Only a failing test waits for this long.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn headwater(arguments: &[&str], profiles: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(arguments)
        .env_remove("HEADWATER_BOOTSTRAP_SERVER")
        .env_remove("HEADWATER_PROFILE")
        .env("HEADWATER_PROFILES", profiles)
        .finish()
}

fn printed(arguments: &[&str], profiles: &Path) -> String {
    let output = headwater(arguments, profiles);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Names of metrics in a text.
pub(crate) fn metrics(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("kafka_") || word.starts_with("headwater_")).collect()
}

/// Names of the metrics that a server declares. Each must have a help text, and so a row in the reference.
pub(crate) fn served_names(page: &str) -> BTreeSet<&str> {
    let after = |start: &str| -> BTreeSet<_> {
        page.lines().filter_map(|line| line.strip_prefix(start)?.split(' ').next()).collect()
    };
    assert_eq!(after("# TYPE "), after("# HELP "));
    after("# TYPE ")
}

/// `services.rs` looks for these metrics.
pub(crate) fn is_of_services(metric: &str) -> bool {
    let owner = metric.strip_prefix("headwater_").and_then(|rest| rest.split('_').next());
    matches!(owner, Some("platform" | "http" | "registry" | "connect" | "sql"))
}

/// `share_groups.rs` looks for these metrics.
pub(crate) fn is_of_share_groups(metric: &str) -> bool {
    metric.starts_with("headwater_sharegroup_")
}

pub(crate) fn served(address: SocketAddr) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(RUN_TIME_MAX)).unwrap();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    page
}

#[tokio::test]
async fn dashboard_and_alerts_ask_for_nothing_that_no_broker_has() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let config = ServerConfig::embedded()
        .set("metrics.listener", "127.0.0.1:0")
        .set("remote.log.storage.system.enable", "true")
        .set("remote.log.storage.url", url.as_str())
        .set("remote.log.manager.task.interval.ms", "100");
    let mut options = BrokerOptions::ephemeral().unwrap();
    options.server = config.build().unwrap();
    let broker = Broker::start(options).await.unwrap();
    // Some metrics exist only with a mirror that has a topic and a finding.
    let source = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let (nowhere, from, to) = (Path::new("/nonexistent"), source.bootstrap(), broker.bootstrap());
    printed(&["topic", "create", "copied", "taken", "-b", &from], nowhere);
    printed(&["topic", "create", "taken", "-b", &to], nowhere);
    printed(&["mirror", "create", "m", "--source", &from, "-b", &to], nowhere);
    // Another exists only while a tiered topic grows.
    let tiered = "--config=remote.storage.enable=true";
    printed(&["topic", "create", "tiered", tiered, "-b", &to], nowhere);
    let page = block_until(|| {
        let mut produce = Command::new(env!("CARGO_BIN_EXE_headwater"));
        produce.env_clear().env("HEADWATER_PROFILES", nowhere);
        assert_eq!(run_with_input(produce.args(["produce", "tiered", "-b", &to]), "x\n").0, 0);
        let page = served(broker.metrics_address().unwrap());
        let wanted = [
            "headwater_mirror_findings",
            "headwater_mirror_lag_offsets",
            "headwater_tier_seconds_until_full",
        ];
        if served_names(&page).is_superset(&wanted.into()) {
            return Ok(page);
        }
        Err(page)
    });
    let there = served_names(&page);

    let dashboard = printed(&["generate", "grafana", "--job", "brokers"], nowhere);
    let alerts = printed(&["generate", "alerts", "--job", "brokers"], nowhere);
    for text in [&dashboard, &alerts] {
        let mut missing = metrics(text);
        missing.retain(|name| {
            !there.contains(name) && !is_of_services(name) && !is_of_share_groups(name)
        });
        assert!(metrics(text).len() > 5 && missing.is_empty(), "{missing:?}");
    }
    assert!(alerts.contains("up{job=\"brokers\"} == 0"), "{alerts}");
    assert!(alerts.contains("up{job=\"brokers-services\"} == 0"), "{alerts}");
    let dashboard: serde_json::Value = serde_json::from_str(&dashboard).unwrap();
    let ids = dashboard["panels"].as_array().unwrap().iter().map(|panel| &panel["id"]);
    assert!(ids.zip(1..).all(|(id, number)| *id == number), "Grafana wants each once");
    broker.shutdown().await.unwrap();
    source.shutdown().await.unwrap();
}

/// Waits until a broker's metrics have a line with this start and this end.
async fn await_sample(broker: &TestBroker, start: &str, end: &str) {
    let (began, mut polls) = (Instant::now(), tokio::time::interval(POLL_INTERVAL));
    loop {
        let page = served(broker.metrics_address().unwrap());
        if page.lines().any(|line| line.starts_with(start) && line.ends_with(end)) {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "no line is {start}...{end}: {page}");
        polls.tick().await;
    }
}

#[tokio::test]
async fn a_mirror_reports_the_trouble_that_its_alerts_ask_for() {
    let source = TestBroker::start();
    let target = TestBroker::start_with([("metrics.listener", "127.0.0.1:0")]);
    let run = |broker: &TestBroker, line: &str, input: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.env_clear().env("HEADWATER_PROFILES", "/nonexistent");
        command.args(line.split(' ')).args(["-b", broker.bootstrap()]);
        let (code, out, errors) = run_with_input(&mut command, input);
        assert_eq!(code, 0, "{line}: {out}{errors}");
        out
    };
    let [failed, findings, lag, silence] = [
        "headwater_mirror_failed_partitions",
        "headwater_mirror_findings",
        "headwater_mirror_lag_offsets",
        "headwater_mirror_source_silence_seconds",
    ];
    let alerts = run(&target, "generate alerts", "");
    assert!(metrics(&alerts).is_superset(&[failed, findings, lag, silence].into()), "{alerts}");
    let kind = r#"kind="forgotten-producer"}"#;
    assert!(alerts.contains(kind), "{alerts}");

    run(&source, "topic create orders lost --partitions 1", "");
    let settings = format!(
        "--source {} --config mirror.sync.interval.ms=100 --config mirror.cutover.quiet.ms=0",
        source.bootstrap()
    );
    run(&target, &format!("mirror create old {settings}"), "");
    let of_old = |name: &str| format!(r#"{name}{{mirror="old""#);
    await_sample(&target, &of_old(lag), r#"topic="orders"} 0"#).await;
    await_sample(&target, &of_old(lag), r#"topic="lost"} 0"#).await;
    await_sample(&target, &of_old(silence), "").await;

    run(&target, "mirror stop old --topic orders --execute", "");
    run(&source, "produce orders", "late\n");
    await_sample(&target, &of_old(findings), &format!("{kind} 1")).await;
    run(&source, "topic delete lost", "");
    await_sample(&target, &of_old(findings), r#"kind="deleted-topic"} 1"#).await;
    await_sample(&target, &of_old(failed), r#"topic="lost"} 0"#).await;
    run(&source, "topic create lost --partitions 1", "");
    await_sample(&target, &of_old(failed), r#"topic="lost"} 1"#).await;
}

/// How the words of a command line may go on, as a shell asks by its script.
fn completed(words: &[&str], address: &str, profiles: &Path) -> Vec<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(["--", "headwater"])
        .args(words)
        .env("HEADWATER_COMPLETE", "fish")
        .env("HEADWATER_BOOTSTRAP_SERVER", address)
        .env("HEADWATER_PROFILES", profiles)
        .finish();
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().filter_map(|line| Some(line.split('\t').next()?.to_owned())).collect()
}

#[tokio::test]
async fn every_shell_completes_commands_and_names() {
    let nowhere = Path::new("/nonexistent");
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = printed(&["completions", shell], nowhere);
        assert!(script.contains("HEADWATER_COMPLETE"), "{shell}: {script}");
    }
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let address = broker.bootstrap();
    let commands = completed(&["group", "re"], &address, nowhere);
    assert_eq!(commands, ["reset-offsets"]);
    assert_eq!(completed(&["produce", "t", "--acks", "a"], &address, nowhere), ["all"]);
    assert_eq!(completed(&["produce", "t", "--compression", "z"], &address, nowhere), ["zstd"]);
    assert_eq!(completed(&["consume", "t", "--from", "b"], &address, nowhere), ["beginning"]);
    printed(&["topic", "create", "orders", "payments", "-b", &address], nowhere);
    assert_eq!(completed(&["consume", "o"], &address, nowhere), ["orders"]);
    // The command line's word on the cluster counts.
    let elsewhere = ["topic", "describe", "-b", &address, "p"];
    assert_eq!(completed(&elsewhere, "127.0.0.1:1", nowhere), ["payments"]);
    assert_eq!(completed(&["topic", "create", "o"], &address, nowhere), [""; 0]);
    assert_eq!(completed(&["consume", "o"], "127.0.0.1:1", nowhere), [""; 0], "and no error");
    let profiles = tempfile::NamedTempFile::new().unwrap();
    printed(&["profile", "set", "home", "-b", &address], profiles.path());
    assert_eq!(completed(&["profile", "use", ""], &address, profiles.path())[0], "home");
    broker.shutdown().await.unwrap();
}

#[test]
fn every_command_has_a_man_page() {
    let folder = tempfile::tempdir().unwrap();
    let pages = folder.path().join("man1");
    printed(&["manual", pages.to_str().unwrap()], Path::new("/nonexistent"));
    for (page, said) in [
        ("headwater.1", "topic"),
        ("headwater-topic-create.1", "partitions"),
        ("headwater-feature-list.1", "$ headwater feature list"),
    ] {
        let text = std::fs::read_to_string(pages.join(page)).unwrap();
        assert!(text.contains(".TH") && text.contains(said), "{page}: {text}");
    }
}

#[tokio::test]
async fn a_client_properties_says_where_the_cluster_is() {
    let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!("bootstrap.servers={}\nlinger.ms=1\ngroup.id=g\n", broker.bootstrap());
    std::fs::write(file.path(), text).unwrap();
    let (nowhere, path) = (Path::new("/nonexistent"), file.path().to_str().unwrap());
    printed(&["topic", "create", "t", "--command-config", path], nowhere);
    printed(&["consume", "t", "-e", "--command-config", path], nowhere);
    let groups = printed(&["group", "list", "--command-config", path], nowhere);
    assert!(!groups.contains("classic") && !groups.contains("consumer"), "{groups}");
    std::fs::write(file.path(), "security.protocol=SASL_SSL\n").unwrap();
    let refused = headwater(&["topic", "list", "--command-config", path], nowhere);
    assert_eq!(refused.status.code(), Some(2));
    broker.shutdown().await.unwrap();
}

#[test]
fn a_profile_says_where_the_cluster_is() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("profiles.toml");
    // Nobody listens there: the message says whom a command has asked.
    let ports = [(); 3].map(|()| closed_port());
    let [first, second, third] = ports.each_ref().map(|(_, address)| address.clone());
    let asks = |arguments: &[&str]| {
        let output = headwater(&[arguments, &["topic", "list"]].concat(), &file);
        String::from_utf8(output.stderr).unwrap()
    };
    printed(&["profile", "set", "here", "-b", &first], &file);
    printed(&["profile", "set", "there", "-b", &second, "-o", "json"], &file);
    assert!(asks(&["--profile", "there"]).contains(&second));
    printed(&["profile", "use", "here"], &file);
    assert!(asks(&[]).contains(&first));
    assert!(asks(&["-b", &third]).contains(&third));
    let listed: serde_json::Value =
        serde_json::from_str(&printed(&["profile", "list", "-o", "json"], &file)).unwrap();
    let there = &listed["profiles"][1];
    assert_eq!(there["name"], "there");
    assert_eq!((&there["current"], &there["output"]), (&false.into(), &"json".into()));
    assert_eq!(there["bootstrap_server"], second);
    assert_eq!(there["bootstrap-server"], second);

    printed(&["profile", "delete", "here"], &file);
    assert!(!asks(&[]).contains("profile"), "none is in use any more");
    let output = headwater(&["topic", "list", "--profile", "here"], &file);
    assert_eq!(output.status.code(), Some(2));
    std::fs::write(&file, "curent = 1").unwrap();
    let output = headwater(&["topic", "list"], &file);
    let told = String::from_utf8(output.stderr).unwrap();
    assert!(told.contains("profiles.toml") && told.contains("curent"), "{told}");
}

#[test]
fn bash_completes_with_a_program_whose_path_needs_quotes() {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("it's $here");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_headwater"), &program).unwrap();
    let script = r#"eval "$("$0" completions bash)"; COMP_WORDS=(headwater topi) COMP_CWORD=1
        _clap_complete_headwater headwater topi; echo "${COMPREPLY[@]}""#;
    let output = std::process::Command::new("bash").args(["-c", script]).arg(program).finish();
    assert_eq!(output.stdout, b"topic\n");
}
