//! Any bytes as a key store, a trust store or mapping rules: an error names the setting, and nothing panics.

#![no_main]

use headwater_security::tls::{ListenerTls, Sources};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    for (setting, value) in [
        ("ssl.keystore.location", "file"),
        ("ssl.truststore.location", "file"),
        ("ssl.principal.mapping.rules", &text),
    ] {
        let lookup = &|name: &str| (name == setting).then(|| value.to_owned());
        match ListenerTls::load(Sources {
            lookup,
            read: &|_| Ok(bytes.to_vec()),
            system_roots: &Vec::new,
        }) {
            // As a peer's certificate the bytes reach the code that spells its subject.
            Ok(tls) => drop(tls.principal(Some(&[bytes.into()]))),
            Err(error) => assert!(error.to_string().starts_with(setting), "{error}"),
        }
    }
});
