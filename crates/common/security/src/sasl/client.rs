//! The client's side of a login.

use super::scram::{escape_name, nonce, xor};
use super::{
    Mechanism, Random, SCRAM_ITERATIONS, ScramCredential, ScramHash, SettingsError, module_for,
};
use crate::Secret;
use crate::jaas::Module;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use thiserror::Error;

/// The most iterations that a server may ask of a client. Other servers allow more than Kafka does.
const ITERATIONS_MAX: u32 = 1 << 17;

/// The most characters of a server's error message that an error quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// The credentials with which a client authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    mechanism: Mechanism,
    user: String,
    /// The password of SCRAM, or the only message of the other mechanisms.
    secret: Secret,
    is_delegation_token: bool,
}

impl Credentials {
    /// For PLAIN or SCRAM.
    ///
    /// # Errors
    /// The mechanism takes no password, or a part is empty.
    pub fn password(
        mechanism: Mechanism,
        user: &str,
        password: Secret,
    ) -> Result<Self, SettingsError> {
        let secret = match mechanism {
            Mechanism::OAuthBearer => {
                return Err(SettingsError("OAUTHBEARER needs a token, not a password".to_owned()));
            }
            _ if user.is_empty() || password.expose().is_empty() => {
                return Err(SettingsError(format!("{mechanism} needs a username and a password")));
            }
            Mechanism::Plain => [b"\0", user.as_bytes(), b"\0", password.expose()].concat().into(),
            Mechanism::Scram(_) => password,
        };
        Ok(Self { mechanism, user: user.to_owned(), secret, is_delegation_token: false })
    }

    /// Reads the options `username`, `password` and `tokenauth`.
    ///
    /// # Errors
    /// Those of [`module_for`] and [`Credentials::password`].
    pub fn from_jaas(mechanism: Mechanism, modules: &[Module]) -> Result<Self, SettingsError> {
        let module = module_for(mechanism, modules)?;
        let option = |name| module.option(name).unwrap_or_default();
        Ok(Self {
            is_delegation_token: option("tokenauth").eq_ignore_ascii_case("true"),
            ..Self::password(mechanism, option("username"), option("password").into())?
        })
    }

    /// For OAUTHBEARER, with the extensions of KIP-342.
    ///
    /// # Errors
    /// The token or an extension has characters that the message cannot carry.
    pub fn bearer(token: Secret, extensions: &[(String, String)]) -> Result<Self, SettingsError> {
        let token = token.expose().trim_ascii();
        if token.is_empty() || !token.iter().all(u8::is_ascii_graphic) {
            return Err(SettingsError(
                "the OAuth token is empty, or more than one word of ASCII".to_owned(),
            ));
        }
        let mut tail = String::new();
        for (name, value) in extensions {
            let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            if !is_name || name == "auth" || value.contains(char::is_control) {
                return Err(SettingsError(format!(
                    "the SASL extension '{name}' needs a name of letters other than 'auth', and a printable value"
                )));
            }
            tail += &format!("\x01{name}={value}");
        }
        let secret = [b"n,,\x01auth=Bearer ", token, tail.as_bytes(), b"\x01\x01"].concat().into();
        Ok(Self {
            mechanism: Mechanism::OAuthBearer,
            user: String::new(),
            secret,
            is_delegation_token: false,
        })
    }

    /// The mechanism for the handshake.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }
}

/// The client has given up a login.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct LoginError(String);

/// One login of a client.
#[derive(Debug)]
pub struct ClientLogin {
    credentials: Credentials,
    nonce: String,
    state: State,
}

#[derive(Debug)]
enum State {
    Begins,
    SentFirst,
    SentProof { server_signature: Secret },
    Over,
}

impl ClientLogin {
    /// A login that has sent nothing yet.
    pub fn new(credentials: &Credentials, random: Random) -> Self {
        Self { credentials: credentials.clone(), nonce: nonce(&random), state: State::Begins }
    }

    /// The mechanism for the handshake.
    pub fn mechanism(&self) -> Mechanism {
        self.credentials.mechanism
    }

