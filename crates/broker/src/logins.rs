//! Sets up the SASL listeners. `headwater-node` performs the authentication, and this module supplies its settings,
//! keys and random bytes.

use crate::frame_budget::SMALL_FRAME_MAX;
use crate::jwks;
use headwater_metadata::config::ServerConfig;
use headwater_node::{Connection, SaslListener};
use headwater_protocol::frame::PREFIX_BYTES;
use headwater_security::sasl::{Random, Server, ServerSettings};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// How long a connection to a SASL listener may stay unauthenticated, in ms.
pub(crate) const LOGIN_TIME_MAX_MS: u64 = 60_000;

/// The maximum frame size before authentication, even if `sasl.server.max.receive.size` is higher. With larger frames,
/// unauthenticated clients could reserve all the memory that producers need. Only Kerberos has larger messages.
pub(crate) const LOGIN_FRAME_BYTES_MAX: usize = SMALL_FRAME_MAX - PREFIX_BYTES;

/// The SASL listeners by name, including controller listeners.
pub(crate) struct Logins(BTreeMap<String, Arc<SaslListener>>);

impl Logins {
    /// Validates each SASL listener's settings, and loads the OAuth key sets that are local files. Returns an error
    /// message for the operator on failure.
    pub fn new(config: &ServerConfig) -> Result<Logins, String> {
        let of_controller =
            config.controller_listeners.iter().filter(|_| config.uses_quorum_network());
        let listeners = config.listeners.iter().chain(of_controller);
        let open = |name: &str| {
            let given = config.listener_settings(name);
            let settings =
                ServerSettings::parse(&|setting| given.get(setting), config.jaas_modules(name));
            let server = Server::new(settings.map_err(|error| error.to_string())?);
            jwks::read_file(&server)?;
            Ok::<_, String>((name.to_owned(), Arc::new(SaslListener::new(server))))
        };
        listeners
            .filter(|listener| listener.security_protocol.uses_sasl())
            .map(|listener| {
                open(&listener.name).map_err(|error| of_listener(&listener.name, &error))
            })
            .collect::<Result<_, _>>()
            .map(Logins)
    }

    /// Fetches each listener's OAuth key set (JWKS), and starts the tasks that refresh them.
    pub async fn start(&self, timers: &mut JoinSet<()>) -> Result<(), String> {
        for (name, listener) in self.all() {
            for warning in listener.server.settings().warnings() {
                tracing::warn!(listener = name, "{warning}");
            }
            jwks::fetch_first(&listener.server).await.map_err(|error| of_listener(name, &error))?;
            timers.spawn_local(jwks::refresh_loop(name.to_owned(), Arc::clone(&listener.server)));
        }
        Ok(())
    }

    pub fn all(&self) -> impl Iterator<Item = (&str, &SaslListener)> {
        self.0.iter().map(|(name, listener)| (name.as_str(), &**listener))
    }

    pub fn of(&self, listener: &str) -> Option<&Arc<SaslListener>> {
        self.0.get(listener)
    }

    /// Requires SASL authentication on a new connection, if its listener uses SASL. After an error, the caller must
    /// close the connection.
    pub fn require_login(&self, connection: &mut Connection) -> Result<(), getrandom::Error> {
        if let Some(listener) = self.of(&connection.context.listener) {
            let mut random = Random::default();
            getrandom::fill(&mut random)?;
            connection.require_login(Arc::clone(listener), random);
        }
        Ok(())
    }
}

fn of_listener(name: &str, error: &str) -> String {
    format!("listener {name}: {error}")
}
