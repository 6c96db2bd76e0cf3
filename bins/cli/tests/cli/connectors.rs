//! `headwater connector`, with a real worker in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used)]

use headwater_connect::{Properties, Worker, WorkerConfig};
use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use std::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connector_lives_from_its_file_to_its_deletion() {
    let kafka = headwater_broker::testing::TestBroker::start_with([(
        "group.initial.rebalance.delay.ms",
        "0",
    )]);
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    std::fs::write(path("in"), "a\n").unwrap();
    std::fs::write(path("users"), "ann: p@ss\n").unwrap();
    let file = "name=a/ö\nconnector.class=FileStreamSource\ntopic=t\nmy.password=hunter2\nfile=";
    std::fs::write(path("f"), format!("{file}{}", path("in").display())).unwrap();
    let settings = [
        ("bootstrap.servers", kafka.bootstrap().to_string()),
        ("listeners", "http://127.0.0.1:0".to_owned()),
        // These outlast the stalls of a busy machine.
        ("session.timeout.ms", "60000".to_owned()),
        ("request.timeout.ms", "60000".to_owned()),
        ("authentication.users.file", path("users").display().to_string()),
        ("file.connectors.allowed.paths", folder.path().display().to_string()),
    ];
    let settings = Properties::from(settings.map(|(name, value)| (name.to_owned(), value)));
    let worker =
        Worker::new(WorkerConfig::from_properties(settings).unwrap()).start().await.unwrap();
    let run = |line: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_headwater"))
            .args(["connector", "--timeout", "2m"])
            .args(line.split(' '))
            .current_dir(folder.path())
            .env("HEADWATER_CONNECT", worker.url().replace("//", "//ann:p%40ss@"))
            .env("HEADWATER_PROFILES", "profiles.toml")
            .finish();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), said.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let without_login = format!("list --connect {}", worker.url());
    // `~` marks a command that is repeated until its answer fits.
    for (line, code, expected) in [
        (&*without_login, 1, "give a login"),
        ("validate f", 0, "warning: my.password: it is unknown and ignored a/ö is valid"),
        ("validate f --set tasks.max=0", 1, "tasks.max: '0'"),
        ("create in", 2, "in: it has no line connector.class"),
        ("create f", 0, "a/ö created"),
        ("create f", 1, "`headwater connector apply` replaces"),
        ("apply f", 0, "a/ö replaced"),
        ("~list", 0, "a/ö source RUNNING 1 1 0 FileStreamSource"),
        ("describe a/ö", 0, "my.password [hidden]"),
        ("verify a/ö", 1, "does not support verification"),
        ("verify none", 1, "Java's workers cannot verify"),
        ("restart a/ö --failed", 0, "restarting"),
        ("~offsets a/ö", 0, r#"{"position":2}"#),
        ("pause a/ö none", 1, "a/ö pausing none failed"),
        ("stop a/ö", 0, "stopping"),
        ("offsets a/ö --reset", 0, r#"{"position":2} nothing was changed"#),
        // The worker refuses this if the task takes long to stop.
        ("~offsets a/ö --reset --execute -o json", 0, r#""offsets": []"#),
        ("plugins", 0, "JsonConverter converter"),
        ("plugins FileStreamSource", 0, "topic STRING true"),
        ("delete a/ö", 0, "deleted"),
        ("describe a/ö", 1, "not found"),
    ] {
        block_until(|| {
            let said = run(line.trim_start_matches('~'));
            if said.0 == code && said.1.contains(expected) {
                return Ok(());
            }
            assert!(line.starts_with('~'), "{line}: {said:?}");
            Err(format!("{line}: {said:?}"))
        });
    }
    worker.shutdown().await;
}
