//! OAuth tokens. All connections of a client share one token. The first login that finds it near expiry fetches a new
//! one.

use super::files;
use crate::core::ConnectionError;
use headwater_security::Secret;
use headwater_security::sasl::Credentials;
use std::error::Error;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The timeout for the application's token function.
const FUNCTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two requests for a token after a failure, so that many connections do not flood the token server.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// An access token, for [`Security::with_tokens`](super::Security::with_tokens).
#[derive(Clone, Debug)]
pub struct OAuthToken {
    value: Secret,
    lifetime: Duration,
    extensions: Vec<(String, String)>,
}

impl OAuthToken {
    /// A token that is valid for `lifetime` from now on.
    pub fn new(value: impl Into<String>, lifetime: Duration) -> Self {
        Self { value: Secret::from(value.into()), lifetime, extensions: Vec::new() }
    }

    /// Adds a SASL extension (KIP-342).
    #[must_use]
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.extensions.push((name.into(), value.into()));
        self
    }
}

type TokenFuture =
    Pin<Box<dyn Future<Output = Result<OAuthToken, Box<dyn Error + Send + Sync>>> + Send>>;

pub(super) enum Source {
    /// No source yet. The application may still supply a token function.
    Missing,
    /// A token file. Each login reads it again, because another program renews it.
    File(String),
    #[cfg(feature = "tls")]
    Endpoint(Box<super::endpoint::Endpoint>),
    Function(Box<dyn Fn() -> TokenFuture + Send + Sync>),
}

pub(super) struct Tokens {
    source: Source,
    pub extensions: Vec<(String, String)>,
    /// Locked while a token is fetched, so that concurrent logins fetch only one.
    cache: Box<Mutex<Cache>>,
}

#[derive(Default)]
struct Cache {
    token: Option<CachedToken>,
    failure: Option<(Instant, ConnectionError)>,
}

struct CachedToken {
    credentials: Credentials,
    since: Instant,
    lifetime: Duration,
}

impl Tokens {
    pub fn new(source: Source, extensions: Vec<(String, String)>) -> Self {
        Self { source, extensions, cache: Box::default() }
    }

    pub fn lacks_source(&self) -> bool {
        matches!(self.source, Source::Missing)
    }

    pub async fn current(&self) -> Result<Credentials, ConnectionError> {
        let mut cache = self.cache.lock().await;
        if let Some(held) =
            cache.token.as_ref().filter(|held| held.since.elapsed() < held.lifetime / 5 * 4)
        {
            return Ok(held.credentials.clone());
        }
        let error = match &cache.failure {
            Some((at, error)) if at.elapsed() < RETRY_AFTER => error.clone(),
            _ => match self.fetch().await {
                Ok(held) => return Ok(cache.token.insert(held).credentials.clone()),
                Err(error) => cache.failure.insert((Instant::now(), error)).1.clone(),
            },
        };
        let Some(held) = cache.token.as_ref().filter(|held| held.since.elapsed() < held.lifetime)
        else {
            return Err(error);
        };
        tracing::warn!(%error, "the OAuth token cannot be renewed; the old one is still valid");
        Ok(held.credentials.clone())
    }

    /// Shortens the cached token's lifetime. Call this when a broker rejects the token, because its signing key may
    /// have been revoked.
    pub fn expire_soon(&self) {
        if let Ok(mut cache) = self.cache.try_lock()
            && let Some(held) = &mut cache.token
        {
            held.lifetime = held.lifetime.min(RETRY_AFTER);
        }
    }

    async fn fetch(&self) -> Result<CachedToken, ConnectionError> {
        let since = Instant::now();
        let token = match &self.source {
            Source::Missing => {
                let remedy =
                    "set sasl.oauthbearer.token.endpoint.url, or call Security::with_tokens";
                return Err(ConnectionError::Login {
                    reason: "OAUTHBEARER has no source of tokens".to_owned(),
                    remedy,
                });
            }
            Source::File(path) => {
                match files::read_text(path).map_err(|error| no_token(path, error))?.trim() {
                    // Another program may be rewriting the file, so treat this as transient.
                    "" => return Err(no_token(path, "the file is empty")),
                    text => OAuthToken::new(text, Duration::ZERO),
                }
            }
            #[cfg(feature = "tls")]
            Source::Endpoint(endpoint) => endpoint.fetch().await?,
            Source::Function(next) => {
                let token =
                    timeout(FUNCTION_TIMEOUT, next()).await.unwrap_or_else(|late| Err(late.into()));
                token.map_err(|error| no_token("the program's function", error))?
            }
        };
        let extensions = [self.extensions.as_slice(), &token.extensions].concat();
        let credentials = Credentials::bearer(token.value, &extensions).map_err(|error| {
            ConnectionError::Login {
                reason: error.to_string(),
                remedy: "give the access token alone, without `Bearer` or quotes",
            }
        })?;
        Ok(CachedToken { credentials, since, lifetime: token.lifetime })
    }
}

/// A transient failure to get a token.
pub(super) fn no_token(source: &str, error: impl std::fmt::Display) -> ConnectionError {
    ConnectionError::Io { message: format!("no OAuth token from {source}: {error}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test(start_paused = true)]
    async fn a_token_is_shared_renewed_early_and_kept_through_an_outage() {
        let calls = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&calls);
        let next = move || -> TokenFuture {
            let is_down = matches!(counter.fetch_add(1, Ordering::Relaxed), 2 | 3);
            Box::pin(async move {
                if is_down {
                    Err("down".into())
                } else {
                    Ok(OAuthToken::new("t", Duration::from_secs(100)))
                }
            })
        };
        let tokens = Tokens::new(Source::Function(Box::new(next)), Vec::new());
        let after = async |seconds| {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            (tokens.current().await.is_ok(), calls.load(Ordering::Relaxed))
        };
        assert_eq!(
            [after(0).await, after(79).await, after(1).await],
            [(true, 1), (true, 1), (true, 2)]
        );
        assert_eq!([after(90).await, after(0).await], [(true, 3); 2], "the old token serves");
        assert_eq!([after(10).await, after(1).await], [(false, 4), (true, 5)]);
        tokens.expire_soon();
        assert_eq!([after(0).await, after(1).await], [(true, 5), (true, 6)]);
    }
}
