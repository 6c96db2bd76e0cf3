//! The security variables that the start scripts of Kafka's container images turn into settings.
//!
//! Apache's and Confluent's images name files in one directory. Bitnami's image has fixed file names and lists of
//! users. A setting under Kafka's own name overrides these variables. Bitnami's default password is never used.

use super::external::ExternalSources;
use super::jaas_file;
use super::listener_settings::{CLIENT_AUTH, ListenerSettings, find_spec};
use super::listeners::SecurityProtocol;
use super::server::ServerConfig;
use super::sources::{BITNAMI_PREFIX, Setting, SourceLocation};
use headwater_security::jaas::quote;
use headwater_security::sasl::ScramHash;
use headwater_settings::config::split_list;
use std::collections::BTreeMap;

const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// Variables that name a file in `SECRETS_DIR`, each with the setting that gets its path or its content.
const SECRET_FILES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
];

/// Users of Bitnami's image mount their files into one of these directories.
const BITNAMI_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];

/// The security variables of Bitnami's image. With the suffix `_FILE`, each names a file that holds the value.
const BITNAMI_VARIABLES: [&str; 11] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_TLS_TRUSTSTORE",
    "KAFKA_TLS_TYPE",
];

const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// A SASL user's name and password.
type User = (String, String);

/// The container images' variables that are not Kafka settings.
pub(super) struct ContainerVariables<'a> {
    variables: BTreeMap<String, String>,
    is_bitnami: bool,
    external: &'a ExternalSources,
}

impl<'a> ContainerVariables<'a> {
    /// Removes the container images' own variables from `settings`, and returns them.
    pub fn take(settings: &mut BTreeMap<String, Setting>, external: &'a ExternalSources) -> Self {
        let mut images =
            ContainerVariables { variables: BTreeMap::new(), is_bitnami: false, external };
        settings.retain(|_, setting| {
            let SourceLocation::Environment { variable } = &setting.location else { return true };
            let stem = variable.trim_end_matches("_FILE");
            let of_bitnami = BITNAMI_VARIABLES.contains(&stem)
                || (stem.starts_with("KAFKA_TLS_") && stem.ends_with("_CLIENT_AUTH"));
            images.is_bitnami |= of_bitnami || variable.starts_with(BITNAMI_PREFIX);
            let is_taken = of_bitnami || SECRET_FILES.iter().any(|(name, _)| name == variable);
            if is_taken && !setting.value.is_empty() {
                images.variables.insert(variable.clone(), setting.value.clone());
            }
            !is_taken
        });
        images
    }

    /// Adds the settings and the JAAS file that the listeners need. A node without TLS or SASL reads no file.
    pub fn apply(&self, server: &mut ServerConfig) -> Result<(), String> {
        let listeners = server.listeners_in_use();
        if listeners.iter().any(|one| one.protocol().uses_tls()) {
            self.secret_files(server)?;
            if self.is_bitnami {
                self.client_auth(server)?;
                self.stores(server)?;
            }
        }
        if listeners.iter().any(|one| one.protocol().uses_sasl()) {
            if let Some(path) = jaas_file::configured_path(self.external)
                .or_else(|| self.mounted("kafka_jaas.conf"))
            {
                server.jaas = jaas_file::read(&path, self.external)?;
            }
            for listener in
                listeners.iter().filter(|one| self.is_bitnami && one.protocol().uses_sasl())
            {
                self.logins(listener, server)?;
            }
        }
        Ok(())
    }

    fn secret_files(&self, server: &mut ServerConfig) -> Result<(), String> {
        for (variable, name) in SECRET_FILES {
            let Some(file) =
                self.variables.get(variable).filter(|_| server.setting(name).is_none())
            else {
                continue;
            };
            let path = format!("{SECRETS_DIR}/{}", file.trim());
            let text = match name.ends_with(".password") {
                // Keep the path out of the error, because some users put the password itself into the variable.
                true => self.external.text(&path).map_err(|why| {
                    why.replacen(&path, &format!("that {variable} names in {SECRETS_DIR}"), 1)
                })?,
                false => path,
            };
            preset(server, name, Some(text))?;
        }
        Ok(())
    }

