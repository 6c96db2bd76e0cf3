//! A secured platform with all markers in place, and the cluster that it mirrors.

use super::pages::{self, own_file};
use super::{ADMIN, MARKER, Texts, User, apis};
use crate::support::{Running, finish, program};
use headwater_broker::testing::TestBroker;
use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use headwater_security::issue::Authority;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;
use tempfile::TempDir;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
/// The only topic that may hold secrets.
const PROTECTED: &str = "connect-configs";

pub struct Site {
    running: Running,
    folder: TempDir,
    _source: TestBroker,
    /// The values of `$DIR` and the like in the test's files. The addresses of the services have their names.
    variables: BTreeMap<String, String>,
    /// The configs with all passwords, by class.
    pub connectors: BTreeMap<String, Value>,
    /// The answers while the markers were planted.
    pub setup: Texts,
}

impl Site {
    pub fn start() -> Site {
        let (folder, source) = (TempDir::new().unwrap(), start_source());
        let mock = start_mock();
        let mut variables = BTreeMap::from(
            [
                ("DIR", folder.path().display().to_string()),
                ("MOCK", format!("127.0.0.1:{mock}")),
                ("MOCK_PORT", mock.to_string()),
                ("SOURCE", source.bootstrap().to_owned()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        for name in ["files", "store"] {
            fs::create_dir(folder.path().join(name)).unwrap();
        }
        fs::write(folder.path().join("files/empty"), "").unwrap();
        let issued = Authority::new("ca", SystemTime::now()).unwrap().issue("node", &["localhost"]);
        fs::write(folder.path().join("node.pem"), issued.unwrap().key_store()).unwrap();
        fs::write(folder.path().join("node.properties"), filled(&node_file(), &variables)).unwrap();
        fs::write(folder.path().join("source.properties"), client_file(("mirror", "hush-source")))
            .unwrap();
        let mut command = program(&folder, "--config node.properties --log-level debug");
        // No cloud client may look for a login elsewhere.
        command.envs([("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "hush-variable")]);
        let mut running = Running::start(command.env("AWS_EC2_METADATA_DISABLED", "true"));
        variables.insert("BROKER".into(), running.after("broker    listens on  SASL_PLAINTEXT://"));
        let admin_port = running.after("broker    metrics at  http://").replace("/metrics", "");
        variables.insert("ADMIN".into(), admin_port);
        for service in ["registry", "connect", "sql", "rest", "console"] {
            let address = running.after(&format!("{service:<10}listens on  http://"));
            variables.insert(service.to_uppercase(), address);
        }
        let (connectors, setup) = (BTreeMap::new(), check_other_settings(&folder));
        let mut site = Site { running, folder, _source: source, variables, connectors, setup };
        for line in pages::lines(&own_file("setup.txt")) {
            site.prepare(line);
        }
        site.add_connectors();
        apis::prepare(&site);
        site
    }

    pub fn variable(&self, name: &str) -> &str {
        &self.variables[name]
    }

    /// Runs a line in the shell, in which `headwater` has the user's login. Gives its exit code and both outputs.
    pub fn run(&self, user: User, line: &str) -> (i32, String) {
        let programs = Path::new(env!("CARGO_BIN_EXE_headwater-platform")).parent().unwrap();
        assert!(programs.join("headwater").exists(), "build the whole workspace first");
        let file = format!("{}.properties", user.0);
        fs::write(self.folder.path().join(&file), client_file(user)).unwrap();
        let login = if line.contains("--command-config") {
            String::new()
        } else {
            format!("--command-config {file}")
        };
        let script = format!(
            "headwater() {{ '{}/headwater' {login} \"$@\"; }}; {}",
            programs.display(),
            filled(line, &self.variables)
        );
        let mut command = Command::new("sh");
        command.env_clear().env("PATH", std::env::var("PATH").unwrap());
        command.env("HOME", self.folder.path()).current_dir(&self.folder);
        command.env("HEADWATER_BOOTSTRAP_SERVER", self.variable("BROKER"));
        for service in ["REGISTRY", "CONNECT", "SQL"] {
            let url = format!("http://{}:{}@{}", user.0, user.1, self.variable(service));
            command.env(format!("HEADWATER_{service}"), url);
        }
        let output = command.args(["-c", &script]).finish();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code().unwrap(), text)
    }

    /// The records of the protected topic, and those of all others.
    pub fn read_topics(&self) -> (Texts, Texts) {
        let (mut protected, mut others) = (Texts::default(), Texts::default());
        let listing = self.run(ADMIN, "headwater topic list --internal").1;
        for topic in listing.lines().skip(1).filter_map(|line| line.split(' ').next()) {
            let line =
                format!("headwater consume {topic} --from earliest --until-end -f '%k %s %h\\n'");
            let (code, records) = self.run(ADMIN, &line);
            assert_eq!(code, 0, "{line}: {records}");
            if topic == PROTECTED { &mut protected } else { &mut others }.add(line, records);
        }
        (protected, others)
    }

    /// Gives the lines of the log.
    pub fn stop(self) -> Texts {
        let (code, log) = self.running.stop();
        assert_eq!(code, 0);
        Texts(log.lines().map(|line| ("the log".to_owned(), line.to_owned())).collect())
    }

    fn prepare(&mut self, line: &str) {
        block_until(|| {
            let (code, text) = self.run(ADMIN, line);
            assert!(!text.contains("[INVALID_") && !text.contains("--help'"), "{line}: {text}");
            self.setup.add(line, text.as_str());
            if code == 0 { Ok(()) } else { Err(format!("{line}: {text}")) }
        });
    }

    /// Stores each connector with its passwords. It writes to Connect's topic, because a check would miss the database.
    fn add_connectors(&mut self) {
        let file = filled(&own_file("connectors.txt"), &self.variables);
        let converters = pages::plugin_passwords("Converters").into_iter().flat_map(|it| it.1);
        let of_converters: Vec<_> =
            converters.map(|it| format!("value.converter.{}", it.name)).collect();
        let mut records = String::new();
        for (class, passwords) in pages::plugin_passwords("Connectors") {
            let line = pages::lines(&file).find_map(|line| line.strip_prefix(&format!("{class} ")));
            let line = line.unwrap_or_else(|| panic!("connectors.txt needs a line for {class}"));
            let name = format!("team-{class}");
            let mut config = json!({"name": name, "connector.class": class});
            for (setting, value) in line.split(' ').filter_map(|it| it.split_once('=')) {
                config[setting] = json!(value);
            }
            let accepted = passwords.iter().filter(|it| !it.is_refused).map(|it| &it.name);
            add_markers(&mut config, accepted);
            records += &format!("connector-{name}\t{}\n", json!({"properties": config}));
            // A second one has the settings that the connector does not get past.
            add_markers(&mut config, passwords.iter().map(|it| &it.name).chain(&of_converters));
            config["name"] = json!(format!("{name}-all"));
            config["producer.override.sasl.jaas.config"] =
                json!(format!("{PLAIN} username=\"u\" password=\"hush-jaas\";"));
            records += &format!("connector-{name}-all\t{}\n", json!({"properties": config}));
            config.as_object_mut().unwrap().remove("name");
            fs::write(self.folder.path().join(format!("{class}.json")), config.to_string())
                .unwrap();
            self.connectors.insert(class, config);
        }
        fs::write(self.folder.path().join("connectors"), records).unwrap();
        self.prepare(&format!("headwater produce {PROTECTED} connectors --key-separator '\t'"));
        let last = self.connectors.keys().last().unwrap();
        self.prepare(&format!("headwater connector list | grep team-{last}-all"));
        self.prepare("headwater connector list | grep FAILED");
    }
}

fn add_markers<'a>(config: &mut Value, settings: impl Iterator<Item = &'a String>) {
    for setting in settings {
        let marker = json!(format!("{MARKER}{setting}"));
        config.as_object_mut().unwrap().entry(setting).or_insert(marker);
    }
}

fn node_file() -> String {
    let mut file = own_file("node.properties");
    let (node, connect) = (pages::reference("configuration"), pages::reference("connect-settings"));
    let of_node = pages::passwords(&node).into_iter().map(|it| it.name);
    let of_worker = pages::passwords(pages::section(&connect, "The worker")).into_iter();
    for name in of_node.chain(of_worker.map(|it| format!("connect.{}", it.name))) {
        if !file.contains(&format!("\n{name}=")) && !file.contains(&format!("\n#{name}=")) {
            file += &format!("{name}={MARKER}{name}\n");
        }
    }
    file
}

/// The outputs of `--check` with each setting that the node's file has as a comment.
fn check_other_settings(folder: &TempDir) -> Texts {
    let file = fs::read_to_string(folder.path().join("node.properties")).unwrap();
    let mut texts = Texts::default();
    for line in file.lines().filter(|line| line.starts_with('#') && line.contains(MARKER)) {
        fs::write(folder.path().join("checked.properties"), format!("{file}{}", &line[1..]))
            .unwrap();
        texts.add(line, finish(&mut program(folder, "--config checked.properties --check")).1);
    }
    texts
}

fn client_file((user, password): User) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=\"{user}\" password=\"{password}\";\n"
    )
}

/// Replaces the longest names first, because one may begin with another.
fn filled(text: &str, variables: &BTreeMap<String, String>) -> String {
    let all = variables.iter().rev();
    all.fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
}

fn start_source() -> TestBroker {
    let jaas =
        format!("{PLAIN} username=mirror password=\"hush-source\" user_mirror=\"hush-source\";");
    TestBroker::start_with([
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &*jaas),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ])
}

/// Stands for each database and store. It closes all connections. Gives its port.
fn start_mock() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    port
}
