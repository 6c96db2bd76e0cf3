//! PKCS12 stores, as keytool and OpenSSL write them.

use super::{Certificates, Fault, Identity, certificates, certify, first_usable};
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};

pub(super) fn key(bytes: &[u8], password: Option<&str>) -> Result<Identity, Fault> {
    let store =
        KeyStore::from_pkcs12(bytes, password.unwrap_or_default(), Pkcs12ImportPolicy::Strict)
            .map_err(fault)?;
    first_usable(store.entries().filter_map(|(_, entry)| {
        let KeyStoreEntry::PrivateKeyChain(entry) = entry else { return None };
        let chain = certificates(entry.certs().iter().map(|one| one.as_der()));
        Some(chain.and_then(|chain| certify(entry.key().as_der(), chain)))
    }))
}

/// Java trusts the marked certificates and those of keys, but not the rest of a key's chain. OpenSSL marks nothing, so
/// all certificates count in a store with neither.
pub(super) fn trusted(bytes: &[u8], password: Option<&str>) -> Result<Certificates, Fault> {
    let store = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()).map_err(fault)?;
    let all_count = store.keys.is_empty() && !store.certs.iter().any(|bag| bag.trusted);
    let bags =
        store.certs.iter().filter(|bag| all_count || bag.trusted || bag.local_key_id.is_some());
    certificates(bags.map(|bag| bag.cert.as_der()))
}

fn fault(error: Error) -> Fault {
    match error {
        Error::MacError(_) => Fault::StorePassword,
        Error::UnpadError | Error::Pkcs5Error(_) => {
            "the store's password does not open all its entries; give them the same password".into()
        }
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => {
            "the store uses an unknown cipher; convert it with `keytool -importkeystore`".into()
        }
        _ => Fault::Damaged,
    }
}
