//! Java's own store format: a list of entries, and a SHA-1 digest of the password and the list.

use super::{Certificates, Fault, Identity, Key, certificates, certify, first_usable};
use pkcs8::der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use sha1::{Digest, Sha1};

const DIGEST_BYTES: usize = 20;

struct Entry<'a> {
    protected_key: Option<&'a [u8]>,
    chain: Vec<&'a [u8]>,
}

pub(super) fn key(
    bytes: &[u8],
    password: &str,
    key_password: Option<&str>,
) -> Result<Identity, Fault> {
    first_usable(open(bytes, Some(password))?.into_iter().filter_map(|entry| {
        let key = recover(entry.protected_key?, key_password.unwrap_or(password));
        Some(key.and_then(|key| certify(&key, certificates(entry.chain)?)))
    }))
}

/// As in Java, the certificate of a key is trusted too.
pub(super) fn trusted(bytes: &[u8], password: Option<&str>) -> Result<Certificates, Fault> {
    certificates(open(bytes, password)?.iter().filter_map(|entry| entry.chain.first().copied()))
}

fn open<'a>(bytes: &'a [u8], password: Option<&str>) -> Result<Vec<Entry<'a>>, Fault> {
    let mut reader = Reader(bytes);
    let entries = reader.entries().ok_or(Fault::Damaged)?;
    let (list, _) = bytes.split_at(bytes.len() - reader.0.len());
    let stored = reader.take(DIGEST_BYTES).ok_or(Fault::Damaged)?;
    if password.is_some_and(|password| digest(password, &[b"Mighty Aphrodite", list]) != stored) {
        return Err(Fault::StorePassword);
    }
    Ok(entries)
}

/// A protected key is a salt, the masked key and a digest. Each mask is the digest of the one before.
fn recover(protected: &[u8], password: &str) -> Result<Key, Fault> {
    let info = EncryptedPrivateKeyInfo::from_der(protected).map_err(|_| Fault::Damaged)?;
    let (salt, rest) =
        info.encrypted_data.as_bytes().split_first_chunk::<DIGEST_BYTES>().ok_or(Fault::Damaged)?;
    let (masked, check) = rest.split_last_chunk::<DIGEST_BYTES>().ok_or(Fault::Damaged)?;
    let masks = std::iter::successors(Some(*salt), |mask| Some(digest(password, &[mask]))).skip(1);
    let key =
        Key::new(masked.iter().zip(masks.flatten()).map(|(byte, mask)| byte ^ mask).collect());
    if digest(password, &[&key]) == *check { Ok(key) } else { Err(Fault::KeyPassword) }
}

fn digest(password: &str, parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut hash = Sha1::new();
    password.encode_utf16().for_each(|unit| hash.update(unit.to_be_bytes()));
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().into()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let _magic = self.take(4)?;
        let version = self.number(4).filter(|version| matches!(version, 1 | 2))?;
        let mut entries = Vec::new();
        for _ in 0..self.number(4)? {
            let (tag, _alias, _created) = (self.number(4)?, self.sized(2)?, self.take(8)?);
            let (protected_key, count) = match tag {
                1 => (Some(self.sized(4)?), self.number(4)?),
                2 => (None, 1),
                _ => return None,
            };
            let mut chain = Vec::new();
            for _ in 0..count {
                if version == 2 {
                    let _type = self.sized(2)?;
                }
                chain.push(self.sized(4)?);
            }
            entries.push(Entry { protected_key, chain });
        }
        Some(entries)
    }

    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn sized(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let bytes = self.number(length_bytes)?;
        self.take(bytes)
    }
}