    fn value(&self, variable: &str) -> Result<Option<String>, String> {
        match self.variables.get(&format!("{variable}_FILE")) {
            Some(path) => {
                self.external.text(path).map(Some).map_err(|why| format!("{variable}_FILE: {why}"))
            }
            None => Ok(self.variables.get(variable).cloned()),
        }
    }

    fn mounted(&self, file: &str) -> Option<String> {
        let mut paths = BITNAMI_DIRS.iter().map(|dir| format!("{dir}/{file}"));
        paths.find(|path| self.is_bitnami && self.external.has_file(path))
    }

    /// Sets `ssl.client.auth` from Bitnami's variables. An SSL listener needs an explicit value, because Bitnami's
    /// default is `required` and Kafka's is `none`.
    fn client_auth(&self, server: &mut ServerConfig) -> Result<(), String> {
        preset(server, CLIENT_AUTH, self.value("KAFKA_TLS_CLIENT_AUTH")?)?;
        for listener in [server.listeners.clone(), server.controller_listeners.clone()].concat() {
            let name = &listener.name;
            let own = self.value(&format!("KAFKA_TLS_{name}_CLIENT_AUTH"))?;
            preset(server, &prefixed(name, CLIENT_AUTH), own)?;
            let is_unset = server.listener_settings(name).get(CLIENT_AUTH).is_none();
            if is_unset && listener.security_protocol == SecurityProtocol::Ssl {
                return Err(format!(
                    "listener {name}: Bitnami's image demands client certificates by default, and Kafka does not: set \
                     KAFKA_TLS_CLIENT_AUTH to required, requested or none"
                ));
            }
        }
        Ok(())
    }

    fn stores(&self, server: &mut ServerConfig) -> Result<(), String> {
        let kind = self.value("KAFKA_TLS_TYPE")?.unwrap_or_else(|| "JKS".to_owned());
        let (is_pem, ending) = (kind.eq_ignore_ascii_case("PEM"), kind.to_ascii_lowercase());
        if !is_pem && ending != "jks" {
            return Err(format!("KAFKA_TLS_TYPE is {kind}: expected JKS or PEM"));
        }
        let password = self.value("KAFKA_CERTIFICATE_PASSWORD")?;
        preset(server, "ssl.key.password", password.clone())?;
        for store in ["keystore", "truststore"] {
            preset(server, &format!("ssl.{store}.type"), Some(kind.to_ascii_uppercase()))?;
            preset(server, &format!("ssl.{store}.password"), password.clone().filter(|_| !is_pem))?;
        }
        let file = |name: &str| self.mounted(&format!("certs/kafka.{name}"));
        if server.setting("ssl.truststore.certificates").is_none() {
            let named = self.variables.get("KAFKA_TLS_TRUSTSTORE_FILE").cloned();
            preset(
                server,
                "ssl.truststore.location",
                named.or_else(|| file(&format!("truststore.{ending}"))),
            )?;
        }
        if server.setting("ssl.keystore.location").or(server.setting("ssl.keystore.key")).is_some()
        {
            return Ok(());
        }
        if !is_pem {
            return preset(server, "ssl.keystore.location", file("keystore.jks"));
        }
        let text = |name| file(name).map(|path| self.external.text(&path)).transpose();
        preset(server, "ssl.keystore.key", text("keystore.key")?)?;
        preset(server, "ssl.keystore.certificate.chain", text("keystore.pem")?)
    }

