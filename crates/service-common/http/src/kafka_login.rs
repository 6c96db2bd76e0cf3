//! Checks a caller's password or token by logging in with it at a broker.
//!
//! A successful login counts for a few seconds. Only a hash of the credentials is kept.

use crate::settings::SettingsError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_client::{
    Address, CallError, Connection, ConnectionConfig, ConnectionError, OAuthToken, Security,
    parse_bootstrap,
};
use headwater_security::Principal;
use headwater_security::sasl::Mechanism;
use headwater_settings::{Settings, below, take_table, text};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, timeout};

const PREFIX: &str = "authentication.kafka.";

headwater_settings::table! {
    BELOW_PREFIX:
    BOOTSTRAP = text("bootstrap.servers");
    PROTOCOL = text("security.protocol").or("SASL_SSL").one_of(&["SASL_SSL", "SASL_PLAINTEXT"]);
    MECHANISMS = text("sasl.enabled.mechanisms").or("SCRAM-SHA-512,SCRAM-SHA-256,PLAIN,OAUTHBEARER");
    SUBJECT_CLAIM = text("sasl.oauthbearer.sub.claim.name").or("sub");
}

/// A deleted user or an expired token is admitted for at most this long.
const LOGIN_AGE_MAX: Duration = Duration::from_secs(5);
/// While no broker answers, a password that was right counts for this long.
const STALE_AGE_MAX: Duration = Duration::from_secs(60);
const LOGINS_KEPT_MAX: usize = 10_000;
const CHECKS_AT_ONCE_MAX: usize = 16;
/// The time for one broker, and for a whole check with its wait.
const BROKER_TIME_MAX: Duration = Duration::from_secs(5);
const CHECK_TIME_MAX: Duration = Duration::from_secs(20);

/// The content of the header `Authorization`.
pub(crate) enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

pub(crate) enum Failure {
    /// A broker has rejected the credentials.
    Rejected(String),
    Unavailable(String),
}

#[derive(Debug)]
pub(crate) struct KafkaLogin {
    brokers: Vec<Address>,
    /// The position of the broker that has answered last.
    preferred: AtomicUsize,
    /// TLS, or nothing.
    transport: Security,
    mechanisms: Vec<Mechanism>,
    subject_claim: String,
    logins: Mutex<BTreeMap<[u8; 32], Arc<Slot>>>,
    checks: Semaphore,
}

/// The last success of one set of credentials. Its lock lets concurrent requests share a check.
type Slot = AsyncMutex<Option<Success>>;

#[derive(Debug)]
struct Success {
    at: Instant,
    /// The last check. It is later than `at` while no broker answers.
    checked: Instant,
    mechanism: Mechanism,
    principal: Principal,
}

impl KafkaLogin {
    pub fn parse(given: &Settings) -> Result<KafkaLogin, SettingsError> {
        let wrong = |name: &str, text: &dyn std::fmt::Display| {
            SettingsError(format!("{PREFIX}{name}: {text}"))
        };
        let mut tls = below(given.given(), PREFIX);
        let own = take_table(BELOW_PREFIX, &mut tls)
            .map_err(|it| SettingsError(format!("{PREFIX}{it}")))?;
        if let Some(name) = tls.keys().find(|name| !name.starts_with("ssl.")) {
            let names = format!("ssl.*, {BOOTSTRAP}, {PROTOCOL}, {MECHANISMS}, {SUBJECT_CLAIM}");
            return Err(wrong(name, &format!("unknown; the names are {names}")));
        }
        let brokers = own.get(BOOTSTRAP).ok_or_else(|| {
            wrong(BOOTSTRAP.name, &"set it to brokers' listeners that have a SASL login")
        })?;
        tls.insert(PROTOCOL.name.to_owned(), own.text(PROTOCOL).replace("SASL_", ""));
        let mechanisms = own.text(MECHANISMS).split(',').map(|name| Mechanism::parse(name.trim()));
        Ok(KafkaLogin {
            brokers: parse_bootstrap(brokers).map_err(|error| wrong(BOOTSTRAP.name, &error))?,
            preferred: AtomicUsize::new(0),
            transport: Security::from_properties(tls).map_err(|error| wrong("ssl.*", &error))?,
            mechanisms: mechanisms
                .collect::<Result<_, _>>()
                .map_err(|it| wrong(MECHANISMS.name, &it))?,
            subject_claim: own.text(SUBJECT_CLAIM).to_owned(),
            logins: Mutex::default(),
            checks: Semaphore::new(CHECKS_AT_ONCE_MAX),
        })
    }

    pub async fn check(&self, credentials: &Credentials) -> Result<Principal, Failure> {
        let slot = self.slot(credentials);
        let late = || Failure::Unavailable("no broker answers in time".to_owned());
        let mut last = timeout(CHECK_TIME_MAX, slot.lock()).await.map_err(|_| late())?;
        if let Some(last) = last.as_ref().filter(|last| last.checked.elapsed() < LOGIN_AGE_MAX) {
            return Ok(last.principal.clone());
        }
        let (at, first) = (Instant::now(), last.as_ref().map(|last| last.mechanism));
        // The box keeps the state of a connection out of each request's future.
        let outcome = timeout(CHECK_TIME_MAX, Box::pin(self.log_in(credentials, first))).await;
        match (outcome.unwrap_or_else(|_| Err(late())), last.take()) {
            (Ok((mechanism, principal)), _) => {
                Ok(last.insert(Success { at, checked: at, mechanism, principal }).principal.clone())
            }
            (Err(Failure::Unavailable(_)), Some(old))
                if old.mechanism != Mechanism::OAuthBearer && old.at.elapsed() < STALE_AGE_MAX =>
            {
                Ok(last.insert(Success { checked: Instant::now(), ..old }).principal.clone())
            }
            (Err(failure), _) => Err(failure),
        }
    }

