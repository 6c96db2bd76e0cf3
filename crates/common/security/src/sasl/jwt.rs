//! Checks OAuth tokens (RFC 7519): first the signature, then the claims.
//!
//! Only public keys from the listener's key set count. A token cannot bring its own key, or choose an algorithm
//! that needs none. The claims are checked here and not by `jsonwebtoken`, because that reads the clock.

use super::basis::Basis;
use super::{Mechanism, Refusal, Session, SettingsError};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

/// The largest header of a token. It is parsed before the signature is checked.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// How many keys are tried for a token that names none.
const KEYS_TRIED_MAX: usize = 8;

/// The shortest RSA modulus: 2048 bits.
const MODULUS_BYTES_MIN: usize = 256;

/// The issuer, the audience and the time against which [`verify_token`] checks a token.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedToken<'a> {
    /// The claim `iss`.
    pub issuer: &'a str,
    /// A member of the claim `aud`.
    pub audience: &'a str,
    /// The time, in ms since 1970.
    pub now_ms: i64,
    /// The allowed difference from the issuer's clock.
    pub clock_skew_ms: u64,
}

/// Checks a token against a key set, and gives its claims.
///
/// # Errors
/// The key set is malformed, or the token is invalid. The text holds no secret.
pub fn verify_token(
    token: &str,
    jwks: &[u8],
    expected: &ExpectedToken<'_>,
) -> Result<Value, Refusal> {
    let keys = Keys::default();
    keys.set(jwks).map_err(|error| Refusal::new(&format!("the key set is unusable: {error}")))?;
    let claims = keys.verify(token)?;
    let wanted = ExpectedClaims {
        issuer: Some(expected.issuer.to_owned()),
        audiences: vec![expected.audience.to_owned()],
        subject_claim: "sub".to_owned(),
        clock_skew_ms: expected.clock_skew_ms,
    };
    wanted.check(&claims, expected.now_ms)?;
    Ok(claims)
}

/// The present keys of an identity provider.
#[derive(Debug, Default)]
pub(super) struct Keys {
    keys: RwLock<Vec<Key>>,
    misses_one: AtomicBool,
}

impl Keys {
    /// Replaces the keys. Ignores keys of other types and uses, as RFC 7517 recommends.
    pub fn set(&self, jwks: &[u8]) -> Result<usize, SettingsError> {
        let jwks = jwks.strip_prefix("\u{feff}".as_bytes()).unwrap_or(jwks);
        let jwks: Value = serde_json::from_slice(jwks)
            .map_err(|error| SettingsError(format!("it is not JSON: {error}")))?;
        let listed = jwks.get("keys").and_then(Value::as_array);
        let listed = listed.ok_or_else(|| SettingsError("it has no list \"keys\"".to_owned()))?;
        let keys: Vec<Key> = listed.iter().filter_map(Key::parse).collect();
        let count = keys.len();
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
        self.misses_one.store(false, Ordering::Relaxed);
        Ok(count)
    }

    pub fn misses_one(&self) -> bool {
        self.misses_one.load(Ordering::Relaxed)
    }

    /// The claims of a token that one of the keys has signed.
    pub fn verify(&self, token: &str) -> Result<Value, Refusal> {
        let malformed = || Refusal::new("the token is no signed JWT");
        let (signed, signature) = token.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed
            .split_once('.')
            .filter(|(header, _)| header.len() <= HEADER_BYTES_MAX)
            .ok_or_else(malformed)?;
        // "crit" lists extensions that a reader must understand.
        let header =
            json(header).filter(|header| header.get("crit").is_none()).ok_or_else(malformed)?;
        let (name, id) = (text(&header, "alg").unwrap_or_default(), text(&header, "kid"));
        let unfit = || Refusal::about("no key fits the token's algorithm", name);
        let algorithm: Algorithm = name.parse().map_err(|_| unfit())?;

        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        let mut named =
            keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id).peekable();
        if named.peek().is_none() {
            self.misses_one.store(true, Ordering::Relaxed);
            return Err(Refusal::about(
                "the key set lacks the token's key",
                id.unwrap_or_default(),
            ));
        }
        let mut fitting =
            named.filter(|key| key.algorithms.contains(&name)).take(KEYS_TRIED_MAX).peekable();
        fitting.peek().ok_or_else(unfit)?;
        let verify = |key: &Key| {
            jsonwebtoken::crypto::verify(signature, signed.as_bytes(), &key.public, algorithm)
        };
        if !fitting.any(|key| verify(key).unwrap_or(false)) {
            return Err(Refusal::new("the token's signature is wrong"));
        }
        json(claims).ok_or_else(malformed)
    }
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithms: Vec<&'static str>,
    public: DecodingKey,
}

