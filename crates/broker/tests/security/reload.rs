//! New certificates in a running broker.

use crate::tls::{METRICS, PATIENCE, Stream, ask, connect, metric};
use headwater_broker::testing::TestBroker;
use headwater_client::core::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_client::{AdminClient, BrokerId};
use headwater_security::issue::Authority;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::time::{Duration, SystemTime};

struct Site {
    folder: tempfile::TempDir,
    authority: Authority,
}

impl Site {
    fn new() -> Site {
        Site {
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

async fn until(is_reached: impl AsyncFn() -> bool) {
    let wait = async {
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        while !is_reached().await {
            pace.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.expect("the broker notices the file");
}

#[tokio::test]
async fn a_changed_file_is_loaded_unless_it_is_bad() {
    let site = Site::new();
    let store = site.issue("store", "broker");
    let broker = site.start(&store);
    let mut old = site.connect(&broker).await;
    assert_eq!(metric(&broker, "headwater_tls_certificate_days_left").await.round(), 820.0);

    std::fs::write(&store, "-----BEGIN half").unwrap();
    until(async || metric(&broker, "headwater_tls_reload_failed").await == 1.0).await;
    ask(&mut site.connect(&broker).await).await.unwrap();

    site.issue("store", "broker");
    until(async || metric(&broker, "headwater_tls_reload_failed").await == 0.0).await;
    assert!(site.serves(&broker, &store).await);
    ask(&mut old).await.unwrap();
}

#[tokio::test]
async fn altered_tls_stores_are_validated_first_and_survive_a_restart() {
    let (site, foreign) = (Site::new(), Site::new());
    let first = site.issue("first", "broker");
    let mut broker = site.start(&first);
    let admin = AdminClient::from_properties([
        ("bootstrap.servers", broker.bootstrap()),
        ("security.protocol", "SSL"),
        site.trust(),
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
        (site.issue("renamed", "other"), "ssl.allow.dn.changes"),
        (foreign.issue("foreign", "broker"), "would refuse each other"),
    ] {
        let error = alter(&path, false).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let second = site.issue("second", "broker");
    alter(&second, true).await.unwrap();
    assert!(site.serves(&broker, &first).await);
    // The second time the config is unchanged, and only the file is new.
    for _ in 0..2 {
        alter(&site.issue("second", "broker"), false).await.unwrap();
        assert!(site.serves(&broker, &second).await);
    }
    broker.restart();
    assert!(site.serves(&broker, &second).await);
}
