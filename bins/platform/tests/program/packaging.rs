//! The platform's image, compose file and systemd unit start the program as they promise.

use crate::support::*;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

pub fn packaged(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging");
    std::fs::read_to_string(folder.join(name)).unwrap()
}

/// The program with the image's arguments. `place` changes the addresses in a value.
fn image(folder: &TempDir, place: fn(&str) -> String) -> Command {
    let file = packaged("Containerfile");
    let start = "ENTRYPOINT [\"/headwater-platform\", ";
    let line = file.lines().find_map(|line| line.strip_prefix(start)).unwrap();
    let words = line.trim_end_matches(']').split(", ").map(|word| word.trim_matches('"'));
    let mut command = program(folder, "--strict");
    command.args(words.map(|word| place(&word.replace("=/data", "=data"))));
    command.env("TMPDIR", folder.path());
    command
}

/// The same with the settings and the users of the compose file. The password is `b`.
fn compose(folder: &TempDir, place: fn(&str) -> String) -> Command {
    let file = packaged("compose-platform.yaml").replace("=/console-users", "=console-users");
    for name in ["node.properties", "console-users"] {
        let lines = file.split_once(&format!("{name}:\n    content: |\n")).unwrap().1.lines();
        let lines = lines.map_while(|line| line.strip_prefix("      "));
        let lines = lines.map(|line| match line.split_once("${ADMIN_PASSWORD:?") {
            Some((user, _)) => format!("{user}b\n"),
            None => place(line) + "\n",
        });
        std::fs::write(folder.path().join(name), lines.collect::<String>()).unwrap();
    }
    let mut command = image(folder, place);
    command.args(["--config", "node.properties"]);
    command
}

/// Moves each `HOST:PORT` to a free loopback port.
fn on_loopback(value: &str) -> String {
    let moved = value.split(',').map(|one| match one.rsplit_once(':') {
        Some((front, port)) if port.parse::<u16>().is_ok() => {
            format!("{}127.0.0.1:0", front.trim_end_matches(|it| it != '/' && it != '='))
        }
        _ => one.to_owned(),
    });
    moved.collect::<Vec<_>>().join(",")
}

#[test]
fn the_settings_are_good_as_they_stand() {
    let folder = TempDir::new().unwrap();
    let (code, said) = finish(image(&folder, str::to_owned).arg("--check"));
    assert!(code == 0 && !said.contains("WARN"), "{said}");
    let (code, said) = finish(compose(&folder, str::to_owned).arg("--check"));
    assert!(code == 0 && !said.contains("WARN"), "{said}");

    let file = packaged("compose-platform.yaml");
    let ports = file.split_once("ports:\n").unwrap().1.lines();
    let ports: Vec<&str> = ports.map_while(|line| line.trim().strip_prefix("- ")).collect();
    assert_eq!(ports.len(), 6);
    assert!(ports.iter().all(|port| port.starts_with("\"127.0.0.1:")), "{ports:?}");
    for port in [8081, 8082, 8083, 8088, 9021] {
        assert!(said.contains(&format!("listeners http://0.0.0.0:{port}")), "{port}: {said}");
    }

    let open = |line: &str| {
        line.replace("=BASIC", "=OPEN")
            .replace("authentication.users.file=console-users", "listeners=http://0.0.0.0:9021")
    };
    let (code, said) = finish(compose(&folder, open).arg("--check"));
    assert!(code == 2 && said.contains("console: "), "{said}");
}

#[test]
fn each_service_alone_takes_the_variables_of_confluents_image() {
    let folder = TempDir::new().unwrap();
    for (part, prefix, brokers) in [
        ("registry", "SCHEMA_REGISTRY", "KAFKASTORE_BOOTSTRAP_SERVERS"),
        ("connect", "CONNECT", "BOOTSTRAP_SERVERS"),
        ("sql", "KSQL", "BOOTSTRAP_SERVERS"),
        ("rest", "KAFKA_REST", "BOOTSTRAP_SERVERS"),
    ] {
        let mut command = program(&folder, &format!("{part} --check"));
        command.env(format!("{prefix}_{brokers}"), "127.0.0.1:29092");
        command.env(format!("{prefix}_LISTENERS"), "http://0.0.0.0:8000");
        let (code, said) = finish(&mut command);
        assert!(code == 2 && said.contains("authentication.method=OPEN"), "{part}: {said}");
        let (code, said) = finish(command.env(format!("{prefix}_AUTHENTICATION_METHOD"), "OPEN"));
        assert!(code == 0 && said.contains("listeners http://0.0.0.0:8000"), "{part}: {said}");
    }
}

