//! Encrypted PKCS#8 keys. OpenSSL writes PBES2 by default, and Kafka reads only the older schemes of PKCS#12.

use super::{Fault, Key};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rc4::{KeyInit, Rc4, StreamCipher};

/// Limits the iteration count, so that a corrupt value cannot delay startup for hours.
const ITERATIONS_MAX: u32 = 2_000_000;

const UNKNOWN: &str =
    "the key has an unknown encryption; convert it with `openssl pkcs8 -topk8 -v2 aes256`";

pub(super) fn decrypt(der: &[u8], password: &str) -> Result<Key, Fault> {
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| Fault::Damaged)?;
    let parameters = info.encryption_algorithm.parameters.ok_or(Fault::Damaged)?;
    let data = info.encrypted_data.as_bytes();
    let derive = |kind, bytes| {
        let Pkcs12PbeParams { salt, iterations } =
            parameters.decode_as().map_err(|_| Fault::Damaged)?;
        if iterations.unsigned_abs() > ITERATIONS_MAX {
            return Err(Fault::from(UNKNOWN));
        }
        let derived =
            derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), kind, iterations, bytes);
        derived.map(Key::new).map_err(|_| Fault::KeyPassword)
    };
    let key = match info.encryption_algorithm.oid {
        pbes2::PBES2_OID => {
            let scheme: pbes2::Parameters = parameters.decode_as().map_err(|_| UNKNOWN)?;
            scheme
                .kdf
                .pbkdf2()
                .filter(|kdf| kdf.iteration_count <= ITERATIONS_MAX)
                .ok_or(UNKNOWN)?;
            scheme.decrypt(password, data).ok()
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => {
            let (key, iv) =
                (derive(Pkcs12KeyType::EncryptionKey, 24)?, derive(Pkcs12KeyType::Iv, 8)?);
            let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok();
            cipher.and_then(|cipher| cipher.decrypt_padded_vec::<Pkcs7>(data).ok())
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC4 => {
            Rc4::new_from_slice(&derive(Pkcs12KeyType::EncryptionKey, 16)?).ok().map(
                |mut cipher| {
                    let mut key = data.to_vec();
                    cipher.apply_keystream(&mut key);
                    key
                },
            )
        }
        _ => return Err(UNKNOWN.into()),
    };
    // These ciphers do not notice a wrong password.
    key.map(Key::new)
        .filter(|key| pkcs8::PrivateKeyInfoRef::from_der(key).is_ok())
        .ok_or(Fault::KeyPassword)
}
