//! Fetches the keys that verify OAuth tokens (KIP-768), from a file or by HTTP.
//!
//! Logins never wait for keys to be fetched. The URL comes only from the configuration, never from a token. If a fetch
//! fails, the old keys stay in use.

use headwater_client::Security;
use headwater_client::internal::{ExponentialBackoff, http};
use headwater_security::jaas::Module;
use headwater_security::sasl::{Mechanism, Server};
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The maximum size of a JSON Web Key Set, in bytes.
const BYTES_MAX: usize = 1 << 20;

/// How often the broker rereads a key file, or checks whether a fetch is due.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The minimum time between two key set fetches caused by tokens with an unknown key. The limit is needed because any
/// unauthenticated client can send such tokens.
const EXTRA_FETCH_PAUSE: Duration = Duration::from_secs(10);

/// The lower bound on the first backoff after a failure.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// Loads the initial keys for verifying OAuth tokens, if the JWKS URL names a local file.
pub(crate) fn read_file(server: &Server) -> Result<(), String> {
    let Some(path) = server.settings().jwks().and_then(|source| path_of(&source.url)) else {
        return Ok(());
    };
    install(server, read(&path))
}

/// Fetches the initial keys for verifying OAuth tokens. As in Kafka, the retries end after `retry.backoff.max.ms`.
pub(crate) async fn fetch_first(server: &Server) -> Result<(), String> {
    let Some(source) = server.settings().jwks() else { return Ok(()) };
    let (begun, limit) = (Instant::now(), source.retry_backoff_max);
    let mut backoff = ExponentialBackoff::new(source.retry_backoff.max(BACKOFF_MIN), limit);
    loop {
        let pause = backoff.next_pause();
        match install(server, fetch(server, &source.url).await) {
            Err(_) if begun.elapsed() + pause < limit => sleep(pause).await,
            outcome => return outcome,
        }
    }
}

/// Refetches the JWKS when its refresh interval has passed, or when a token has named an unknown key.
pub(crate) async fn refresh_loop(listener: String, server: Arc<Server>) {
    let Some(source) = server.settings().jwks() else { return };
    let is_file = path_of(&source.url).is_some();
    let (mut fetched, mut extra_pause, mut is_failing) = (Instant::now(), Duration::ZERO, false);
    loop {
        sleep(CHECK_EVERY).await;
        let pause =
            if is_failing { source.retry_backoff_max.min(source.refresh) } else { source.refresh };
        let pause = if server.misses_a_key() { pause.min(extra_pause) } else { pause };
        if !is_file && fetched.elapsed() < pause {
            continue;
        }
        let outcome = install(&server, fetch(&server, &source.url).await);
        match (&outcome, is_failing) {
            (Err(error), false) => {
                tracing::warn!(listener, error, "the OAuth keys could not be refreshed")
            }
            (Ok(()), true) => tracing::info!(listener, "the OAuth keys were refreshed again"),
            (Ok(()), false) | (Err(_), true) => {}
        }
        (fetched, extra_pause, is_failing) = (Instant::now(), EXTRA_FETCH_PAUSE, outcome.is_err());
    }
}

/// Replaces the server's keys with the key set `jwks`. A set without usable keys returns an error but still replaces
/// the old one, because the provider has withdrawn the old keys.
fn install(server: &Server, jwks: io::Result<Vec<u8>>) -> Result<(), String> {
    let problem = match jwks.and_then(|jwks| server.set_keys(&jwks).map_err(io::Error::other)) {
        Ok(0) => "it has no signing key of RSA with 2048 bits or more, P-256, P-384 or Ed25519"
            .to_owned(),
        Ok(_) => return Ok(()),
        Err(error) => error.to_string(),
    };
    let url =
        server.settings().jwks().map(|source| without_secrets(&source.url)).unwrap_or_default();
    Err(format!(
        "the key set of sasl.oauthbearer.jwks.endpoint.url ({url}) cannot be used: {problem}"
    ))
}

async fn fetch(server: &Server, url: &str) -> io::Result<Vec<u8>> {
    if let Some(path) = path_of(url) {
        return tokio::task::spawn_blocking(move || read(&path)).await?;
    }
    // As in Kafka, take the TLS settings for the OAuth provider from the options of the JAAS login module.
    let options =
        server.settings().modules(Mechanism::OAuthBearer).iter().flat_map(Module::options);
    let settings =
        options.filter(|(name, _)| name.starts_with("ssl.")).chain([("security.protocol", "SSL")]);
    let tls = url.starts_with("https:").then(|| Security::from_properties(settings));
    let tls = tls.transpose().map_err(io::Error::other)?;
    let mut call = http::Call::get(url);
    (call.tls, call.bytes_max) = (tls.as_ref(), BYTES_MAX);
    let response = call.send().await?;
    match response.status {
        200 => Ok(response.body.into()),
        status => Err(io::Error::other(format!("the server has answered with status {status}"))),
    }
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    // Check for a regular file before opening it, because opening a named pipe would block until a writer appears.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX as u64 {
        return Err(io::Error::other(format!("it is not a file of at most {BYTES_MAX} bytes")));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(headwater_types::text::decode(&bytes)?.into_bytes())
}

/// The path in `file:/PATH` or `file:///PATH`.
fn path_of(url: &str) -> Option<String> {
    let path = url.strip_prefix("file:")?;
    Some(path.strip_prefix("//").unwrap_or(path).replace("%20", " "))
}

/// Strips the user info and the query from a URL, because they may hold a password or a key.
fn without_secrets(url: &str) -> &str {
    let url = url.split_once('?').map_or(url, |(before, _)| before);
    url.rsplit_once('@').map_or(url, |(_, behind)| behind)
}
