//! The server's side of SCRAM, for users and for delegation tokens.
//!
//! An unknown user gets a fake challenge, and fails at the same step as a wrong password, so that an attacker cannot
//! enumerate users.

use super::basis::Basis;
use super::scram::{base36, escape_name, xor};
use super::server::{check_authorization_id, split_header};
use super::{Mechanism, Refusal, SCRAM_ITERATIONS, ScramCredential, ScramHash, Session, Users};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The largest first message. The server keeps it until the second comes.
const FIRST_MESSAGE_BYTES_MAX: usize = 8 << 10;

/// The length of most salts that Kafka's tools make.
const USUAL_SALT_BYTES: usize = 25;

/// A login that waits for the client's proof.
#[derive(Debug)]
pub(super) struct Challenged {
    hash: ScramHash,
    /// A user, or the id of a token.
    name: String,
    is_token: bool,
    salt: Vec<u8>,
    iterations: u32,
    /// The two accepted prefixes of the client's final message.
    echoes: [String; 2],
    /// The messages so far, as both sides sign them.
    signed: String,
}

impl Challenged {
    /// Reads the first message, and gives the challenge.
    pub fn new(
        hash: ScramHash,
        message: &str,
        server_nonce: &str,
        users: &dyn Users,
    ) -> Result<(Self, Vec<u8>), Refusal> {
        let (acts_as, bare) = split_header(message)
            .filter(|_| message.len() <= FIRST_MESSAGE_BYTES_MAX)
            .ok_or_else(Refusal::malformed)?;
        let (name, client_nonce, is_token) = parse_first(bare).ok_or_else(Refusal::malformed)?;
        check_authorization_id(acts_as, &escape_name(&name))?;

        let model = users.decoy_model(hash).filter(|_| !is_token);
        let invented = invent(hash, &format!("{is_token},{name}"), model.as_ref(), users);
        let known = users.scram(hash, &name).filter(|_| !is_token);
        let (salt, iterations) = known.map_or(invented, |known| (known.salt, known.iterations));

        let nonce = format!("{client_nonce}{server_nonce}");
        let challenge = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(&salt));
        let header = BASE64_STANDARD.encode(message.strip_suffix(bare).unwrap_or_default());
        // librdkafka before 2.6.1 repeats its own nonce before the whole one.
        let echoes = ["", client_nonce].map(|repeated| format!("c={header},r={repeated}{nonce},"));
        let signed = format!("{bare},{challenge}");
        Ok((
            Self { hash, name, is_token, salt, iterations, echoes, signed },
            challenge.into_bytes(),
        ))
    }

    /// Reads the final message, and gives the server's signature.
    pub fn verify(
        &self,
        message: &str,
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<(Vec<u8>, Session), Refusal> {
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or_else(Refusal::malformed)?;
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| Refusal::malformed())?;
        if !self.echoes.iter().any(|echo| message.starts_with(echo)) {
            return Err(Refusal::new("the client has not repeated the nonce and its header"));
        }
        let (credential, session) = self.look_up(users, now_ms)?;
        let signed = format!("{},{without_proof}", self.signed);
        let signature = self.hash.hmac(credential.stored_key.expose(), signed.as_bytes());
        let stored_key = self.hash.digest(xor(&proof, signature.expose()).expose());
        if stored_key != credential.stored_key || proof.len() != signature.expose().len() {
            return Err(Refusal::wrong_password(&self.name));
        }
        let signature = self.hash.hmac(credential.server_key.expose(), signed.as_bytes());
        Ok((format!("v={}", BASE64_STANDARD.encode(signature.expose())).into_bytes(), session))
    }

    /// Reads the keys only now, so that a user who was removed after the challenge cannot log in.
    fn look_up(
        &self,
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<(ScramCredential, Session), Refusal> {
        let mechanism = Mechanism::Scram(self.hash);
        if !self.is_token {
            let credential =
                users.scram(self.hash, &self.name).ok_or_else(Refusal::unknown_user)?;
            let basis = Basis::Password(self.hash, Box::new(credential.clone()));
            return Ok((credential, Session { basis, ..Session::of(&self.name, mechanism) }));
        }
        let token = users
            .delegation_token(&self.name)
            .filter(|token| now_ms < token.expires_ms)
            .ok_or_else(|| Refusal::new("the delegation token is unknown or has expired"))?;
        let password = BASE64_STANDARD.encode(token.hmac.expose());
        let credential = ScramCredential::from_password(
            self.hash,
            password.as_bytes(),
            &self.salt,
            self.iterations,
        );
        let session = Session {
            principal: token.owner,
            mechanism,
            by_delegation_token: true,
            expires_ms: Some(token.expires_ms),
            basis: Basis::DelegationToken { id: self.name.clone(), ends_ms: token.expires_ms },
        };
        Ok((credential, session))
    }
}

/// The name, the client's nonce, and whether the name is the id of a token.
fn parse_first(bare: &str) -> Option<(String, &str, bool)> {
    let mut parts = bare.split(',');
    let escaped = parts.next()?.strip_prefix("n=")?;
    let nonce = parts.next()?.strip_prefix("r=")?;
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    let is_name = !name.is_empty() && escape_name(&name) == escaped;
    let is_nonce = !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
    let is_token = parts.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
    (is_name && is_nonce).then_some((name, nonce, is_token))
}

/// A salt and iterations that are always the same for one name, and look like those of the model.
fn invent(
    hash: ScramHash,
    name: &str,
    model: Option<&ScramCredential>,
    users: &dyn Users,
) -> (Vec<u8>, u32) {
    let bytes = ScramHash::Sha512
        .hmac(users.decoy_key().expose(), format!("{},{name}", hash.name()).as_bytes());
    let is_text = model.is_none_or(|model| model.salt.is_ascii());
    let salt = bytes.expose().iter().map(|byte| if is_text { base36(*byte) } else { *byte });
    let usual = (USUAL_SALT_BYTES, *SCRAM_ITERATIONS.start());
    let (salt_bytes, iterations) =
        model.map_or(usual, |model| (model.salt.len(), model.iterations));
    (salt.take(salt_bytes).collect(), iterations)
}
