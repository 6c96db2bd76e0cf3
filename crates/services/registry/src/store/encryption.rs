//! Decrypts the sensitive metadata that Confluent's registry has stored.
//!
//! That registry encrypts with Google's Tink. It keeps a keyset in a topic of its own, encrypted with a key that it
//! derives from `metadata.encoder.secret`. This registry only reads these formats.

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde::Deserialize;
use std::fmt;

/// Tink begins a ciphertext with a format byte and the id of its key.
const PREFIX_BYTES: usize = 5;

/// The AES-128 keys of all readable keysets.
#[derive(Default)]
pub(crate) struct Keys(Vec<Vec<u8>>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeysetJson {
    encrypted_keyset: String,
}

#[derive(Message)]
struct Keyset {
    #[prost(message, repeated, tag = "2")]
    keys: Vec<Key>,
}

#[derive(Message)]
struct Key {
    #[prost(message, optional, tag = "1")]
    data: Option<KeyData>,
}

#[derive(Message)]
struct KeyData {
    #[prost(message, optional, tag = "2")]
    value: Option<AesGcmKey>,
}

#[derive(Message)]
struct AesGcmKey {
    #[prost(bytes = "vec", tag = "3")]
    value: Vec<u8>,
}

impl Keys {
    /// Leaves out each keyset that none of the secrets decrypts.
    pub(crate) fn from_keysets(keysets: &[Vec<u8>], secrets: &[String]) -> Self {
        let readable = keysets
            .iter()
            .filter_map(|json| secrets.iter().find_map(|secret| decrypt_keyset(json, secret)));
        let keys = readable.flat_map(|keyset| keyset.keys);
        Self(keys.filter_map(|key| Some(key.data?.value?.value)).collect())
    }

    pub(super) fn decrypt(&self, text: &str) -> Option<String> {
        let bytes = STANDARD.decode(text).ok()?;
        let sealed = bytes.get(PREFIX_BYTES..)?;
        String::from_utf8(self.0.iter().find_map(|key| open(key, sealed))?).ok()
    }
}

fn decrypt_keyset(json: &[u8], secret: &str) -> Option<Keyset> {
    let KeysetJson { encrypted_keyset } = serde_json::from_slice(json).ok()?;
    let mut key = [0_u8; 16];
    let extracted = Salt::new(HKDF_SHA256, &[0; 32]).extract(secret.as_bytes());
    extracted.expand(&[], &AES_128_GCM).ok()?.fill(&mut key).ok()?;
    let plain = open(&key, &STANDARD.decode(encrypted_keyset).ok()?)?;
    Keyset::decode(plain.as_slice()).ok()
}

/// `sealed` is a nonce, the ciphertext and its tag.
fn open(key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).ok()?);
    let (nonce, rest) = sealed.split_at_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let mut buffer = rest.to_vec();
    let length = key.open_in_place(nonce, Aad::empty(), &mut buffer).ok()?.len();
    buffer.truncate(length);
    Some(buffer)
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}
