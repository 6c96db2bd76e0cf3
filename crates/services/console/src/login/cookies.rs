//! Encrypted cookies.
//!
//! A value is `1.` and then, in Base64, a random nonce and JSON encrypted with AES-256-GCM. The version and the
//! cookie's purpose are authenticated too, so the cookie of one cluster is useless at another.

use super::random;
use crate::config::{ConfigError, KEYS, KEYS_FILE, plain};
use crate::failure::{Failure, Outcome};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use axum::http::{HeaderMap, HeaderValue, header};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

const VERSION: &str = "1.";
const NAME_START: &str = "headwater-";
/// A browser takes 4 KiB, and by default nginx takes as much for all headers of an answer.
const HEADERS_BYTES_MAX: usize = 3000;
/// The console tries to decrypt so many cookies of a request.
const COOKIES_TRIED_MAX: usize = 64;
const KEY_BYTES_MIN: usize = 32;
const KEYS_MAX: usize = 8;
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone)]
pub(crate) struct CookieKeys {
    /// Never empty. The first key encrypts, and all decrypt.
    keys: Arc<[LessSafeKey]>,
    /// A public name of the first key. It is `None` for a random key, which only this process has.
    shared_id: Option<String>,
}

impl CookieKeys {
    pub fn from_settings(list: Option<&str>, file: Option<&str>) -> Result<Self, ConfigError> {
        let (setting, text) = match (list, file) {
            (Some(_), Some(_)) => {
                return Err(plain(format!("set only one of {KEYS} and {KEYS_FILE}")));
            }
            (Some(list), None) => (KEYS, list.to_owned()),
            (None, Some(path)) => {
                let unusable = |error: io::Error| plain(format!("{KEYS_FILE}: {path}: {error}"));
                (KEYS_FILE, read(path).map_err(unusable)?)
            }
            (None, None) => {
                let secret = random::<KEY_BYTES_MIN>().map_err(|it| plain(it.message))?;
                return Ok(Self { keys: Arc::new([cipher(&secret)?]), shared_id: None });
            }
        };
        let secrets = text.split(|it: char| it == ',' || it.is_whitespace());
        let secrets: Vec<_> = secrets.filter(|it| !it.is_empty()).map(str::as_bytes).collect();
        let are_usable =
            secrets.len() <= KEYS_MAX && secrets.iter().all(|it| it.len() >= KEY_BYTES_MIN);
        let Some(first) = secrets.first().filter(|_| are_usable) else {
            return Err(plain(format!(
                "{setting} needs 1 to {KEYS_MAX} keys of at least {KEY_BYTES_MIN} characters: generate one \
                 with `openssl rand -hex 32`"
            )));
        };
        let id = URL_SAFE_NO_PAD.encode(derive(first, "cookie name"));
        let keys: Arc<[LessSafeKey]> =
            secrets.iter().map(|it| cipher(it)).collect::<Result<_, _>>()?;
        Ok(Self { keys, shared_id: Some(format!("{id:.8}")) })
    }

    /// Whether other consoles may have the key.
    pub fn are_shared(&self) -> bool {
        self.shared_id.is_some()
    }
}

fn read(path: &str) -> io::Result<String> {
    // Opening a named pipe would wait for its other end.
    let facts = fs::metadata(path)?;
    if !facts.is_file() || facts.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is not a small regular file"));
    }
    Ok(headwater_types::text::decode(&fs::read(path)?)?)
}

fn derive(secret: &[u8], label: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), label.as_bytes())
}

fn cipher(secret: &[u8]) -> Result<LessSafeKey, ConfigError> {
    let key = UnboundKey::new(&AES_256_GCM, derive(secret, "headwater console cookie").as_ref());
    key.map(LessSafeKey::new).map_err(plain)
}

/// The cookies of one purpose. The purpose tells them apart from others, because their name changes with the key.
pub(super) struct Cookies {
    keys: CookieKeys,
    name: String,
    /// The version and the purpose.
    authenticated: String,
    paths: Vec<String>,
}

/// The parts of a cookie that differ between two of one purpose.
#[derive(Default)]
pub(super) struct Options<'a> {
    /// The end of its name.
    pub suffix: &'a str,
    /// Without it, the browser keeps the cookie until it closes.
    pub max_age: Option<Duration>,
}

impl Cookies {
    /// A browser shares cookies between the ports of a host, so the name has the key's id, or else the port.
    pub fn new(keys: &CookieKeys, port: u16, purpose: &str, paths: Vec<String>) -> Cookies {
        let id = keys.shared_id.clone().unwrap_or_else(|| port.to_string());
        let (name, authenticated) = (format!("{NAME_START}{id}"), format!("{VERSION}{purpose}"));
        Cookies { keys: keys.clone(), name, authenticated, paths }
    }

    /// The contents of a request's cookies.
    pub fn read<T: DeserializeOwned>(&self, request: &HeaderMap) -> Vec<T> {
        let plain = pairs(request).filter_map(|(_, value)| self.decrypt(value));
        plain.filter_map(|json| serde_json::from_slice(&json).ok()).collect()
    }