#[test]
fn the_variables_of_the_migration_guide_are_valid() {
    let page = packaged("../docs/migrating/from-confluent.md").replace(": /users", ": users");
    let file = page.split_once("```yaml").unwrap().1.split_once("\nconfigs:").unwrap().0;
    let services: Vec<&str> = file.split("image: ").skip(1).collect();
    assert_eq!(services.len(), PARTS.len());
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("users"), "admin: b").unwrap();
    for service in services {
        let entrypoint = service.split_once("[/headwater-platform, ");
        let part = entrypoint.map_or("broker --env kafka", |it| it.1.split_once(']').unwrap().0);
        let variables =
            service.lines().filter_map(|it| it.strip_prefix("      ")?.split_once(": "));
        let (code, said) = finish(program(&folder, part).arg("--check").envs(variables));
        assert!(code == 0 && said.contains("settings good"), "{part}: {said}");
        assert!(entrypoint.is_none() || said.contains("listeners http://0.0.0.0:"), "{said}");
        assert!(!said.to_lowercase().contains("warn"), "{part}: {said}");
    }
}

#[test]
fn the_compose_file_runs_the_demo_behind_the_consoles_login() {
    let folder = TempDir::new().unwrap();
    let mut command = compose(&folder, on_loopback);
    command.args(PARTS[1..].iter().map(|part| format!("--{part}-listen=0")));
    let mut all = Running::start(command.arg("--demo"));
    let console = all.after("open http://");
    assert!(all.after("broker    stores in").ends_with("/data"));
    assert_eq!(ask(&console, "GET /", "", "").0, 401);
    assert_eq!(ask(&console, "GET /", "authorization: Basic YWRtaW46Yg==\r\n", "").0, 200);
    assert_eq!(ask(&all.connect(), "GET /connectors", "host: platform:8083\r\n", "").0, 200);
    let (code, said) = all.stop();
    assert_eq!(code, 0, "{said}");
}

/// The program as the unit's line `key` starts it, with the packaged settings and all paths in `folder`.
fn unit(folder: &TempDir, key: &str) -> Command {
    let unit = packaged("headwater-platform.service")
        .replace("/etc/headwater/", "")
        .replace("=/var/", "=var/");
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    assert_eq!(value("ExecStartPre="), format!("{} --check", value("ExecStart=")));
    std::fs::write(folder.path().join("server.properties"), packaged("server.properties")).unwrap();
    let mut command = program(folder, value(key).split_once("/headwater-platform ").unwrap().1);
    let file = packaged(value("EnvironmentFile=-"));
    let own = unit.lines().filter_map(|line| line.strip_prefix("Environment="));
    let variables = own.chain(file.lines().filter(|line| !line.starts_with('#')));
    command.envs(variables.filter_map(|line| line.split_once('='))).arg("--strict");
    command
}

#[test]
fn the_unit_needs_a_formatted_log_directory_and_writes_where_it_may() {
    let folder = TempDir::new().unwrap();
    let (code, said) = finish(&mut unit(&folder, "ExecStartPre="));
    assert!(code == 2 && said.contains("log format"), "{said}");

    // This start stands in for `headwater log format`.
    let mut command = unit(&folder, "ExecStart=");
    command.args(["--set", "log.dirs.create.enable=true", "--set", "metrics.listener="]);
    let mut all = Running::start(command.args(PARTS.map(|part| format!("--{part}-listen=0"))));
    all.after("console   listens on");
    assert!(all.after("broker    stores in").ends_with("/var/lib/headwater"));
    assert!(folder.path().join("var/lib/headwater/.sql-state").is_dir(), "SQL's state");
    assert_eq!(all.stop().0, 0);

    let (code, said) = finish(&mut unit(&folder, "ExecStartPre="));
    assert!(code == 0 && !said.contains("WARN"), "{said}");
    assert_eq!(said.matches("settings good").count(), PARTS.len(), "{said}");

    // No packaged variable overrides the node's file.
    let mut command = unit(&folder, "ExecStartPre=");
    let file = "services.host=127.0.0.2\n";
    std::fs::write(folder.path().join("server.properties"), file).unwrap();
    let (_, said) = finish(&mut command);
    assert_eq!(said.matches("listeners http://127.0.0.2:").count(), 5, "{said}");
}

#[test]
fn the_deployment_files_expose_nothing_unasked() {
    for name in ["Containerfile", "compose.yaml", "compose-platform.yaml", "compose-secure.yaml"] {
        let file = packaged(name);
        let is_port = |word: &&str| {
            word.contains(':')
                && word.starts_with(|it: char| it.is_ascii_digit())
                && word.chars().all(|it| it.is_ascii_digit() || ".:-".contains(it))
        };
        let lines = file.lines().map(str::trim);
        let lines = lines.filter(|it| it.contains(" -p ") || it.starts_with(['-', 'p']));
        let ports: Vec<_> = lines.flat_map(|it| it.split([' ', '"'])).filter(is_port).collect();
        assert!(!ports.is_empty(), "{name}");
        assert!(ports.iter().all(|it| it.starts_with("127.0.0.1:")), "{name}: {ports:?}");
    }
    assert!(packaged("kubernetes.yaml").contains("\nkind: NetworkPolicy\n"));
    assert!(packaged("helm/values.yaml").contains("\nnetworkPolicy:\n  enabled: true\n"));
    for unit in ["headwater-broker.service", "headwater-platform.service"] {
        assert!(packaged(unit).contains("\nStateDirectoryMode=0750\n"), "{unit}");
    }
}
