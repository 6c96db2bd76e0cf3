//! The metadata that may come with a schema, and how a config adds to it.

use super::Keys;
use md5::{Digest, Md5};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The property that tells a schema's versions apart where their texts are equal.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

/// The property that lists the names which no field may have.
const RESERVED_PROPERTY: &str = "confluent:reserved";

/// Confluent's registry adds this property when it has encrypted the sensitive ones.
const ENCRYPTED_PROPERTY: &str = "__enc__";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
}

/// A part of a schema that a config can give a default and an override.
pub(crate) trait Layer: Clone {
    /// Lays `upper` over this one.
    fn cover(&mut self, upper: &Self);

    /// The layers on top of each other, the lowest first.
    fn stack(layers: [Option<&Self>; 3]) -> Option<Self> {
        let mut layers = layers.into_iter().flatten();
        let mut stacked = layers.next()?.clone();
        layers.for_each(|upper| stacked.cover(upper));
        Some(stacked)
    }
}

impl Layer for Metadata {
    fn cover(&mut self, upper: &Self) {
        self.tags.extend(upper.tags.clone());
        self.properties.extend(upper.properties.clone());
        self.sensitive.extend(upper.sensitive.clone());
    }
}

impl Metadata {
    pub(crate) fn reserved(&self) -> BTreeSet<&str> {
        let list = self.properties.get(RESERVED_PROPERTY).map_or("", String::as_str);
        list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.properties.contains_key(ENCRYPTED_PROPERTY) && !self.sensitive.is_empty()
    }

    /// Decrypts the sensitive properties, and removes those that no key fits. Returns whether all are left.
    pub(super) fn decrypt(&mut self, keys: &Keys) -> bool {
        self.properties.remove(ENCRYPTED_PROPERTY);
        let count = self.properties.len();
        for name in &self.sensitive {
            let plain = self.properties.remove(name).and_then(|value| keys.decrypt(&value));
            self.properties.extend(plain.map(|value| (name.clone(), value)));
        }
        self.properties.len() == count
    }

    pub(crate) fn hash_into(&self, hash: &mut Md5) {
        for (path, tags) in &self.tags {
            hash.update(path);
            tags.iter().for_each(|tag| hash.update(tag));
        }
        for (key, value) in &self.properties {
            hash.update(key);
            hash.update(value);
        }
        self.sensitive.iter().for_each(|key| hash.update(key));
    }
}

/// Java takes a number in quotes, and scripts rely on that.
pub(crate) fn unquoted<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<T, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => {
            serde_json::from_str(&text).or_else(|_| serde_json::from_value(Value::String(text)))
        }
        other => serde_json::from_value(other),
    }
    .map_err(D::Error::custom)
}

/// Clients write `null` where they mean an empty list.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: BTreeMap<String, Value> = or_default(deserializer)?;
    Ok(values.into_iter().map(|(key, value)| (key, text_of(&value))).collect())
}

/// Java takes a number or a boolean where it expects text.
pub(super) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