    fn logins(&self, listener: &ListenerSettings, server: &mut ServerConfig) -> Result<(), String> {
        let name = listener.name();
        preset(server, MECHANISMS, Some("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned()))?;
        let (role, own, mut users) = if server
            .controller_listener_names()
            .iter()
            .any(|one| one == name)
        {
            let mechanism = server.setting("sasl.mechanism.controller.protocol");
            preset(server, &prefixed(name, MECHANISMS), mechanism)?;
            ("CONTROLLER_PASSWORD", self.node_user("CONTROLLER", "controller_user")?, Vec::new())
        } else if name == server.inter_broker_listener {
            ("INTER_BROKER_PASSWORD", self.node_user("INTER_BROKER", "user")?, self.clients()?)
        } else {
            ("CLIENT_PASSWORDS", None, self.clients()?)
        };
        // The node's own user replaces a client user with the same name, because the later definition wins in Bitnami's
        // image.
        users.retain(|(user, _)| own.as_ref().is_none_or(|own| own.0 != *user));
        users.extend(own.clone());
        let option = |name: &str, text: &str| format!(" {}={}", quote(name), quote(text));
        let login =
            own.map(|(user, password)| option("username", &user) + &option("password", &password));
        for mechanism in
            split_list(&server.listener_settings(name).get(MECHANISMS).unwrap_or_default())
        {
            let mut options = login.clone().unwrap_or_default();
            let module = if let Some(hash) = ScramHash::from_name(&mechanism) {
                let first = users
                    .iter()
                    .map(|(user, password)| ((hash, user.clone()), password.as_str().into()));
                server.first_users.extend(first);
                "scram.ScramLoginModule"
            } else if mechanism == "PLAIN" {
                options.extend(
                    users.iter().map(|(user, password)| option(&format!("user_{user}"), password)),
                );
                "plain.PlainLoginModule"
            } else {
                continue;
            };
            let setting = format!("{}.sasl.jaas.config", mechanism.to_ascii_lowercase());
            if listener.get(&setting).is_some() || !server.jaas_modules(name).is_empty() {
                continue;
            }
            if users.is_empty() && mechanism == "PLAIN" {
                return Err(format!(
                    "listener {name} has no user, because Headwater lacks Bitnami's default password: set KAFKA_{role}"
                ));
            }
            let line = format!("org.apache.kafka.common.security.{module} required{options};");
            preset(server, &prefixed(name, &setting), Some(line))?;
        }
        Ok(())
    }

    fn node_user(&self, role: &str, default: &str) -> Result<Option<User>, String> {
        let name = self.value(&format!("KAFKA_{role}_USER"))?.unwrap_or_else(|| default.to_owned());
        Ok(self.value(&format!("KAFKA_{role}_PASSWORD"))?.map(|password| (name, password)))
    }

    fn clients(&self) -> Result<Vec<User>, String> {
        let list = |text: String| -> Vec<String> {
            text.replace([',', ';'], " ").split_whitespace().map(str::to_owned).collect()
        };
        let passwords = self.value("KAFKA_CLIENT_PASSWORDS")?;
        let names =
            self.value("KAFKA_CLIENT_USERS")?.or(passwords.as_ref().map(|_| "user".to_owned()));
        let [names, passwords] = [names, passwords].map(|text| list(text.unwrap_or_default()));
        if names.len() != passwords.len() {
            return Err(
                "KAFKA_CLIENT_PASSWORDS must have one password for each of KAFKA_CLIENT_USERS"
                    .to_owned(),
            );
        }
        Ok(names.into_iter().zip(passwords).collect())
    }
}

fn prefixed(listener: &str, name: &str) -> String {
    format!("listener.name.{}.{name}", listener.to_ascii_lowercase())
}

/// Adds a setting, unless the user has given it.
fn preset(server: &mut ServerConfig, name: &str, text: Option<String>) -> Result<(), String> {
    let Some(text) = text else { return Ok(()) };
    find_spec(name).map(|row| row.parse(&text)).transpose().map_err(|problem| problem.message)?;
    server.given.0.entry(name.into()).or_insert(text.into());
    Ok(())
}
