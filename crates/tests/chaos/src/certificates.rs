//! The secure mode: the settings of a cluster over SASL_SSL, and certificates that are replaced all the time.
//!
//! The nodes and our own writer and group member use TLS and log in. The other clients are built without TLS, so they
//! get an open listener.

use super::network::{self, CONTROLLER_PORT, DATA_PORT};
use anyhow::{Context, Result, ensure};
use headwater_harness::commands::output;
use parking_lot::Mutex;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The settings of our own clients, in the folder of the run.
pub const CLIENT_FILE: &str = "client.properties";

/// The time between two new certificates of each member.
const ROTATE_EVERY: Duration = Duration::from_secs(5);

/// How long a running member may take to serve a new certificate.
const PATIENCE: Duration = Duration::from_secs(90);

const NEW_CERTIFICATE: &str =
    "req -x509 -days 90 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";

/// Sessions are short, so that each connection must log in again during a run.
const SETTINGS: &str = r#"listener.security.protocol.map=SECURE:SASL_SSL,CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT
inter.broker.listener.name=SECURE
ssl.keystore.type=PEM
ssl.truststore.type=PEM
connections.max.reauth.ms=20000
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.secure.sasl.enabled.mechanisms=PLAIN
listener.name.secure.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    username="node" password="chaos" user_node="chaos" user_client="chaos";
sasl.mechanism.controller.protocol=SCRAM-SHA-256
listener.name.controller.ssl.client.auth=required
listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.controller.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
    required username="node" password="chaos";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:node
"#;

/// The rotation ends when this is dropped.
pub struct Certificates {
    folder: PathBuf,
    members: Vec<i32>,
    /// Locked during a rotation.
    rotations: Mutex<u64>,
    failure: Mutex<Option<anyhow::Error>>,
}

impl Certificates {
    /// Makes an authority, the first certificates and the clients' settings.
    pub fn start(folder: &Path, count: usize) -> Result<Arc<Self>> {
        let members = (1..).take(count).collect();
        let own = Arc::new(Self {
            folder: folder.to_owned(),
            members,
            rotations: Mutex::new(0),
            failure: Mutex::new(None),
        });
        own.openssl(&format!("{NEW_CERTIFICATE} -subj /CN=chaos -keyout ca.key -out ca.pem"))?;
        own.rotate(&mut 0)?;
        let servers: Vec<_> =
            own.members.iter().map(|id| format!("{}:{DATA_PORT}", network::address(*id))).collect();
        let client = format!(
            "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nssl.ca.location={}/ca.pem\n\
             sasl.mechanism=PLAIN\nsasl.username=client\nsasl.password=chaos\n",
            servers.join(","),
            folder.display()
        );
        fs::write(folder.join(CLIENT_FILE), client)?;
        let weak = Arc::downgrade(&own);
        thread::Builder::new().spawn(move || keep_rotating(&weak))?;
        Ok(own)
    }

    /// The lines that close a member. They follow those of an open member, and replace its listeners.
    pub fn properties(&self, id: i32) -> String {
        let (host, open, folder) = (network::address(id), open_address(id), self.folder.display());
        format!(
            "listeners=SECURE://{host}:{DATA_PORT},CONTROLLER://{host}:{CONTROLLER_PORT},PLAINTEXT://{open}\n\
             ssl.keystore.location={folder}/{id}.pem\nssl.truststore.location={folder}/ca.pem\n{SETTINGS}"
        )
    }

    /// Rotates once more, and waits until both listeners of each running member show its new certificate.
    pub fn check_served(&self) -> Result<()> {
        self.failure.lock().take().map_or(Ok(()), Err).context("a rotation has failed")?;
        let mut rotations = self.rotations.lock();
        self.rotate(&mut rotations)?;
        let deadline = Instant::now() + PATIENCE;
        for (id, port) in
            self.members.iter().flat_map(|id| [(id, DATA_PORT), (id, CONTROLLER_PORT)])
        {
            let newest = fs::read_to_string(self.folder.join(format!("{id}.crt")))?;
            let ask = format!("s_client -cert {id}.pem -connect {}:{port}", network::address(*id));
            while !self.openssl(&ask).is_ok_and(|shown| shown.contains(&newest)) {
                ensure!(
                    Instant::now() < deadline,
                    "broker {id} does not show its new certificate on port {port}"
                );
                thread::park_timeout(Duration::from_millis(200));
            }
        }
        println!("all brokers serve the certificates of rotation {rotations}");
        Ok(())
    }

    /// Gives each member a new key and certificate.
    fn rotate(&self, rotations: &mut u64) -> Result<()> {
        for id in &self.members {
            self.openssl(&format!(
                "{NEW_CERTIFICATE} -subj /CN=broker-{id} -keyout {id}.key -out {id}.crt -CA ca.pem -CAkey ca.key \
                 -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{}",
                network::address(*id)
            ))?;
            let path = |ending| self.folder.join(format!("{id}.{ending}"));
            fs::write(path("new"), [fs::read(path("key"))?, fs::read(path("crt"))?].concat())?;
            // A member may start at any moment, and must find a whole store.
            fs::rename(path("new"), path("pem"))?;
        }
        *rotations += 1;
        Ok(())
    }

    fn openssl(&self, words: &str) -> Result<String> {
        output(Command::new("openssl").args(words.split_whitespace()).current_dir(&self.folder))
    }
}

fn keep_rotating(certificates: &Weak<Certificates>) {
    loop {
        thread::park_timeout(ROTATE_EVERY);
        let Some(own) = certificates.upgrade() else { return };
        if let Err(error) = own.rotate(&mut own.rotations.lock()) {
            *own.failure.lock() = Some(error);
        }
    }
}

/// A member's open listener. Its port follows that for metrics.
pub fn open_address(id: i32) -> SocketAddr {
    (network::address(id), DATA_PORT + 3).into()
}
