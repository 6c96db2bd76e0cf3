//! Puts the stored secrets back when a caller returns their placeholders.
//!
//! A caller who cannot read a secret must not be able to send it to a server of their own. So a secret stays only
//! while the settings stay that decide where it goes.

use crate::masking::{CLASS, HIDDEN, Part, names_plugin};
use crate::{Finding, Properties};
use std::collections::BTreeMap;

/// A word of a setting's name begins with one of these if the setting decides where secrets go.
#[rustfmt::skip]
const ADDRESS_WORDS: &[&str] = &[
    "url", "uri", "host", "port", "endpoint", "server", "bootstrap", "broker", "address", "proxy", "connection",
    "region", "bucket", "socket", "node", "contact", "domain", "instance", "security", "sasl", "driver",
];
/// A name holds one of these, also inside a word, if the setting decides how safely secrets travel.
const PROTECTION_WORDS: &[&str] = &["ssl", "tls", "certificate", "publickey", "channelbinding"];

/// Whether a setting decides where secrets go, or how safely.
pub fn is_address(name: &str) -> bool {
    let lower = name.to_lowercase();
    let is_one = |word: &str| ADDRESS_WORDS.iter().any(|it| word.starts_with(it));
    let is_named = lower.split(['.', '_', '-']).any(is_one)
        || PROTECTION_WORDS.iter().any(|it| lower.contains(it))
        || name.ends_with("Url");
    is_named && !lower.ends_with("password")
}

/// The addresses that an update changes. It has one for each part of a connector.
pub struct ChangedAddresses<'a>(BTreeMap<Part<'a>, &'a str>);

impl<'a> ChangedAddresses<'a> {
    /// Compares two configs without placeholders.
    pub fn between(stored: &'a Properties, update: &'a Properties) -> Self {
        let mut changed = BTreeMap::new();
        for (name, value) in update.iter().chain(stored) {
            let (part, own_name) = Part::of(name);
            if stored.get(name) == update.get(name) {
                continue;
            }
            if name == CLASS {
                changed.insert(part, CLASS);
            } else if is_address(own_name) || value.contains("://") || names_plugin(name) {
                changed.entry(part).or_insert(name.as_str());
            }
        }
        Self(changed)
    }

    /// A changed setting that decides where the value of `name` goes.
    pub fn of(&self, name: &'a str) -> Option<&'a str> {
        match self.0.get(&Part::Main) {
            Some(&CLASS) => Some(CLASS),
            _ => self.0.get(&Part::of(name).0).copied(),
        }
    }
}

/// Replaces each placeholder in `update` with the stored value. `shown` is the masked form of `stored`.
///
/// # Errors
/// The settings that the caller must send again, with the reasons.
pub fn restore_secrets(
    update: &Properties,
    stored: &Properties,
    shown: &Properties,
) -> Result<Properties, Vec<Finding>> {
    let (mut whole, mut restored, mut refusals) = (update.clone(), Vec::new(), Vec::new());
    for (name, value) in update.iter().filter(|(_, value)| value.contains(HIDDEN)) {
        match stored.get(name) {
            // The text is the stored value itself. A worker that has masked it already decides about it.
            Some(own) if own == value => {}
            Some(secret) if shown.get(name) == Some(value) => {
                whole.insert(name.clone(), secret.clone());
                restored.push(name);
            }
            // `MaskField` may write this text into records.
            _ if matches!(Part::of(name), (Part::Step(..), "replacement")) => {}
            _ => refusals.push(Finding::new(
                name,
                format!(
                    "send the secret itself: {HIDDEN} only keeps a stored value that is unchanged"
                ),
            )),
        }
    }
    let changed = ChangedAddresses::between(stored, &whole);
    for name in restored {
        if let Some(address) = changed.of(name) {
            let reason = format!("send the secret again, because {address} has changed");
            refusals.push(Finding::new(name, reason));
        }
    }
    if refusals.is_empty() { Ok(whole) } else { Err(refusals) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Masked;

    const STORED: &str = "connector.class=A db.host=a connection.password=one db.url=x://ada:two@a
        value.converter=B value.converter.url=http://a value.converter.user.info=ada:three
        producer.override.sasl.jaas.config=four";

    fn pairs(text: &str) -> Properties {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Returns the shown config with these changes.
    fn update(changes: &str) -> Result<Properties, Vec<Finding>> {
        let stored = pairs(STORED);
        let shown = Masked::without_plugins(&stored).config;
        let mut update = shown.clone();
        update.extend(pairs(changes));
        update.retain(|_, value| !value.is_empty());
        restore_secrets(&update, &stored, &shown)
    }

    #[test]
    fn a_placeholder_keeps_its_secret_beside_other_changes() {
        for changes in [
            "",
            "topic=other",
            "connection.password=new",
            "db.url=x://ada:two@a",
            "db.host=b connection.password=new db.url=x://ada:new@b",
            "key.converter=B key.converter.url=http://b",
            "transforms.port.type=MaskField transforms.port.replacement=[hidden]",
        ] {
            assert_eq!(update(changes), Ok(pairs(&format!("{STORED} {changes}"))), "{changes}");
        }
    }

    #[test]
    fn a_secret_follows_no_new_address_and_no_other_setting() {
        let main = "connection.password db.url";
        for (changes, expected) in [
            ("db.host=b", main),
            ("db.host=", main),
            ("db.useSSL=false", main),
            ("place=http://b", main),
            ("db.url=x://ada:[hidden]@b", "db.url connection.password"),
            ("value.converter.url=http://b", "value.converter.user.info"),
            ("value.converter=C", "value.converter.user.info"),
            ("admin.override.bootstrap.servers=b:1", "producer.override.sasl.jaas.config"),
            ("topic=[hidden]", "topic"),
            ("other.password=[hidden]", "other.password"),
            (
                "connector.class=B",
                "connection.password db.url producer.override.sasl.jaas.config value.converter.user.info",
            ),
        ] {
            let refused: Vec<_> =
                update(changes).unwrap_err().into_iter().map(|it| it.name).collect();
            assert_eq!(refused.join(" "), expected, "{changes}");
        }
    }
}
