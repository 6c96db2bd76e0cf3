//! The files in `packaging/` start the broker as they promise.

use headwater_harness::child::TimeLimited;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn packaged(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging");
    std::fs::read_to_string(folder.join(name)).unwrap()
}

/// The arguments that the image gives to the program.
fn entrypoint() -> Vec<String> {
    let file = packaged("Containerfile");
    let line = file.lines().find_map(|line| line.strip_prefix("ENTRYPOINT [")).unwrap();
    let words =
        line.trim_end_matches(']').split(", ").map(|word| word.trim_matches('"').to_owned());
    words.skip(1).collect()
}

/// Has the broker look at its settings as the image starts it, with data in `folder`.
fn check_in_image(folder: &Path, variables: &[(&str, &str)], more: &[&str]) -> Output {
    // The image's own folder for data is not here.
    let data = format!("log.dirs={}", folder.join("data").display());
    let arguments = entrypoint().into_iter().map(|word| match word.as_str() {
        "log.dirs=/data" => data.clone(),
        _ => word,
    });
    Command::new(env!("CARGO_BIN_EXE_headwater-broker"))
        .env_clear()
        .envs(variables.iter().copied())
        .args(arguments)
        .arg("--check")
        .args(more)
        .current_dir(folder)
        .finish()
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

#[test]
fn the_image_listens_everywhere_and_advertises_this_machine() {
    let folder = tempfile::tempdir().unwrap();
    let output = check_in_image(folder.path(), &[], &["--strict"]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(stdout(&output).contains("PLAINTEXT://0.0.0.0:9092"), "{}", stdout(&output));
    assert_eq!(stderr(&output), "", "nothing to warn of");
}

/// The variables of a compose file for one node of Apache Kafka's image.
const COMPOSE: &[(&str, &str)] = &[
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
    ("KAFKA_NODE_ID", "1"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@broker:29093"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_LISTENERS", "INTERNAL://:19092,CONTROLLER://:29093,OUTSIDE://:9092"),
    ("KAFKA_ADVERTISED_LISTENERS", "INTERNAL://broker:19092,OUTSIDE://localhost:9092"),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,OUTSIDE:PLAINTEXT",
    ),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "INTERNAL"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_HEAP_OPTS", "-Xmx1g"),
];

#[test]
fn the_image_takes_the_variables_of_apache_kafkas() {
    let folder = tempfile::tempdir().unwrap();
    let output = check_in_image(folder.path(), COMPOSE, &["--strict"]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let said = stdout(&output);
    assert!(said.contains("INTERNAL://:19092") && said.contains("OUTSIDE://:9092"), "{said}");

    let with_logins = [COMPOSE, &[("KAFKA_LISTENERS", "SASL_PLAINTEXT://:9092")]].concat();
    let output = check_in_image(folder.path(), &with_logins, &[]);
    assert_eq!(output.status.code(), Some(2), "{}", stdout(&output));
}

#[test]
fn a_mounted_file_is_not_overruled_by_the_image() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    let file_variable = [("HEADWATER_CONFIG", "server.properties")];
    std::fs::write(&file, "listeners=SSL://:9093\nssl.client.auth=required\n").unwrap();
    let output = check_in_image(folder.path(), &file_variable, &[]);
    assert_eq!(output.status.code(), Some(2), "{}", stdout(&output));
    assert!(stderr(&output).contains("set ssl.truststore.location"), "{}", stderr(&output));

    std::fs::write(
        &file,
        "listeners=MINE://127.0.0.1:9095\nlog.dirs=own\n\
                           listener.security.protocol.map=MINE:PLAINTEXT\n",
    )
    .unwrap();
    let output = check_in_image(folder.path(), &file_variable, &[]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let said = stdout(&output);
    assert!(said.contains("MINE://127.0.0.1:9095") && said.contains("/own\n"), "{said}");

    std::fs::write(&file, "log.dir=older-name\n").unwrap();
    let output = check_in_image(folder.path(), &file_variable, &[]);
    assert!(stdout(&output).contains("/older-name\n"), "{}", stdout(&output));
}

/// The arguments with which the systemd unit looks at a configuration, and those it starts with.
fn unit_lines() -> [Vec<String>; 2] {
    let unit = packaged("headwater-broker.service");
    ["ExecStartPre=", "ExecStart="].map(|key| {
        let line = unit.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        line.split_whitespace().skip(1).map(str::to_owned).collect()
    })
}

#[test]
fn the_unit_takes_a_file_as_the_broker_does() {
    let [check, start] = unit_lines();
    assert_eq!(check, [&start[..], &["--check".to_owned()]].concat(), "it checks what it starts");
    let folder = tempfile::tempdir().unwrap();
    let run = |text: &str| {
        let file = folder.path().join("server.properties");
        std::fs::write(&file, text).unwrap();
        let here = |word: &String| match word.as_str() {
            "/etc/headwater/server.properties" => PathBuf::from(&file).display().to_string(),
            "log.dirs=/var/lib/headwater" => "log.dirs=of-the-unit".to_owned(),
            _ => word.clone(),
        };
        let mut program = Command::new(env!("CARGO_BIN_EXE_headwater-broker"));
        program.env_clear().args(check.iter().map(here)).current_dir(folder.path());
        program.finish()
    };
    let shipped = run(&packaged("server.properties"));
    assert_eq!(shipped.status.code(), Some(0), "{}", stderr(&shipped));
    assert!(stdout(&shipped).contains("of-the-unit"), "{}", stdout(&shipped));
    for name in ["log.dirs", "log.dir"] {
        let of_a_vendor = run(&format!("vendor.license=x\n{name}=of-the-file\n"));
        assert_eq!(of_a_vendor.status.code(), Some(0), "{}", stderr(&of_a_vendor));
        assert!(stdout(&of_a_vendor).contains("of-the-file"), "{}", stdout(&of_a_vendor));
    }
}

#[test]
fn the_brokers_user_owns_the_folders_for_data() {
    let image = packaged("Containerfile");
    let owned = image.lines().find(|line| line.contains("-o 10001")).unwrap();
    for folder in ["/image/data", "/image/var/lib/kafka", "/image/var/lib/kafka/data"] {
        assert!(owned.split(' ').any(|word| word == folder), "{folder}");
    }
    let unit = packaged("headwater-broker.service");
    let user = unit.lines().find_map(|line| line.strip_prefix("User=")).unwrap();
    assert!(unit.contains(&format!("runuser -u {user} -- headwater log format")));
}
