//! The certificates, users and settings of `headwater dev cluster --secure`.
//!
//! Each listener uses SASL_SSL. The nodes log in by PLAIN, because that needs no metadata. This command logs in like a
//! node, and creates the SCRAM user for people. Secrets stay in files that only their owner can read.

use crate::client_settings::{ClientSettings, Pairs};
use crate::exit::Failure;
use crate::password;
use headwater_client::admin::ScramHash;
use headwater_client::{AdminClient, Connection, Security};
use headwater_security::issue::Authority;
use headwater_security::jaas::quote;
use headwater_security::sasl::SCRAM_ITERATIONS;
use headwater_types::private::Access;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tempfile::NamedTempFile;

const USER: &str = "admin";
const NODE: &str = "node";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// The files of a secured cluster.
pub struct Secure {
    folder: PathBuf,
    /// The super user for people.
    user: &'static str,
    password: String,
    /// The login of `user`.
    of_user: Security,
    /// The login of the nodes.
    pub of_node: ClientSettings,
}

impl Secure {
    /// The folder of the keys. It exists if the cluster was closed at an earlier start.
    pub fn folder_in(cluster: &Path) -> PathBuf {
        cluster.join("secrets")
    }

    /// Makes the secrets that are missing, and writes the settings anew, because ports and paths may have changed.
    ///
    /// # Errors
    /// The folder cannot be written, or a file of an earlier start is damaged.
    pub fn prepare(cluster: &Path, bootstrap: &str) -> Result<Self, Failure> {
        Self::for_user(USER, cluster, bootstrap)
    }

    /// Like `prepare`, with another name for the super user.
    pub fn for_user(user: &'static str, cluster: &Path, bootstrap: &str) -> Result<Self, Failure> {
        let secrets = std::path::absolute(Self::folder_in(cluster))
            .map_err(|error| unusable(cluster, error))?;
        let created = Access::Owner.dir().recursive(true).create(&secrets);
        created.map_err(|error| unusable(&secrets, error))?;
        let [authority, keys] = ["ca.pem", "broker.pem"].map(|name| secrets.join(name));
        if !authority.exists() || !keys.exists() {
            issue(&authority, &keys)?;
        }
        let [authority, keys] = [authority, keys].map(|path| path.display().to_string());
        let password = kept_password(&secrets.join(format!("{user}.password")))?;
        let of_nodes = quote(&kept_password(&secrets.join("node.password"))?);
        let node =
            format!("{PLAIN} username=\"{NODE}\" password={of_nodes} user_{NODE}={of_nodes};");
        let trust = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", &authority)];
        let of_brokers = [
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &keys),
            ("security.inter.broker.protocol", "SASL_SSL"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN"),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", &node),
            ("listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config", &format!("{SCRAM};")),
            ("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", &format!("{SCRAM};")),
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.controller.plain.sasl.jaas.config", &node),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", &format!("User:{NODE};User:{user}")),
            ("metrics.changes.token", &kept_password(&secrets.join("metrics.token"))?),
            ("delegation.token.secret.key", &kept_password(&secrets.join("delegation.key"))?),
        ];
        write(&secrets.join("server.properties"), &properties(trust.iter().chain(&of_brokers)))?;

        let common = [
            ("bootstrap.servers", bootstrap),
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", "SCRAM-SHA-512"),
        ];
        let login = format!("{SCRAM} username=\"{user}\" password={};", quote(&password));
        let file = cluster.join("client.properties");
        write(
            &file,
            &properties(common.iter().chain(&[("sasl.jaas.config", &*login)]).chain(&trust)),
        )?;
        let of_kcat = format!(
            "sasl.username={user}\nsasl.password={password}\nssl.ca.location={authority}\n"
        );
        write(&cluster.join("librdkafka.properties"), &(properties(&common) + &of_kcat))?;
        let settings = |more: &[(&str, &str)]| {
            let more = more.iter().map(|(name, value)| (name.to_string(), value.to_string()));
            ClientSettings::new(Pairs::of(Some(&file), more)?).map_err(Failure::failed)
        };
        Ok(Self {
            folder: cluster.to_owned(),
            user,
            password,
            of_user: settings(&[])?.security,
            of_node: settings(&[("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", &node)])?,
        })
    }

    /// The file for the brokers' `--config`.
    pub fn broker_file(&self) -> PathBuf {
        Self::folder_in(&self.folder).join("server.properties")
    }

    /// Gives the user its password, and says whether the cluster has taken it.
    pub async fn create_user(&self, admin: &AdminClient) -> bool {
        admin
            .set_scram_password(
                self.user,
                ScramHash::Sha512,
                &self.password,
                *SCRAM_ITERATIONS.start(),
            )
            .await
            .is_ok()
    }

    /// Whether the user can log in at each broker. The metadata reaches them at different times.
    pub async fn admits_user(&self, admin: &AdminClient) -> bool {
        let config = admin.client().config();
        for address in &config.bootstrap {
            if Connection::open(
                &self.of_user,
                address,
                None,
                config.of_connection(),
                config.connect_timeout,
            )
            .await
            .is_err()
            {
                return false;
            }
        }
        true
    }

    /// Prints the client's settings behind `bootstrap.servers`, without the password.
    pub fn greet(&self, out: &mut dyn Write) -> io::Result<()> {
        let (folder, user) = (self.folder.display(), self.user);
        let file = format!("{folder}/client.properties");
        writeln!(
            out,
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nssl.ca.location={folder}/secrets/ca.pem\n\n\
             The user {user} may do everything; other users need ACLs. Two files have these settings and the password:\n  \
             {file} for headwater and Java's clients\n  \
             {folder}/librdkafka.properties for kcat -F and librdkafka\n\
             Try: headwater topic list --command-config {file:?}\n"
        )
    }
}

/// The authority's own key is not kept, so trusting its certificate trusts these brokers alone.
fn issue(authority_file: &Path, keys_file: &Path) -> Result<(), Failure> {
    let authority =
        Authority::new("headwater dev cluster", SystemTime::now()).map_err(Failure::failed)?;
    let issued = authority.issue("broker", &["127.0.0.1", "localhost"]).map_err(Failure::failed)?;
    write(authority_file, authority.certificate())?;
    write(keys_file, &issued.key_store())
}

fn kept_password(path: &Path) -> Result<String, Failure> {
    if !path.exists() {
        write(path, &password::random()?)?;
    }
    password::read(path)
}

/// Java reads the file as Latin-1, so other letters of a path are escaped.
pub fn properties<'a>(settings: impl IntoIterator<Item = &'a (&'a str, &'a str)>) -> String {
    let escaped = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let line = |(name, value): &(&str, &str)| {
        format!("{name}={}\n", value.encode_utf16().map(escaped).collect::<String>())
    };
    settings.into_iter().map(line).collect()
}

/// Writes a file whole or not at all. A temporary file has the mode 0600.
pub fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let written = || {
        let mut file = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
        file.write_all(text.as_bytes())?;
        file.persist(path)?.sync_all()
    };
    written().map_err(|error| unusable(path, error))
}

fn unusable(path: &Path, error: io::Error) -> Failure {
    Failure::failed(format!("{} cannot be written: {error}", path.display()))
        .with_remedy("name another directory with --folder")
}
