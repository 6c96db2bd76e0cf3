//! Tests that a running broker reloads its TLS certificates.

use crate::security::tls::{METRICS, Stream, connect, metric, round_trip};
use headwater_broker::testing::TestBroker;
use headwater_client::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_client::{AdminClient, BrokerId};
use headwater_harness::wait::until;
use headwater_operations::cluster::health;
use headwater_security::issue::Authority;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::time::{Duration, SystemTime};

struct Fixture {
    folder: tempfile::TempDir,
    authority: Authority,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture {
            folder: tempfile::tempdir().expect("a folder"),
            authority: Authority::new("CA", SystemTime::now()).expect("an authority"),
        }
    }

    /// Writes a new key store, and returns its path.
    fn issue(&self, file: &str, name: &str) -> String {
        let path = self.folder.path().join(file);
        let issued =
            self.authority.issue(name, &["localhost", "127.0.0.1"]).expect("a certificate");
        std::fs::write(&path, issued.key_store()).expect("written");
        path.display().to_string()
    }

    fn trust(&self) -> (&str, &str) {
        ("ssl.truststore.certificates", self.authority.certificate())
    }

    fn start(&self, store: &str) -> TestBroker {
        TestBroker::start_with([
            ("listener.security.protocol.map", "PLAINTEXT:SSL"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("ssl.keystore.location", store),
            self.trust(),
            METRICS,
        ])
    }

    async fn connect(&self, broker: &TestBroker) -> Stream {
        connect(broker, [self.trust()]).await
    }

    async fn serves(&self, broker: &TestBroker, store: &str) -> bool {
        let stored = CertificateDer::from_pem_file(store).expect("a certificate");
        self.connect(broker).await.get_ref().1.peer_certificates() == Some(&[stored])
    }
}

#[tokio::test]
async fn a_changed_file_is_loaded_unless_it_is_bad() {
    let fixture = Fixture::new();
    let store = fixture.issue("store", "broker");
    let broker = fixture.start(&store);
    let mut old = fixture.connect(&broker).await;
    assert_eq!(metric(&broker, "headwater_tls_certificate_days_left").await.round(), 820.0);

    std::fs::write(&store, "-----BEGIN half").unwrap();
    until(async || metric(&broker, "headwater_tls_reload_failed").await == 1.0).await;
    round_trip(&mut fixture.connect(&broker).await).await.unwrap();

    fixture.issue("store", "broker");
    until(async || metric(&broker, "headwater_tls_reload_failed").await == 0.0).await;
    assert!(fixture.serves(&broker, &store).await);
    round_trip(&mut old).await.unwrap();
}

#[tokio::test]
async fn altered_tls_stores_are_validated_first_and_survive_a_restart() {
    let (fixture, foreign) = (Fixture::new(), Fixture::new());
    let first = fixture.issue("first", "broker");
    let mut broker = fixture.start(&first);
    let admin = AdminClient::from_properties([
        ("bootstrap.servers", broker.bootstrap()),
        ("security.protocol", "SSL"),
        fixture.trust(),
    ])
    .unwrap();
    let alter = async |path: &str, validate_only| {
        let name = "listener.name.plaintext.ssl.keystore.location".to_owned();
        let change = ConfigChange { name, operation: ConfigOperation::Set(path.into()) };
        let resources = [(ConfigResource::broker(BrokerId(1)), vec![change])].into();
        admin
            .alter_configs(AlterConfigs { resources, validate_only })
            .await
            .into_values()
            .next()
            .unwrap()
    };
    for (path, reason) in [
        (format!("{first}.missing"), "first.missing: No such file"),
        (String::new(), "needs a restart"),
        (fixture.issue("renamed", "other"), "ssl.allow.dn.changes"),
        (foreign.issue("foreign", "broker"), "would refuse each other"),
    ] {
        let error = alter(&path, false).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let second = fixture.issue("second", "broker");
    alter(&second, true).await.unwrap();
    assert!(fixture.serves(&broker, &first).await);
    // Alter the config twice. The second time its value is unchanged, but the broker must still load the rewritten
    // file.
    for _ in 0..2 {
        alter(&fixture.issue("second", "broker"), false).await.unwrap();
        assert!(fixture.serves(&broker, &second).await);
    }
    broker.restart();
    assert!(fixture.serves(&broker, &second).await);
}

#[tokio::test]
async fn health_warns_of_an_expiring_certificate_until_it_is_replaced() {
    // A certificate is valid for 820 days.
    let issued = SystemTime::now() - Duration::from_secs(817 * 86_400);
    let old = Fixture { authority: Authority::new("old CA", issued).unwrap(), ..Fixture::new() };
    let (store, new) = (old.issue("store", "broker"), Fixture::new());
    let both = [&old, &new].map(|it| it.authority.certificate()).concat();
    let trust = ("ssl.truststore.certificates", both.as_str());
    let broker = TestBroker::start_with([
        ("listener.security.protocol.map", "PLAINTEXT:SSL"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("ssl.keystore.location", &store),
        trust,
    ]);
    let properties =
        [("bootstrap.servers", broker.bootstrap()), ("security.protocol", "SSL"), trust];
    let admin = AdminClient::from_properties(properties).unwrap();
    let check = async || health::check(&admin, &health::Options::default()).await.unwrap();
    let is_named = |report: health::Report| {
        !report.ok && report.findings.iter().any(|it| it.kind == "certificate_expiring")
    };
    until(async || is_named(check().await)).await;
    std::fs::copy(new.issue("store", "broker"), &store).unwrap();
    until(async || check().await.ok).await;
}