    /// The headers that set a cookie.
    pub fn set(
        &self,
        request: &HeaderMap,
        content: &impl Serialize,
        Options { suffix, max_age }: Options<'_>,
    ) -> Outcome<HeaderMap> {
        let value = self.encrypt(serde_json::to_vec(content).map_err(Failure::unavailable)?)?;
        if value.len() * self.paths.len() > HEADERS_BYTES_MAX {
            return Err(Failure::bad("The login is too long for a cookie"));
        }
        // The origin also tells of a proxy in front that ends TLS.
        let is_https =
            request.get(header::ORIGIN).is_some_and(|it| it.as_bytes().starts_with(b"https:"));
        let secure = if is_https { "; Secure" } else { "" };
        let age = max_age.map(|it| format!("; Max-Age={}", it.as_secs())).unwrap_or_default();
        let mut answer = HeaderMap::new();
        self.append(&mut answer, &format!("{}{suffix}={value}{secure}{age}", self.name));
        Ok(answer)
    }

    /// The headers that delete a request's cookies.
    pub fn delete(&self, request: &HeaderMap) -> HeaderMap {
        let mut answer = HeaderMap::new();
        for (name, _) in pairs(request).filter(|(_, value)| self.decrypt(value).is_some()) {
            self.append(&mut answer, &format!("{name}=; Max-Age=0"));
        }
        answer
    }

    /// Adds the headers that delete one cookie.
    pub fn delete_one(&self, answer: &mut HeaderMap, suffix: &str) {
        self.append(answer, &format!("{}{suffix}=; Max-Age=0", self.name));
    }

    fn append(&self, answer: &mut HeaderMap, cookie: &str) {
        for path in &self.paths {
            let line = format!("{cookie}; Path={path}; HttpOnly; SameSite=Strict");
            if let Ok(line) = HeaderValue::try_from(line) {
                answer.append(header::SET_COOKIE, line);
            }
        }
    }

    fn encrypt(&self, mut bytes: Vec<u8>) -> Outcome<String> {
        let failed = || Failure::unavailable("The console cannot encrypt a cookie");
        let (key, nonce) = (self.keys.keys.first().ok_or_else(failed)?, random::<NONCE_LEN>()?);
        let aad = Aad::from(self.authenticated.as_bytes());
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut bytes)
            .map_err(|_| failed())?;
        let whole = [nonce.as_slice(), bytes.as_slice()].concat();
        Ok(format!("{VERSION}{}", URL_SAFE_NO_PAD.encode(whole)))
    }

    fn decrypt(&self, value: &str) -> Option<Vec<u8>> {
        let bytes = URL_SAFE_NO_PAD.decode(value.strip_prefix(VERSION)?).ok()?;
        let (nonce, encrypted) = bytes.split_first_chunk::<NONCE_LEN>()?;
        self.keys.keys.iter().find_map(|key| {
            let (nonce, mut bytes) = (Nonce::assume_unique_for_key(*nonce), encrypted.to_vec());
            let aad = Aad::from(self.authenticated.as_bytes());
            Some(key.open_in_place(nonce, aad, &mut bytes).ok()?.to_vec())
        })
    }
}

/// The names and values of the consoles' cookies. Those of other programs on the host may not be ASCII.
fn pairs(request: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = request.get_all(header::COOKIE).into_iter();
    let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let pairs = cookies.filter_map(|it| str::from_utf8(it).ok()?.trim().split_once('='));
    pairs.filter(|(name, _)| name.starts_with(NAME_START)).take(COOKIES_TRIED_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "old-0123456789abcdef0123456789abcdef";
    const NEW: &str = "new-0123456789abcdef0123456789abcdef";

    fn cookies(keys: &str, purpose: &str) -> Cookies {
        let keys = CookieKeys::from_settings(Some(keys), None).unwrap();
        Cookies::new(&keys, 1, purpose, vec!["/api".to_owned()])
    }

    #[test]
    fn a_cookie_needs_its_key_and_its_purpose() {
        let value = cookies(OLD, "a").encrypt(b"hello".to_vec()).unwrap();
        assert_eq!(cookies(&format!("{NEW},{OLD}"), "a").decrypt(&value).unwrap(), b"hello");
        assert_eq!(cookies(NEW, "a").decrypt(&value), None);
        assert_eq!(cookies(OLD, "b").decrypt(&value), None);
    }

    #[test]
    fn a_changed_or_truncated_cookie_is_ignored() {
        let cookies = cookies(OLD, "a");
        let value = cookies.encrypt(b"hello".to_vec()).unwrap();
        for (at, letter) in value.char_indices() {
            let (front, back) = (&value[..at], &value[at + 1..]);
            let other = if letter == 'A' { 'B' } else { 'A' };
            assert_eq!(cookies.decrypt(front), None);
            assert_eq!(cookies.decrypt(&format!("{front}{other}{back}")), None);
        }
    }

    /// Node's `crypto` has encrypted this value. Consoles of different releases must read each other's cookies.
    #[test]
    fn version_1_is_read_beside_foreign_cookies() {
        let line = "city=Tromsø; headwater-x=1.BwcHBwcHBwcHBwcHChaxHXMyLqGd8jzd_AReq8Sr0hL3y-c";
        let mut request = HeaderMap::new();
        request.insert(header::COOKIE, HeaderValue::from_bytes(line.as_bytes()).unwrap());
        assert_eq!(cookies(OLD, "a").read::<String>(&request), ["hello"]);
    }
}
