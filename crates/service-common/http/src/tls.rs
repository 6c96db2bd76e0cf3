//! The TLS of the listeners and of the connections to peers. `headwater-security` reads the stores.

use crate::endpoint::Endpoint;
use crate::files::{self, Watched};
use crate::settings::SettingsError;
use headwater_security::Secret;
use headwater_security::tls::{CurrentTls, ListenerTls, Sources, TlsError};
use headwater_settings::{Setting, Settings, text};
use rustls::pki_types::UnixTime;
use std::collections::BTreeMap;

headwater_settings::table! {
    SETTINGS:
    CLIENT_AUTHENTICATION = text("ssl.client.authentication");
    // The older name in rest-utils, and Kafka's name.
    CLIENT_AUTH = text("ssl.client.auth");
    KEY_STORE = text("ssl.keystore.location");
    TRUST_STORE = text("ssl.truststore.location");
    _ = text("ssl.truststore.certificates");
    _ = text("ssl.allow.dn.changes");
    _ = text("ssl.allow.san.changes");
    _ = text("ssl.cipher.suites");
    _ = text("ssl.enabled.protocols");
    _ = text("ssl.endpoint.identification.algorithm");
    _ = text("ssl.key.password");
    _ = text("ssl.keystore.certificate.chain");
    _ = text("ssl.keystore.key");
    _ = text("ssl.keystore.password");
    _ = text("ssl.keystore.type");
    _ = text("ssl.principal.mapping.rules");
    _ = text("ssl.truststore.password");
    _ = text("ssl.truststore.type");
}

#[derive(Debug)]
pub(crate) struct Tls {
    pub current: CurrentTls,
    pub requires_certificate: bool,
    /// Under Kafka's names.
    settings: BTreeMap<&'static str, Secret>,
    stores: Watched,
}

impl Tls {
    /// Gives `None` if no listener uses TLS.
    pub fn parse(given: &Settings, listeners: &[Endpoint]) -> Result<Option<Tls>, SettingsError> {
        let refuse = |text: &str| Err(SettingsError(text.to_owned()));
        let client_auth = client_auth(given)?;
        if !listeners.iter().any(Endpoint::uses_tls) {
            return match client_auth {
                "required" => refuse(
                    "the settings require client certificates, but no listener uses TLS: set \
                     listeners=https://HOST:PORT",
                ),
                _ => Ok(None),
            };
        }
        // An empty value counts here: it may be a password, or turn the check of host names off.
        let value =
            |it: &Setting| Some((it.name, Secret::from(given.given().get(it.name)?.trim())));
        let mut settings: BTreeMap<_, _> = SETTINGS.iter().filter_map(value).collect();
        settings.insert(CLIENT_AUTH.name, client_auth.into());
        let paths = [KEY_STORE, TRUST_STORE].into_iter().filter_map(|name| given.get(name));
        let stores = Watched::new(paths.map(str::to_owned).collect());
        let loaded = load(&settings).map_err(|error| SettingsError(error.to_string()))?;
        if !loaded.has_key() {
            return refuse("an https listener needs a key: set ssl.keystore.location");
        }
        loaded.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        let (current, requires_certificate) = (CurrentTls::new(loaded), client_auth == "required");
        Ok(Some(Tls { current, requires_certificate, settings, stores }))
    }

    /// Reads the stores again if they have changed. It blocks.
    pub fn reload(&self) {
        if !self.stores.has_changed() {
            return;
        }
        let next = load(&self.settings).and_then(|next| {
            self.current.get().check_successor(&next, UnixTime::now()).map(|()| next)
        });
        match next {
            Ok(next) => {
                self.current.set(next);
                tracing::info!("the HTTP server has reloaded its certificates");
            }
            Err(error) => tracing::warn!(%error, "the HTTP server keeps its old certificates"),
        }
    }
}

/// Kafka's word for the wish. The newer setting wins, as in rest-utils.
fn client_auth(given: &Settings) -> Result<&'static str, SettingsError> {
    let set = |name| Some((name, given.get(name)?));
    let Some((name, value)) = set(CLIENT_AUTHENTICATION).or(set(CLIENT_AUTH)) else {
        return Ok("none");
    };
    match value.to_ascii_lowercase().as_str() {
        "none" | "false" => Ok("none"),
        "requested" => Ok("requested"),
        "required" | "true" => Ok("required"),
        _ => Err(SettingsError(format!("{name}={value}: set it to REQUIRED, REQUESTED or NONE"))),
    }
}

fn load(settings: &BTreeMap<&'static str, Secret>) -> Result<ListenerTls, TlsError> {
    ListenerTls::load(Sources {
        lookup: &|name| settings.get(name)?.expose_text().map(str::to_owned),
        read: &files::read,
        system_roots: &|| rustls_native_certs::load_native_certs().certs,
    })
}
