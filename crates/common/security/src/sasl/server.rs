//! The server's side of a login, for one listener. PLAIN and the envelope of OAUTHBEARER are here too.

use super::basis::Basis;
use super::jwt::Keys;
use super::scram::{escape_name, nonce};
use super::scram_server::Challenged;
use super::{Mechanism, Random, ScramHash, ServerSettings, SettingsError, Users};
use crate::Principal;
use thiserror::Error;

/// The most characters of unauthenticated input that a log line quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// The challenge for every bad token (RFC 7628, section 3.2.2).
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// Checks the logins of one listener. All its connections share it.
#[derive(Debug)]
pub struct Server {
    settings: ServerSettings,
    keys: Keys,
}

/// The state of one login.
#[derive(Debug)]
pub struct ServerLogin {
    mechanism: Mechanism,
    state: State,
}

#[derive(Debug)]
enum State {
    Begins {
        nonce: String,
    },
    Challenged(Box<Challenged>),
    /// The server has reported an invalid token, and waits for the client's acknowledgement.
    Failing(Refusal),
    Over,
}

impl ServerLogin {
    /// The mechanism that the client has chosen.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// The rejection that the next step will return. Some clients disconnect before that step.
    pub fn coming_refusal(&self) -> Option<&Refusal> {
        if let State::Failing(refusal) = &self.state { Some(refusal) } else { None }
    }
}

/// The response to an accepted message.
#[derive(Debug)]
pub enum Step {
    /// The client gets these bytes, and sends another message.
    Challenge(Vec<u8>),
    /// The client gets these bytes, and is logged in.
    Done(Vec<u8>, Session),
}

/// The result of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The client's identity.
    pub principal: Principal,
    /// How it has logged in.
    pub mechanism: Mechanism,
    /// Whether the client logged in with a delegation token. If so, it may not request delegation tokens.
    pub by_delegation_token: bool,
    /// When the client must have logged in again, in ms since 1970.
    pub expires_ms: Option<i64>,
    pub(super) basis: Basis,
}

impl Session {
    pub(super) fn of(user: &str, mechanism: Mechanism) -> Session {
        Session {
            principal: Principal::user(user),
            mechanism,
            by_delegation_token: false,
            expires_ms: None,
            basis: Basis::Settings,
        }
    }
}

/// Why a login has failed, for the server's log. The client only gets [`Mechanism::failure_text`].
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct Refusal(String);

impl Refusal {
    pub(super) fn new(reason: &str) -> Refusal {
        Refusal(reason.to_owned())
    }

    /// Appends client input to the reason, truncated and escaped.
    pub(super) fn about(reason: &str, words: &str) -> Refusal {
        let words: String = words.chars().take(QUOTED_CHARS_MAX).collect();
        Refusal(format!("{reason} '{}'", words.escape_debug()))
    }

    pub(super) fn malformed() -> Refusal {
        Refusal::new("the message is malformed")
    }

    /// The name is left out, because it may be a password in the wrong field.
    pub(super) fn unknown_user() -> Refusal {
        Refusal::new("the user is unknown")
    }

    pub(super) fn wrong_password(user: &str) -> Refusal {
        Refusal::about("the password is wrong for", user)
    }
}

impl Server {
    /// It refuses all OAuth tokens until it has [keys](Server::set_keys).
    pub fn new(settings: ServerSettings) -> Server {
        Server { settings, keys: Keys::default() }
    }

    /// The listener's settings.
    pub fn settings(&self) -> &ServerSettings {
        &self.settings
    }

    /// Replaces the keys that verify OAuth tokens by those of a JSON Web Key Set. Gives the number of usable keys.
    ///
    /// # Errors
    /// The text is no key set. The old keys stay.
    pub fn set_keys(&self, jwks: &[u8]) -> Result<usize, SettingsError> {
        self.keys.set(jwks)
    }

    /// Whether a token has named an unknown key since the keys were set.
    pub fn misses_a_key(&self) -> bool {
        self.keys.misses_one()
    }

    /// Begins a login, if the mechanism is enabled.
    pub fn begin(&self, mechanism: &str, random: Random) -> Option<ServerLogin> {
        let mechanism =
            self.settings.mechanisms().into_iter().find(|enabled| enabled.name() == mechanism)?;
        Some(ServerLogin { mechanism, state: State::Begins { nonce: nonce(&random) } })
    }

