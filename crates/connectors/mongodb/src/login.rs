//! Reads a connection string. No message from here shows a part of its password.

use crate::options::translate;
use headwater_connector::{Finding, Progress, Setting};
use mongodb::options::{AuthMechanism, ConnectionString};

/// The reason for which a connector refuses Java's stores of keys.
pub const NO_STORES: &str =
    "name PEM files with tlsCAFile and tlsCertificateKeyFile in the connection string";

/// It has no `Debug`, because it holds a password.
pub struct Login {
    pub parsed: ConnectionString,
    /// A setting outside the connection string allows a connection without TLS.
    pub(crate) allows_plain: bool,
    /// The options that only tune the Java driver.
    dropped: Vec<&'static str>,
}

impl Login {
    /// Names the dropped options in the log and in a task's status.
    pub fn warn(&self, progress: &Progress) {
        let warning = (!self.dropped.is_empty()).then(|| {
            let names = self.dropped.join(", ");
            format!("the client ignores these options of the connection string: {names}")
        });
        warning.iter().for_each(|warning| tracing::warn!("{warning}"));
        progress.set("connection_warning", warning);
    }

    pub fn parse(setting: Setting, text: &str) -> Result<Self, Finding> {
        const ENCODE: &str = "write each of @ : / ? # % in the user and the password as %XX";
        let refuse = |reason: &str| Finding::new(setting.name, reason);
        let text = text.trim();
        let parts = text.split_once("://").filter(|it| matches!(it.0, "mongodb" | "mongodb+srv"));
        let (scheme, rest) =
            parts.ok_or_else(|| refuse("it must start with mongodb:// or mongodb+srv://"))?;
        let (authority, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        // A / or ? in a password would turn the password's first part into a host or a port, which messages show.
        let is_in_value = |(at, _)| tail.get(..at).is_some_and(|it| it.contains('='));
        let has_login = authority.contains('@');
        if !tail.match_indices('@').all(|it| has_login && is_in_value(it)) {
            return Err(refuse(&format!("an @ stands after the hosts: {ENCODE}")));
        }
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        let (query, dropped) = translate(query).map_err(refuse)?;
        let tail = format!("{path}?{query}");
        let parsed =
            ConnectionString::parse(format!("{scheme}://{authority}{tail}")).map_err(|_| {
                // The library's message may quote the text, so the text gets a second reading without its login.
                let hosts = authority.rsplit('@').next().unwrap_or_default();
                let has_secrets = ["password", "properties", "@"];
                let has_secrets = has_secrets.iter().any(|it| tail.to_lowercase().contains(it));
                let login = if has_login { "user:password@" } else { "" };
                match ConnectionString::parse(format!("{scheme}://{login}{hosts}{tail}")) {
                    Ok(_) => refuse(&format!("its login is not valid: {ENCODE}")),
                    Err(_) if has_secrets => {
                        refuse("its hosts or options are not valid or not supported")
                    }
                    Err(error) => refuse(&error.kind.to_string()),
                }
            })?;
        use AuthMechanism::{MongoDbX509, Plain, ScramSha1, ScramSha256};
        match parsed.credential.as_ref().and_then(|it| it.mechanism.as_ref()) {
            None | Some(ScramSha1 | ScramSha256 | MongoDbX509 | Plain) => {
                Ok(Self { parsed, allows_plain: false, dropped })
            }
            _ => Err(refuse(
                "authMechanism must be SCRAM-SHA-256, SCRAM-SHA-1, MONGODB-X509 or PLAIN",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URI: Setting = Setting::text("uri", "");

    #[test]
    fn a_bad_connection_string_does_not_show_its_password() {
        for text in [
            "me:hunter2@db",
            "http://me:hunter2@db",
            "mongodb://me:hunter2%@db",
            "mongodb://me:hunter2:x@db",
            "mongodb://me:hunter2/x@db",
            "mongodb://me:4242?a=x@db",
            "mongodb://me:x@hunter2/x@db",
            "mongodb://me:hunter2@db:port",
            "mongodb://me:hunter2@db/?nothing=1",
            "mongodb://db/?tlsCertificateKeyFilePassword=hunter2",
            "mongodb://db/?authMechanism=MONGODB-AWS&authMechanismProperties=hunter2",
        ] {
            let message = Login::parse(URI, text).err().unwrap().message;
            assert!(!message.contains("hunter2") && !message.contains("4242"), "{message}");
        }
        assert!(
            Login::parse(URI, "mongodb://me:x@db/?nothing=1")
                .err()
                .unwrap()
                .message
                .contains("nothing")
        );
        assert!(Login::parse(URI, " mongodb://me:a%2Fb@db/shop?appName=@me@ ").is_ok());
    }

    #[test]
    fn the_status_names_the_dropped_options() {
        let text = "mongodb://db/?uuidRepresentation=standard&replicaSet=rs0&timeoutMS=5";
        let (login, progress) = (Login::parse(URI, text).unwrap(), Progress::default());
        assert_eq!(login.parsed.replica_set.as_deref(), Some("rs0"));
        login.warn(&progress);
        let warning = progress.all()["connection_warning"].to_string();
        assert!(warning.contains("uuidRepresentation, timeoutMS"), "{warning}");
    }
}