impl Key {
    fn parse(jwk: &Value) -> Option<Key> {
        let field = |name| text(jwk, name);
        let point = || DecodingKey::from_ec_components(field("x")?, field("y")?).ok();
        let (mut algorithms, public) = match (field("kty")?, field("crv")) {
            ("RSA", _) => {
                // Java's BigInteger puts a zero byte in front, and some providers leave it there.
                let number = |name| {
                    Some(
                        bytes(field(name)?)?
                            .into_iter()
                            .skip_while(|byte| *byte == 0)
                            .collect::<Vec<u8>>(),
                    )
                };
                let modulus = number("n").filter(|modulus| modulus.len() >= MODULUS_BYTES_MIN)?;
                let public = DecodingKey::from_rsa_raw_components(&modulus, &number("e")?);
                (vec!["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], public)
            }
            ("EC", Some("P-256")) => (vec!["ES256"], point()?),
            ("EC", Some("P-384")) => (vec!["ES384"], point()?),
            ("OKP", Some("Ed25519")) => {
                (vec!["EdDSA"], DecodingKey::from_ed_components(field("x")?).ok()?)
            }
            _ => return None,
        };
        algorithms.retain(|algorithm| field("alg").is_none_or(|only| only == *algorithm));
        let signs = !algorithms.is_empty() && field("use").is_none_or(|purpose| purpose == "sig");
        signs.then(|| Key { id: field("kid").map(str::to_owned), algorithms, public })
    }
}

/// The claims that a token must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExpectedClaims {
    /// `None` accepts any issuer.
    pub issuer: Option<String>,
    /// One of them is enough. An empty list accepts any audience.
    pub audiences: Vec<String>,
    /// The claim that names the user.
    pub subject_claim: String,
    pub clock_skew_ms: u64,
}

impl ExpectedClaims {
    pub fn check(&self, claims: &Value, now_ms: i64) -> Result<Session, Refusal> {
        let lacks = |name: &str| Refusal::about("the token lacks the claim", name);
        if let Some(expected) = &self.issuer {
            let issuer = text(claims, "iss").ok_or_else(|| lacks("iss"))?;
            if issuer != expected {
                return Err(Refusal::about("the token is from another issuer:", issuer));
            }
        }
        if !self.audiences.is_empty() {
            let audience = claims.get("aud").ok_or_else(|| lacks("aud"))?;
            let audiences =
                audience.as_array().map_or(std::slice::from_ref(audience), Vec::as_slice);
            let audiences: Vec<&str> = audiences.iter().filter_map(Value::as_str).collect();
            if !self.audiences.iter().any(|expected| audiences.contains(&expected.as_str())) {
                return Err(Refusal::about(
                    "the token is for another audience:",
                    &audiences.join(","),
                ));
            }
        }
        let user = text(claims, &self.subject_claim).map(str::trim).filter(|user| !user.is_empty());
        let user = user.ok_or_else(|| lacks(&self.subject_claim))?;

        let time_ms = |name: &str| {
            let seconds = claims.get(name).and_then(Value::as_f64).ok_or_else(|| lacks(name))?;
            Ok::<i64, Refusal>((seconds * 1000.0) as i64)
        };
        time_ms("iat")?;
        if claims.get("nbf").is_some()
            && time_ms("nbf")? > now_ms.saturating_add_unsigned(self.clock_skew_ms)
        {
            return Err(Refusal::about("the token is not valid yet for", user));
        }
        // If only the clock skew admits the token, its session gets the rest of that time.
        let end_ms = time_ms("exp")?;
        let ends_ms = [end_ms, end_ms.saturating_add_unsigned(self.clock_skew_ms)];
        let end_ms = ends_ms.into_iter().find(|end_ms| now_ms < *end_ms);
        let end_ms = end_ms.ok_or_else(|| Refusal::about("the token has expired for", user))?;
        let basis = Basis::BearerToken { ends_ms: end_ms };
        Ok(Session { expires_ms: Some(end_ms), basis, ..Session::of(user, Mechanism::OAuthBearer) })
    }
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

fn bytes(base64: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(base64.trim_end_matches('=')).ok()
}

fn json(base64: &str) -> Option<Value> {
    serde_json::from_slice(&bytes(base64)?).ok()
}