    /// Takes the client's next message. `now_ms` counts from 1970.
    ///
    /// # Errors
    /// The login has failed for good.
    pub fn step(
        &self,
        login: &mut ServerLogin,
        message: &[u8],
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<Step, Refusal> {
        let state = std::mem::replace(&mut login.state, State::Over);
        let fits = message.len() <= self.settings.frame_bytes_max();
        let message =
            str::from_utf8(message).ok().filter(|_| fits).ok_or_else(Refusal::malformed)?;
        let (answer, mut session) = match (state, login.mechanism) {
            (State::Begins { .. }, Mechanism::Plain) => (Vec::new(), self.check_password(message)?),
            (State::Begins { nonce }, Mechanism::Scram(hash)) => {
                let (challenged, challenge) = Challenged::new(hash, message, &nonce, users)?;
                login.state = State::Challenged(Box::new(challenged));
                return Ok(Step::Challenge(challenge));
            }
            (State::Begins { .. }, Mechanism::OAuthBearer) => {
                let (acts_as, token) = parse_bearer(message).ok_or_else(Refusal::malformed)?;
                match self.check_token(acts_as, token, now_ms) {
                    Ok(session) => (Vec::new(), session),
                    Err(refusal) => {
                        login.state = State::Failing(refusal);
                        return Ok(Step::Challenge(INVALID_TOKEN.to_vec()));
                    }
                }
            }
            (State::Challenged(challenged), _) => challenged.verify(message, users, now_ms)?,
            (State::Failing(refusal), _) => return Err(refusal),
            (State::Over, _) => return Err(Refusal::new("the login is over")),
        };
        let limit_ms = self
            .settings
            .session_max_ms(login.mechanism)
            .map(|ms| now_ms.saturating_add_unsigned(ms));
        session.expires_ms = session.expires_ms.into_iter().chain(limit_ms).min();
        Ok(Step::Done(answer, session))
    }

    fn check_password(&self, message: &str) -> Result<Session, Refusal> {
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let &[acts_as, user, password] = parts.as_slice() else { return Err(Refusal::malformed()) };
        if user.is_empty() || password.is_empty() {
            return Err(Refusal::malformed());
        }
        check_authorization_id(acts_as, user)?;
        // Compare fixed-length digests, so that the timing reveals nothing about the password (CVE-2021-38153).
        let digest = |text: &str| ScramHash::Sha256.digest(text.as_bytes());
        let known = self.settings.plain_password(user);
        match (known, digest(known.unwrap_or_default()) == digest(password)) {
            (Some(_), true) => Ok(Session::of(user, Mechanism::Plain)),
            (Some(_), false) => Err(Refusal::wrong_password(user)),
            (None, _) => Err(Refusal::unknown_user()),
        }
    }

    fn check_token(&self, acts_as: &str, token: &str, now_ms: i64) -> Result<Session, Refusal> {
        let expected = self.settings.expected_claims().ok_or_else(Refusal::malformed)?;
        let session = expected.check(&self.keys.verify(token)?, now_ms)?;
        check_authorization_id(acts_as, &escape_name(session.principal.name()))?;
        Ok(session)
    }
}

/// A client may not act as another user (CVE-2017-12610).
pub(super) fn check_authorization_id(acts_as: &str, user: &str) -> Result<(), Refusal> {
    if acts_as.is_empty() || acts_as == user {
        return Ok(());
    }
    Err(Refusal::new("the authorization id differs from the user"))
}

/// Splits a first message into its authorization id and the rest (RFC 5801). There is no channel binding.
pub(super) fn split_header(message: &str) -> Option<(&str, &str)> {
    let (acts_as, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    Some((if acts_as.is_empty() { acts_as } else { acts_as.strip_prefix("a=")? }, rest))
}

/// The authorization id and the token. Extensions mean nothing to this server.
fn parse_bearer(message: &str) -> Option<(&str, &str)> {
    let (acts_as, rest) = split_header(message)?;
    let mut pairs = rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?.split('\x01');
    let (scheme, token) = pairs.find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((acts_as, token.trim()))
}