    /// Takes the server's response, which is empty in the first call. Returns the next message, or `None` once the
    /// client is logged in.
    ///
    /// # Errors
    /// The server has refused the client, or has not proved that it knows the password.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Secret>, LoginError> {
        let answer = String::from_utf8_lossy(answer);
        let refused = || {
            let words: String = answer
                .chars()
                .filter(|letter| !letter.is_control())
                .take(QUOTED_CHARS_MAX)
                .collect();
            LoginError(format!("the server has refused the login: {words}"))
        };
        match (std::mem::replace(&mut self.state, State::Over), self.mechanism()) {
            (State::Over, _) => Err(LoginError("the login is over".to_owned())),
            (State::Begins, mechanism) => {
                self.state = State::SentFirst;
                Ok(Some(match mechanism {
                    Mechanism::Scram(_) => format!("n,,{}", self.first_bare()).into(),
                    Mechanism::Plain | Mechanism::OAuthBearer => self.credentials.secret.clone(),
                }))
            }
            _ if answer.starts_with("e=") => Err(refused()),
            (State::SentFirst, Mechanism::Scram(hash)) => self.prove(hash, &answer).map(Some),
            (State::SentFirst, _) if answer.is_empty() => Ok(None),
            (State::SentFirst, _) => Err(refused()),
            (State::SentProof { server_signature }, _) => {
                let signature = answer.split(',').next().and_then(|part| part.strip_prefix("v="));
                let signature = signature.and_then(|text| BASE64_STANDARD.decode(text).ok());
                if signature.map(Secret::from) != Some(server_signature) {
                    return Err(LoginError(
                        "the server has not proved that it knows the password".to_owned(),
                    ));
                }
                Ok(None)
            }
        }
    }

    fn first_bare(&self) -> String {
        let extension = if self.credentials.is_delegation_token { ",tokenauth=true" } else { "" };
        format!("n={},r={}{extension}", escape_name(&self.credentials.user), self.nonce)
    }

    fn prove(&mut self, hash: ScramHash, challenge: &str) -> Result<Secret, LoginError> {
        let (nonce, salt, iterations) = parse_challenge(challenge)
            .filter(|(nonce, ..)| nonce.starts_with(&self.nonce))
            .ok_or_else(|| LoginError("the server's SCRAM challenge is malformed".to_owned()))?;
        let least = *SCRAM_ITERATIONS.start();
        if !(least..=ITERATIONS_MAX).contains(&iterations) {
            return Err(LoginError(format!(
                "the server asks for {iterations} SCRAM iterations; the client accepts {least} to {ITERATIONS_MAX}"
            )));
        }
        let salted = hash.salted_password(self.credentials.secret.expose(), &salt, iterations);
        let keys = ScramCredential::from_salted(hash, salted.expose(), &salt, iterations);
        // "biws" is the base64 of the first message's "n,,".
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{without_proof}", self.first_bare());
        let sign = |key: &Secret| hash.hmac(key.expose(), signed.as_bytes());
        let proof = xor(hash.client_key(salted.expose()).expose(), sign(&keys.stored_key).expose());
        self.state = State::SentProof { server_signature: sign(&keys.server_key) };
        Ok(format!("{without_proof},p={}", BASE64_STANDARD.encode(proof.expose())).into())
    }
}

/// Nonce, salt and iterations.
fn parse_challenge(challenge: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut parts = challenge.split(',');
    let mut part = |name: &str| parts.next()?.strip_prefix(name);
    Some((part("r=")?, BASE64_STANDARD.decode(part("s=")?).ok()?, part("i=")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn begun() -> ClientLogin {
        let credentials =
            Credentials::password(Mechanism::Scram(ScramHash::Sha256), "user", "pencil".into())
                .unwrap();
        let mut login =
            ClientLogin { credentials, nonce: NONCE[..20].to_owned(), state: State::Begins };
        assert_eq!(login.step(&[]), Ok(Some("n,,n=user,r=rOprNGfwEbeRWgbNEkqO".into())));
        login
    }

    #[test]
    fn the_messages_are_those_of_rfc_7677() {
        for (last, is_right) in [
            ("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", true),
            ("v=6rri", false),
            ("", false),
        ] {
            let mut login = begun();
            let proof =
                login.step(format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").as_bytes());
            let expected =
                format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
            assert_eq!(proof, Ok(Some(expected.into())));
            assert_eq!(login.step(last.as_bytes()) == Ok(None), is_right, "{last}");
        }
    }

    #[test]
    fn a_weak_costly_or_foreign_challenge_gets_no_proof() {
        let with = |iterations: u32| format!("r={NONCE},s=AAAA,i={iterations}");
        for challenge in
            [&with(4095), &with(ITERATIONS_MAX + 1), "r=other,s=AAAA,i=4096", "e=no", ""]
        {
            assert!(begun().step(challenge.as_bytes()).is_err(), "{challenge}");
        }
    }
}
