//! Loads the key store and trust store of each TLS listener, and reloads them when their settings or files change.

use crate::admin::access;
use crate::start::endpoints;
use headwater_metadata::config::{Layers, ServerConfig};
use headwater_protocol::extension::monitoring::ListenerCertificate;
use headwater_security::Secret;
use headwater_security::tls::{CurrentTls, ListenerTls, Sources, TlsError};
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;
use std::cell::RefCell;
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// The size limit of a store file. A trust store with all public CAs has about 250 KiB.
const STORE_BYTES_MAX: u64 = 16 << 20;
/// How long to wait before loading a rejected key or trust store again. Even unchanged files are retried, because a
/// certificate may have become valid.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The broker warns if a certificate expires within this many days.
const WARNING_DAYS: f64 = 14.0;
/// How far ahead a chain is verified for `cluster health`, and in which steps.
const LOOK_AHEAD_S: i64 = 16 * 86_400;
const LOOK_STEP_S: usize = 2 * 86_400;

/// The TLS stores of all listeners.
pub(crate) struct Certificates {
    pub listeners: Vec<Stores>,
    pub(super) refreshing: Mutex<()>,
}

/// The key store and trust store of one listener.
pub(crate) struct Stores {
    pub name: String,
    pub current: CurrentTls,
    /// Whether this is the inter-broker listener or a controller listener.
    is_inter_node: bool,
    last_load: Mutex<LoadAttempt>,
}

/// The inputs and the outcome of the last attempt to load the TLS key and trust stores.
struct LoadAttempt {
    settings: Vec<(String, Option<Secret>)>,
    files: Vec<(String, Option<Secret>)>,
    refused_at: Option<Instant>,
}

/// Loads the TLS key and trust stores as startup does, and returns the warnings.
///
/// # Errors
/// If the stores would prevent the node from starting. The error gives the reason.
pub fn check_certificates(server: &ServerConfig) -> Result<Vec<String>, String> {
    Ok(Certificates::load(server)?.warnings(server))
}

impl Certificates {
    /// Loads the stores of all TLS listeners. An error is a message for the operator.
    pub fn load(server: &ServerConfig) -> Result<Certificates, String> {
        access::check(server)?;
        let in_use = server.listeners_in_use();
        let names = in_use.iter().filter(|one| one.protocol().uses_tls()).map(|one| one.name());
        let mut listeners = Vec::new();
        for name in names.chain(access::uses_tls(server).then_some(access::LISTENER)) {
            let (tls, reading) = load(name, Layers::at_start(server));
            let tls = tls.map_err(|error| format!("listener {name}: {error}"))?;
            let of_controllers = server.controller_listener_names().iter().any(|one| one == name);
            if !tls.has_key() && (server.is_controller() || !of_controllers) {
                return Err(format!(
                    "listener {name}: TLS needs a key and a certificate: set ssl.keystore.location"
                ));
            }
            listeners.push(Stores {
                name: name.to_owned(),
                current: CurrentTls::new(tls),
                is_inter_node: of_controllers || name == server.inter_broker_listener,
                last_load: Mutex::new(reading),
            });
        }
        Ok(Certificates { listeners, refreshing: Mutex::new(()) })
    }

    /// The listener's current TLS configuration, or `None` if it does not use TLS.
    pub fn of(&self, listener: &str) -> Option<CurrentTls> {
        self.listeners.iter().find(|one| one.name == listener).map(|one| one.current.clone())
    }

    pub fn warnings(&self, server: &ServerConfig) -> Vec<String> {
        let mut all = Vec::from_iter(access::warning(server));
        let mut advertised = server.advertised_listeners.clone();
        advertised.extend(
            server.advertised_controller.clone().filter(|_| server.names_other_controllers()),
        );
        let advertised = endpoints(&advertised, &[]);
        for stores in &self.listeners {
            let tls = stores.current.get();
            let mut warnings = tls.warnings();
            match stores.days_left() {
                Some(..0.0) => warnings.push("the certificate has expired".to_owned()),
                Some(days @ ..WARNING_DAYS) => {
                    warnings.push(format!("the certificate expires in {days:.1} days"))
                }
                _ => {}
            }
            // A certificate that does not match the advertised host is only a warning, because each peer decides
            // whether it verifies host names.
            if let Some(own) = advertised.iter().find(|one| *one.name == *stores.name)
                && !tls.names_host(&own.host)
            {
                warnings.push(format!(
                    "the certificate is not valid for the advertised host {}, so nodes and clients that verify host \
                     names will refuse it; use this node's certificate, or advertise a host that it names",
                    own.host
                ));
            }
            if stores.is_inter_node && server.names_other_controllers() {
                warnings.extend(
                    tls.check_peer(&tls, UnixTime::now()).err().map(|error| error.to_string()),
                );
            }
            all.extend(warnings.iter().map(|text| format!("listener {}: {text}", stores.name)));
        }
        all
    }
}

impl Stores {
    /// The days until the listener's certificate expires. Negative once it has expired.
    pub fn days_left(&self) -> Option<f64> {
        Some((self.current.get().expires_s()? as f64 - UnixTime::now().as_secs() as f64) / 86_400.0)
    }

