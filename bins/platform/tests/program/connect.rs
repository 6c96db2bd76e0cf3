//! The worker of Kafka Connect, alone and with the other parts.

use crate::support::*;
use headwater_harness::wait::block_until;
use tempfile::TempDir;

const STANDALONE: &str = "offset.storage.file.filename=offsets\nfile.connectors.allowed.paths=.\n\
                          offset.flush.timeout.ms=60000\ntask.shutdown.graceful.timeout.ms=120000\n";
const SOURCE: &str = "name=in\nconnector.class=FileStreamSource\nfile=in\ntopic=lines\n";
const SINK: &str = r#"{"name": "out", "config":
    {"connector.class": "FileStreamSink", "file": "out", "topics": "lines", "tasks.max": 1}}"#;

fn folder_with(files: &[(&str, &str)]) -> TempDir {
    let folder = TempDir::new().unwrap();
    for (name, text) in files {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

fn await_copy(worker: &str, folder: &TempDir, expected: &str) {
    block_until(|| {
        let copy = std::fs::read_to_string(folder.path().join("out"));
        if copy.as_ref().is_ok_and(|text| text == expected) {
            return Ok(());
        }
        let (_, status) = ask(worker, "GET /connectors?expand=status", "", "");
        assert!(!status.contains("FAILED"), "{copy:?} {status}");
        Err(format!("{copy:?} {status}"))
    });
}

#[test]
fn a_standalone_worker_runs_its_files_and_goes_on_at_its_offsets() {
    let files = [("worker", STANDALONE), ("source", SOURCE), ("sink", SINK), ("in", "a\n")];
    let folder = folder_with(&files);
    let line = format!("{BROKER} --without registry,connect,sql");
    let mut broker = Running::start(&mut program(&folder, &line));
    let mut command = program(&folder, "connect worker source sink --listen 0");
    command.env("CONNECT_BOOTSTRAP_SERVERS", broker.broker());
    for lines in ["a\n", "a\nb\n"] {
        std::fs::write(folder.path().join("in"), lines).unwrap();
        let mut worker = Running::start(&mut command);
        assert_eq!(ask(&worker.connect(), "GET /connectors", "", "").1, r#"["in","out"]"#);
        await_copy(&worker.connect(), &folder, lines);
        let (code, said) = worker.stop();
        assert_eq!(code, 0, "{said}");
    }
}

#[test]
fn only_a_worker_alone_changes_the_log_level() {
    let folder = folder_with(&[("worker", STANDALONE)]);
    let line = format!("{BROKER} --without registry,sql");
    let mut all = Running::start(&mut program(&folder, &line));
    assert_eq!(ask(&all.connect(), "GET /admin/loggers", "", "").0, 404);
    let line = format!("connect worker --listen 0 --log off --bootstrap-server {}", all.broker());
    let mut worker = Running::start(&mut program(&folder, &line));
    let address = worker.connect();
    for (request, level, status, expected) in [
        ("GET /admin/loggers/root", "", 200, r#""level":"OFF""#),
        ("PUT /admin/loggers/headwater_parts", "ERROR", 200, r#"["headwater_parts"]"#),
        ("PUT /admin/loggers/root", "INFO", 200, r#"["headwater_parts","root"]"#),
        ("PUT /admin/loggers/root", "LOUD", 404, "levels are"),
        ("PUT /admin/loggers/root?scope=cluster", "OFF", 400, "each worker"),
        ("PUT /admin/loggers/io.debezium", "OFF", 400, "headwater_connect"),
        ("GET /admin/loggers/headwater_parts", "", 200, r#""level":"INFO""#),
    ] {
        let answer = ask(&address, request, "", &format!(r#"{{"level": "{level}"}}"#));
        assert!(answer.0 == status && answer.1.contains(expected), "{request}: {answer:?}");
    }
    let (_, said) = worker.stop();
    assert!(said.contains("stopped part") && !said.contains("started part"), "{said}");
}

#[test]
fn converters_use_the_embedded_registry() {
    let folder = folder_with(&[("in", "a\n")]);
    let line =
        format!("{BROKER} --registry-listen 0 --connect-set file.connectors.allowed.paths=.");
    let mut all = Running::start(&mut program(&folder, &line));
    let avro = r#""value.converter": "io.confluent.connect.avro.AvroConverter""#;
    for (name, own) in [
        ("in", r#""connector.class": "FileStreamSource", "topic": "lines""#),
        ("out", r#""connector.class": "FileStreamSink", "topics": "lines""#),
    ] {
        let config = format!(r#"{{{own}, {avro}, "file": "{name}"}}"#);
        let answer = ask(&all.connect(), &format!("PUT /connectors/{name}/config"), "", &config);
        assert_eq!(answer.0, 201, "{answer:?}");
    }
    await_copy(&all.connect(), &folder, "a\n");
    assert_eq!(ask(&all.registry(), "GET /subjects", "", "").1, r#"["lines-value"]"#);
}

#[test]
fn a_check_reads_the_connector_files() {
    let (typo, wrong) = (format!("{SOURCE}tasks.mx=1"), format!("{SOURCE}tasks.max=many"));
    let files = [("worker", STANDALONE), ("typo", &typo), ("wrong", &wrong), ("empty", "")];
    let folder = folder_with(&files);
    for (line, code, expected) in [
        ("worker typo --strict", 2, "typo: tasks.mx: it is unknown"),
        ("worker typo", 0, "typo: tasks.mx: it is unknown and ignored; did you mean tasks.max?"),
        ("worker wrong", 2, "wrong: tasks.max: 'many'"),
        ("worker typo typo", 2, "the same name"),
        ("worker empty", 2, "no line connector.class"),
        ("worker missing", 2, "missing: "),
        ("empty typo", 2, "only a standalone worker"),
        ("typo", 2, "name the worker's file first"),
        ("--listen 0.0.0.0:8083", 2, "authentication.method=OPEN"),
    ] {
        let said = finish(&mut program(&folder, &format!("connect {line} --check")));
        assert!(said.0 == code && said.1.contains(expected), "{line}: {said:?}");
    }
    assert!(!folder.path().join("offsets").exists());
}
