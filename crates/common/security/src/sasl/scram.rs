//! The keys and signatures of SCRAM (RFC 5802, section 3), which both sides compute.
//!
//! As in Kafka, names and passwords are plain UTF-8 without SASLprep.

use super::Random;
use crate::Secret;
use hmac::{EagerHash, Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};
use std::ops::RangeInclusive;

/// The iterations that Kafka accepts for a credential.
pub const SCRAM_ITERATIONS: RangeInclusive<u32> = 4096..=16384;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramHash {
    /// Both, in the order of their codes.
    pub const ALL: [ScramHash; 2] = [ScramHash::Sha256, ScramHash::Sha512];

    /// The inverse of [`ScramHash::code`].
    pub fn from_code(code: i8) -> Option<ScramHash> {
        Self::ALL.into_iter().find(|hash| hash.code() == code)
    }

    /// The inverse of [`ScramHash::name`].
    pub fn from_name(name: &str) -> Option<ScramHash> {
        Self::ALL.into_iter().find(|hash| hash.name() == name)
    }

    /// The number of the mechanism in Kafka's requests.
    pub fn code(self) -> i8 {
        match self {
            ScramHash::Sha256 => 1,
            ScramHash::Sha512 => 2,
        }
    }

    /// The name of the mechanism.
    pub fn name(self) -> &'static str {
        match self {
            ScramHash::Sha256 => "SCRAM-SHA-256",
            ScramHash::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The form in which AlterUserScramCredentials carries a password. It is enough to log in.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Secret {
        match self {
            ScramHash::Sha256 => {
                pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password, salt, iterations).into()
            }
            ScramHash::Sha512 => {
                pbkdf2::pbkdf2_hmac_array::<Sha512, 64>(password, salt, iterations).into()
            }
        }
    }

    pub(super) fn client_key(self, salted: &[u8]) -> Secret {
        self.hmac(salted, b"Client Key")
    }

    pub(super) fn digest(self, bytes: &[u8]) -> Secret {
        match self {
            ScramHash::Sha256 => Sha256::digest(bytes).to_vec().into(),
            ScramHash::Sha512 => Sha512::digest(bytes).to_vec().into(),
        }
    }

    pub(super) fn hmac(self, key: &[u8], message: &[u8]) -> Secret {
        #[expect(clippy::expect_used, reason = "no input can cause it")]
        fn with<D: EagerHash>(key: &[u8], message: &[u8]) -> Secret {
            let hmac = Hmac::<D>::new_from_slice(key).expect("HMAC takes keys of any length");
            hmac.chain_update(message).finalize().into_bytes().to_vec().into()
        }
        match self {
            ScramHash::Sha256 => with::<Sha256>(key, message),
            ScramHash::Sha512 => with::<Sha512>(key, message),
        }
    }
}

/// The part of a password that a server stores. It is not enough to log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramCredential {
    /// The salt. Any client can request it.
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Secret,
    /// Signs the server's answer.
    pub server_key: Secret,
    /// How often the password is hashed.
    pub iterations: u32,
}

impl ScramCredential {
    /// Creates a credential from its fields.
    pub fn new(salt: Vec<u8>, stored_key: Secret, server_key: Secret, iterations: u32) -> Self {
        Self { salt, stored_key, server_key, iterations }
    }

    /// Derives both keys from a password.
    pub fn from_password(hash: ScramHash, password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self::from_salted(
            hash,
            hash.salted_password(password, salt, iterations).expose(),
            salt,
            iterations,
        )
    }

    /// Derives both keys from the result of [`ScramHash::salted_password`].
    pub fn from_salted(hash: ScramHash, salted: &[u8], salt: &[u8], iterations: u32) -> Self {
        let stored_key = hash.digest(hash.client_key(salted).expose());
        Self::new(salt.to_vec(), stored_key, hash.hmac(salted, b"Server Key"), iterations)
    }
}

/// The secret of a delegation token (KIP-48). Its base64 is the token's password.
pub fn token_hmac(secret_key: &Secret, token_id: &str) -> Secret {
    ScramHash::Sha512.hmac(secret_key.expose(), token_id.as_bytes())
}

pub(super) fn xor(left: &[u8], right: &[u8]) -> Secret {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect::<Vec<u8>>().into()
}

/// A digit or a small letter. Kafka makes its nonces and salts of these.
pub(super) fn base36(byte: u8) -> u8 {
    let digit = byte % 36;
    if digit < 10 { b'0' + digit } else { b'a' + digit - 10 }
}

/// The nonce reveals nothing about the random bytes, so they may also be a secret seed plus a counter.
pub(super) fn nonce(random: &Random) -> String {
    Sha256::digest(random).iter().map(|byte| char::from(base36(*byte))).collect()
}

pub(super) fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}
