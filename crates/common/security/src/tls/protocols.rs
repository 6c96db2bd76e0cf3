//! The versions of TLS and the cipher suites that the settings allow.

use super::{Sources, TlsError};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Protocols {
    pub provider: Arc<CryptoProvider>,
    pub versions: Vec<&'static SupportedProtocolVersion>,
    #[cfg_attr(not(feature = "server"), expect(dead_code))]
    pub warnings: Vec<String>,
}

impl Protocols {
    pub fn parse(sources: Sources<'_>) -> Result<Protocols, TlsError> {
        let mut warnings = Vec::new();
        let known = [("TLSv1.3".to_owned(), &TLS13), ("TLSv1.2".to_owned(), &TLS12)];
        let mut versions = choose(sources, "ssl.enabled.protocols", &known, &mut warnings)?;
        let mut provider = aws_lc_rs::default_provider();
        let named = |suite: &SupportedCipherSuite| {
            (format!("{:?}", suite.suite()).replace("TLS13", "TLS"), *suite)
        };
        let suites =
            provider.cipher_suites.iter().filter(|suite| versions.contains(&suite.version()));
        let known: Vec<_> = suites.map(named).collect();
        provider.cipher_suites = choose(sources, "ssl.cipher.suites", &known, &mut warnings)?;
        versions.retain(|version| {
            provider.cipher_suites.iter().any(|suite| suite.version() == *version)
        });
        Ok(Protocols { provider: Arc::new(provider), versions, warnings })
    }
}

/// The entries of `known` that a setting lists, or all if it is not set.
fn choose<T: Copy>(
    sources: Sources<'_>,
    setting: &str,
    known: &[(String, T)],
    warnings: &mut Vec<String>,
) -> Result<Vec<T>, TlsError> {
    let Some(list) = sources.get(setting) else {
        return Ok(known.iter().map(|(_, entry)| *entry).collect());
    };
    let (mut chosen, mut dropped) = (Vec::new(), Vec::new());
    for name in list.split([',', ':']).map(str::trim).filter(|name| !name.is_empty()) {
        match known.iter().find(|(known, _)| essence(known) == essence(name)) {
            Some((_, entry)) => chosen.push(*entry),
            None => dropped.push(name),
        }
    }
    if chosen.is_empty() {
        let names: Vec<&str> = known.iter().map(|(name, _)| name.as_str()).collect();
        return Err(TlsError(format!("{setting}={list}: add one of {}", names.join(", "))));
    }
    if !dropped.is_empty() {
        warnings.push(format!("{setting}: Headwater does not offer {}", dropped.join(", ")));
    }
    Ok(chosen)
}

/// The part of a name that is the same in Java's and in OpenSSL's spelling.
fn essence(name: &str) -> String {
    let words = name.split(['_', '-']).filter(|word| !matches!(*word, "TLS" | "WITH"));
    words.collect::<String>().replace("POLY1305SHA256", "POLY1305")
}
