//! One profile for the brokers and the services, and the services in `cluster health`, the alerts and the dashboard.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::command_line::closed_port;
use crate::generated::{is_of_services, metrics, served_names};
use crate::process::run_with_input;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::Security;
use headwater_client::internal::http::Call;
use headwater_connect::{Worker, WorkerConfig};
use headwater_registry::{Registry, RegistryConfig};
use headwater_sql::{SqlConfig, SqlServer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Only a failing test waits for this long.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `admin:secret` in the header `Authorization`.
const ADMIN: &str = "Basic YWRtaW46c2VjcmV0";

const STATEMENTS: &str = "
    CREATE STREAM a (n INT) WITH (kafka_topic='a', partitions=1, value_format='JSON');
    CREATE STREAM c AS SELECT * FROM a;
    PAUSE ALL;
    CREATE STREAM b AS SELECT * FROM a;";

/// A broker with TLS, passwords and ACLs, and a directory for the command line.
struct Desk {
    security: TestSecurity,
    broker: TestBroker,
    directory: TempDir,
}

impl Desk {
    fn new() -> Self {
        let security = TestSecurity::new().tls().user("admin", "secret").user("monitor", "secret");
        let broker = TestBroker::start_with(security.settings().chain([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:broker;User:admin"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
        ]));
        Self { security, broker, directory: TempDir::new().unwrap() }
    }

    fn of_broker(&self, name: &str) -> String {
        self.security.settings().find(|(own, _)| *own == name).unwrap().1.to_owned()
    }

    /// A service that connects as admin under each prefix, and logs its callers in at the broker.
    fn settings(&self, prefixes: &[&str], own: &[(&str, &str)]) -> BTreeMap<String, String> {
        let mut client = self.security.client_properties("admin");
        client.push(("bootstrap.servers".into(), self.broker.bootstrap().into()));
        let mut settings = BTreeMap::new();
        for prefix in prefixes {
            let named =
                client.iter().map(|(name, value)| (format!("{prefix}{name}"), value.clone()));
            settings.extend(named);
        }
        let authority = self.of_broker("ssl.truststore.certificates");
        let login = [
            ("listeners", "http://127.0.0.1:0"),
            ("authentication.method", "KAFKA"),
            ("authentication.kafka.bootstrap.servers", self.broker.bootstrap()),
            ("authentication.kafka.sasl.enabled.mechanisms", "PLAIN"),
            ("authentication.kafka.ssl.ca.pem", &authority),
        ];
        settings.extend(login.iter().chain(own).map(|&(name, value)| (name.into(), value.into())));
        settings
    }

    fn save_profile(&self, user: &str, services: &str) {
        let mut file = format!("bootstrap.servers={}\n", self.broker.bootstrap());
        for (name, value) in self.security.client_properties(user) {
            file += &format!("{name}={}\n", value.replace('\n', "\\n"));
        }
        std::fs::write(self.directory.path().join(user), file).unwrap();
        self.ok(&format!("profile set {user} --command-config {user} --timeout 2m {services}"), "");
    }

    fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.env_clear().env("HEADWATER_PROFILES", "profiles.toml");
        run_with_input(command.args(line.split_whitespace()).current_dir(&self.directory), input)
    }

    fn ok(&self, line: &str, input: &str) -> String {
        let (code, out, errors) = self.run(line, input);
        assert_eq!(code, 0, "{line}: {out}{errors}");
        out
    }

    /// Each expected text is the start of a finding's kind and subjects.
    async fn await_health(&self, options: &str, code: i32, expected: &[&str]) {
        let (began, mut polls) = (Instant::now(), tokio::time::interval(POLL_INTERVAL));
        loop {
            let said = self.run(&format!("cluster health -o json {options}"), "");
            let report: Value = serde_json::from_str(&said.1).unwrap_or_default();
            let findings = report["findings"].as_array().into_iter().flatten();
            let found: Vec<_> = findings
                .map(|one| format!("{} {}", one["kind"], one["subjects"]).replace('"', ""))
                .collect();
            let fits = found.iter().zip(expected).all(|(found, start)| found.starts_with(start));
            if said.0 == code && found.len() == expected.len() && fits {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "expected {expected:?}: {said:?}");
            polls.tick().await;
        }
    }

    /// Waits until the services at these addresses have each metric that the alerts and the dashboard ask for.
    async fn await_metrics(&self, urls: &[String]) {
        let generated = self.ok("generate alerts", "") + &self.ok("generate grafana", "");
        let mut wanted = metrics(&generated);
        // Only a CDC source has the first. The platform's tests look for the others.
        wanted.remove("headwater_connect_task_lag_ms");
        wanted.retain(|name| is_of_services(name) && !name.starts_with("headwater_platform_"));
        assert!(wanted.len() > 10, "{wanted:?}");
        let tls = Security::from_properties(self.security.client_properties("admin")).unwrap();
        let (began, mut polls) = (Instant::now(), tokio::time::interval(POLL_INTERVAL));
        while !wanted.is_empty() {
            assert!(began.elapsed() < PATIENCE, "no service has {wanted:?}");
            for url in urls {
                let (url, headers) =
                    (format!("{url}/metrics"), vec![("authorization", ADMIN.into())]);
                let call = Call { headers, tls: Some(&tls), timeout: PATIENCE, ..Call::get(&url) };
                let page = String::from_utf8(call.send().await.unwrap().body.into()).unwrap();
                let served = served_names(&page);
                wanted.retain(|name| !served.contains(name));
            }
            polls.tick().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_profile_operates_and_judges_all_services() {
    let desk = Desk::new();
    let directory = desk.directory.path().to_str().unwrap();
    let https = [
        ("listeners", "https://127.0.0.1:0"),
        ("ssl.keystore.key", &desk.of_broker("ssl.keystore.key")),
        ("ssl.keystore.certificate.chain", &desk.of_broker("ssl.keystore.certificate.chain")),
        ("ssl.keystore.type", "PEM"),
        // These timeouts outlast the stalls of a busy machine.
        ("kafkagroup.session.timeout.ms", "60000"),
        ("kafkastore.timeout.ms", "60000"),
    ];
    let config = RegistryConfig::from_properties(desk.settings(&["kafkastore."], &https));
    let registry = Registry::start(config.unwrap()).await.unwrap();
    let own = [("file.connectors.allowed.paths", directory), ("session.timeout.ms", "60000")];
    let settings = desk.settings(&["", "producer.", "consumer.", "admin."], &own);
    let worker =
        Worker::new(WorkerConfig::from_properties(settings).unwrap()).start().await.unwrap();
    let settings =
        desk.settings(&[""], &[("ksql.streams.state.dir", &format!("{directory}/state"))]);
    let sql = SqlServer::start(SqlConfig::from_properties(settings).unwrap()).await.unwrap();
    let urls = [registry.url(), worker.url(), sql.url()];

    let [of_registry, of_worker, of_sql] = &urls;
    let services = format!("--registry {of_registry} --connect {of_worker} --sql {of_sql}");
    desk.save_profile("admin", &services);
    desk.save_profile("monitor", &services);
    desk.ok("profile use admin", "");
    desk.ok("schema list", "");
    desk.ok("sql", STATEMENTS);
    let sink = format!(
        "name=out\nconnector.class=FileStreamSink\ntopics=a\nfile={directory}/out\n\
                        value.converter=org.apache.kafka.connect.json.JsonConverter\n\
                        value.converter.schemas.enable=false"
    );
    std::fs::write(desk.directory.path().join("sink"), sink).unwrap();
    desk.ok("connector create sink", "");
    desk.ok("produce a", "{\"n\": 1}\n");
    let probes = urls.each_ref().map(|url| format!("--service {url}")).join(" ");
    desk.await_health(&probes, 0, &[]).await;
    desk.await_metrics(&urls).await;

    // The password stays away from an address that is not the profile's.
    let other = format!("connector list --connect {}", of_worker.replace("127.0.0.1", "localhost"));
    assert!(desk.run(&other, "").2.contains("give a login"));
    desk.ok(&format!("{other} --profile admin"), "");

    desk.ok("produce a", "no JSON\n");
    let failed = "connector_failed [out (task 0)]";
    desk.await_health("", 1, &[failed]).await;
    desk.await_health("--brokers-only", 0, &[]).await;
    desk.ok("acl add User:monitor describe cluster", "");
    desk.ok("acl add User:monitor describe,describe-configs topic *", "");
    desk.await_health("--profile monitor", 0, &["services_unchecked"]).await;
    let said = desk.ok("cluster health --profile monitor", "");
    let verdict = "The brokers are healthy, but the health of the services is unknown.";
    assert_eq!(said.lines().next(), Some(verdict), "{said}");
    desk.ok("acl add User:monitor read topic connect-status", "");
    desk.ok("acl add User:monitor read topic _headwater-sql-default__catalog", "");
    let unchecked = "services_unchecked [group schema-registry (";
    desk.await_health("--profile monitor", 1, &[failed, unchecked]).await;
    desk.ok("acl add User:monitor describe group schema-registry", "");
    desk.await_health("--profile monitor", 1, &[failed]).await;

    desk.ok("topic delete B", "");
    let stopped = "query_not_running [CSAS_B_";
    desk.await_health("", 1, &[failed, stopped]).await;
    desk.ok("connector delete out", "");

    let (_socket, closed) = closed_port();
    let source = format!(
        "name=in\nconnector.class=FileStreamSource\ntopic=c\nfile={directory}/sink\n\
        value.converter=io.confluent.connect.avro.AvroConverter\nvalue.converter.max.retries=0\n\
        value.converter.schema.registry.url=http://{closed}"
    );
    std::fs::write(desk.directory.path().join("source"), source).unwrap();
    desk.ok("connector create source", "");
    desk.await_health("", 1, &["connector_retrying [in (task 0)]", stopped]).await;
    desk.ok("connector delete in", "");

    desk.ok("config alter --topic _schemas --set deletion.protection=false", "");
    desk.ok("topic delete _schemas --force", "");
    desk.await_health("", 1, &["registry_refuses_changes [127.0.0.1:", stopped]).await;

    registry.shutdown().await;
    let down = ["service_down [registry (group schema-registry)]", stopped];
    desk.await_health("", 1, &down).await;
    let probe = format!("--service {closed}");
    desk.await_health(&probe, 1, &[down[0], stopped, "service_not_ready"]).await;

    // The server records the failure, and removes the record with the query.
    let catalog = "consume _headwater-sql-default__catalog -e --read-committed -f %k=%S\\n";
    for (statement, has_record) in [("", true), ("TERMINATE ALL;", false)] {
        desk.ok("sql", statement);
        let (began, mut polls) = (Instant::now(), tokio::time::interval(POLL_INTERVAL));
        loop {
            let records = desk.ok(catalog, "");
            let last = records.lines().rfind(|line| line.starts_with("progress/failed/CSAS_B_"));
            if last.is_some_and(|line| line.ends_with("=-1") != has_record) {
                break;
            }
            assert!(began.elapsed() < PATIENCE, "{records}");
            polls.tick().await;
        }
    }
    worker.shutdown().await;
    sql.shutdown().await;
}