    /// The certificate's state for `cluster health`. `None` if the listener has no key.
    pub(super) fn status(&self) -> Option<ListenerCertificate> {
        let (tls, now_s) = (self.current.get(), UnixTime::now().as_secs());
        let validity = tls.validity_s()?;
        let mut remaining_s = validity.end.saturating_sub_unsigned(now_s);
        let verifies_after = |seconds: &i64| {
            let then = Duration::from_secs(now_s.saturating_add_signed(*seconds));
            tls.check_peer(&tls, UnixTime::since_unix_epoch(then)).is_ok()
        };
        // A chain may hold a certificate that no peer needs, such as an old cross-signed root. It then verifies for longer.
        let later = (remaining_s.max(0).saturating_add(1)..LOOK_AHEAD_S).step_by(LOOK_STEP_S);
        remaining_s = later.take_while(verifies_after).last().unwrap_or(remaining_s);
        Some(ListenerCertificate {
            listener: self.name.clone(),
            remaining_s,
            lifetime_s: validity.end.saturating_sub(validity.start),
            is_inter_node: self.is_inter_node,
            has_reload_failed: self.is_outdated(),
        })
    }

    /// Whether the last reload was rejected, so that the listener still uses its older key and trust stores.
    pub fn is_outdated(&self) -> bool {
        self.last_load.lock().refused_at.is_some()
    }

    /// Reloads the key and trust stores if their settings or files have changed. If the new stores are invalid, the old
    /// ones stay in use.
    pub(super) fn refresh(&self, layers: Layers<'_>) {
        let mut last = self.last_load.lock();
        let has_new_settings = self.differ(&last, layers);
        let has_changed = has_new_settings
            || last.files.iter().any(|(path, seen)| read(path).ok().map(Secret::from) != *seen);
        if !has_changed && last.refused_at.is_none_or(|at| at.elapsed() < RETRY_AFTER) {
            return;
        }
        let (next, reading) = load(&self.name, layers);
        *last = reading;
        // Skip `check_next` if the settings have changed, because `check` validated them when they were altered.
        // `check_next` could also wrongly reject them: after a restart, the current TLS stores come from the broker's
        // config file and may be several certificate rotations old.
        let checked = next.and_then(|next| match has_new_settings && next.has_key() {
            true => Ok(next),
            false => self.check_next(&next, false).map(|()| next),
        });
        let listener = self.name.as_str();
        match checked {
            Ok(next) => {
                next.warnings()
                    .iter()
                    .for_each(|text| tracing::warn!("listener {listener}: {text}"));
                self.current.set(next);
                tracing::info!(listener, "the broker has loaded new TLS stores");
            }
            Err(error) => {
                last.refused_at = Some(Instant::now());
                if has_changed {
                    tracing::error!(listener, %error, "the new TLS stores are unusable, so the old ones stay in use");
                }
            }
        }
    }

    /// Validates a proposed config change before it enters the metadata. If the change names this listener's TLS
    /// settings (`is_named`), unchanged values are checked too, because operators set the same value again to reload
    /// the files.
    pub(super) fn check(&self, proposed: Layers<'_>, is_named: bool) -> Result<(), TlsError> {
        if is_named || self.differ(&self.last_load.lock(), proposed) {
            self.check_next(&load(&self.name, proposed).0?, true)?;
        }
        Ok(())
    }

    /// Checks that `next` can replace the current keystore and truststore. With `is_gradual`, it must also be
    /// compatible with nodes that still use the old stores. A reload of changed files skips that compatibility check,
    /// because the files may change on all nodes at once.
    fn check_next(&self, next: &ListenerTls, is_gradual: bool) -> Result<(), TlsError> {
        let (old, now) = (self.current.get(), UnixTime::now());
        old.check_successor(next, now)?;
        // Skip the peer checks if nodes cannot connect to each other with the current stores, so that broken stores can
        // be replaced.
        if self.is_inter_node && old.check_peer(&old, now).is_ok() {
            next.check_peer(next, now)?;
            if is_gradual {
                old.check_peer(next, now)?;
                next.check_peer(&old, now)?;
            }
        }
        Ok(())
    }

    fn differ(&self, last: &LoadAttempt, layers: Layers<'_>) -> bool {
        let lookup = lookup(&self.name, layers);
        last.settings.iter().any(|(name, seen)| lookup(name).map(Secret::from) != *seen)
    }
}

fn lookup(listener: &str, layers: Layers<'_>) -> impl Fn(&str) -> Option<String> {
    let settings = layers.listener(listener);
    move |name| match (listener, name) {
        (access::LISTENER, "ssl.client.auth") => access::client_auth(layers.server),
        _ => settings.get(name),
    }
}

fn load(listener: &str, layers: Layers<'_>) -> (Result<ListenerTls, TlsError>, LoadAttempt) {
    let lookup = lookup(listener, layers);
    let reading =
        RefCell::new(LoadAttempt { settings: Vec::new(), files: Vec::new(), refused_at: None });
    let tls = ListenerTls::load(Sources {
        lookup: &|name| {
            let text = lookup(name);
            reading
                .borrow_mut()
                .settings
                .push((name.to_owned(), text.as_deref().map(Secret::from)));
            text
        },
        read: &|path| {
            let bytes = read(path);
            reading
                .borrow_mut()
                .files
                .push((path.to_owned(), bytes.as_deref().ok().map(Secret::from)));
            bytes
        },
        system_roots: &|| rustls_native_certs::load_native_certs().certs,
    });
    (tls, reading.into_inner())
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    // Accept only regular files, because opening a named pipe could block forever.
    if !std::fs::metadata(path)?.is_file() {
        return Err(io::Error::other("this is not a regular file"));
    }
    let (mut file, mut bytes) = (std::fs::File::open(path)?.take(STORE_BYTES_MAX), Vec::new());
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}