    /// If all places hold recent logins, the slot is not kept.
    fn slot(&self, credentials: &Credentials) -> Arc<Slot> {
        let key = match credentials {
            Credentials::Password { user, password } => {
                Sha256::digest(format!("P{user}:{password}"))
            }
            Credentials::Token(token) => Sha256::digest(format!("T{token}")),
        };
        let key: [u8; 32] = key.into();
        let mut logins = self.logins.lock();
        if let Some(slot) = logins.get(&key) {
            return Arc::clone(slot);
        }
        if logins.len() >= LOGINS_KEPT_MAX {
            let is_recent = |last: &Success| last.at.elapsed() < STALE_AGE_MAX;
            logins.retain(|_, slot| {
                slot.try_lock().map_or(true, |it| it.as_ref().is_some_and(is_recent))
            });
        }
        let slot = Arc::default();
        if logins.len() < LOGINS_KEPT_MAX {
            logins.insert(key, Arc::clone(&slot));
        }
        slot
    }

    /// Tries each mechanism that fits the credentials, beginning with `first`.
    async fn log_in(
        &self,
        credentials: &Credentials,
        first: Option<Mechanism>,
    ) -> Result<(Mechanism, Principal), Failure> {
        let _place = self.checks.acquire().await;
        let is_token = matches!(credentials, Credentials::Token(_));
        let mut mechanisms = self.mechanisms.clone();
        mechanisms.retain(|mechanism| (*mechanism == Mechanism::OAuthBearer) == is_token);
        mechanisms.sort_by_key(|mechanism| Some(*mechanism) != first);
        let mut reasons = Vec::new();
        for mechanism in mechanisms {
            let (security, principal) = self.prepare(credentials, mechanism)?;
            match self.connect(&security).await {
                Ok(()) => return Ok((mechanism, principal)),
                Err(Failure::Rejected(reason)) => reasons.push(reason),
                Err(failure) => return Err(failure),
            }
        }
        if reasons.is_empty() {
            reasons.push(format!("no mechanism of {PREFIX}{MECHANISMS} takes such credentials"));
        }
        Err(Failure::Rejected(reasons.join("; ")))
    }

    /// The login, and the principal that the broker will see if it succeeds.
    fn prepare(
        &self,
        credentials: &Credentials,
        mechanism: Mechanism,
    ) -> Result<(Security, Principal), Failure> {
        let malformed = || Failure::Rejected("the credentials are malformed".to_owned());
        let transport = self.transport.clone();
        match credentials {
            Credentials::Password { user, .. } if user.contains(char::is_control) => {
                Err(malformed())
            }
            Credentials::Password { user, password } => {
                let security = transport.with_sasl(&|name| match name {
                    "sasl.mechanism" => Some(mechanism.name().to_owned()),
                    "sasl.username" => Some(user.clone()),
                    "sasl.password" => Some(password.clone()),
                    _ => None,
                });
                Ok((security.map_err(|_| malformed())?, Principal::user(user)))
            }
            Credentials::Token(token) => {
                let user = claim(token, &self.subject_claim).ok_or_else(malformed)?;
                let token = token.clone();
                let next = move || std::future::ready(Ok(OAuthToken::new(&token, CHECK_TIME_MAX)));
                Ok((transport.with_tokens(next), Principal::user(&user)))
            }
        }
    }

    /// Logs in at the first broker that answers.
    async fn connect(&self, security: &Security) -> Result<(), Failure> {
        let brokers = self.brokers.iter().enumerate().cycle().skip(self.preferred.load(Relaxed));
        let mut reason = String::new();
        for (position, broker) in brokers.take(self.brokers.len()) {
            let config = ConnectionConfig::default();
            let opened = Connection::open(security, broker, None, config, BROKER_TIME_MAX);
            let outcome = match timeout(BROKER_TIME_MAX, opened).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(CallError::Connection {
                    cause: ConnectionError::Login { reason, .. },
                    ..
                })) => Err(Failure::Rejected(reason)),
                Ok(Err(error)) => {
                    reason = error.to_string();
                    continue;
                }
                Err(_) => {
                    reason = format!("{broker} does not answer");
                    continue;
                }
            };
            self.preferred.store(position, Relaxed);
            return outcome;
        }
        Err(Failure::Unavailable(reason))
    }
}

/// A claim of a JSON Web Token. It can be trusted once a broker has accepted the token.
fn claim(token: &str, name: &str) -> Option<String> {
    let [_, claims, _] = token.split('.').collect::<Vec<_>>()[..] else { return None };
    let claims = URL_SAFE_NO_PAD.decode(claims.trim_end_matches('=')).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    Some(claims.get(name)?.as_str()?.trim().to_owned()).filter(|user| !user.is_empty())
}
