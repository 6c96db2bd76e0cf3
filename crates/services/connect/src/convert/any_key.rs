//! Decodes keys of an unknown format, for a topic's Iceberg table.
//!
//! The table has each key's bytes too. So a key that cannot be decoded is null here, and never an error.

use super::registry::{self, RegistryConverter};
use super::{CACHED_MAX, ConvertError, Part};
use bytes::Bytes;
use headwater_connector::{ByteString, Data, Properties, Settings};
use headwater_formats::framing::{self, SchemaId};
use headwater_formats::json::{EnvelopeReader, JsonCodec, JsonOptions};
use headwater_registry_client::SchemaType;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The table waits so long for the schema of a key.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The decoder asks again after this time for an unknown id, or after a failure of the registry.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// It asks for so many unknown ids in that time. Binary keys may all look like different ids.
const UNKNOWN_IDS_MAX: usize = 16;
/// A key of this length may be a big-endian `long`, whose first bytes look like a small id.
const LONG_BYTES: usize = 8;

pub(crate) struct KeyDecoder {
    framed: Option<Box<Framed>>,
    json: JsonCodec,
    envelopes: EnvelopeReader,
}

impl KeyDecoder {
    /// `properties` has the settings of the worker's registry, if there is one.
    pub(crate) fn new(mut properties: Properties) -> Self {
        properties.insert(registry::KEEPS_ALL.name.to_owned(), "true".to_owned());
        let settings = Settings::parse(registry::settings(SchemaType::Avro), &properties);
        let registry =
            settings.and_then(|it| RegistryConverter::new(SchemaType::Avro, &it, Part::Key));
        let framed = registry.ok().map(|registry| {
            Box::new(Framed { registry, known: BTreeMap::new(), failures: Failures::default() })
        });
        let mut options = JsonOptions::default();
        options.replace_null_with_default = false;
        Self { framed, json: JsonCodec::schemaless(), envelopes: EnvelopeReader::new(options) }
    }

    pub(crate) async fn decode(&mut self, topic: &str, key: &Bytes) -> Data {
        let data = match (key.first(), &mut self.framed) {
            (Some(0 | 1), Some(framed)) => framed.decode(topic, key).await,
            (Some(b'{' | b'[' | b'"'), _) => self.json(key).or_else(|| text(key)),
            _ => text(key),
        };
        data.unwrap_or(Data::NULL)
    }

    fn json(&mut self, key: &Bytes) -> Option<Data> {
        let members = key.get(1..)?.trim_ascii_start();
        let mut data = Data::NULL;
        if (members.starts_with(br#""schema""#) || members.starts_with(br#""payload""#))
            && let Ok(parts) = self.envelopes.decode(key)
        {
            (data.schema, data.value) = parts;
        } else {
            data.value = self.json.decode(key).ok()?;
        }
        Some(data)
    }
}

/// Digits stay text, so that `7`, `007` and `a7` share a column. Small binary numbers are valid UTF-8, but no text.
fn text(key: &Bytes) -> Option<Data> {
    if key.iter().any(|it| it.is_ascii_control() && !it.is_ascii_whitespace()) {
        return None;
    }
    ByteString::try_from(key.clone()).ok().map(Data::schemaless)
}

/// Decodes the keys that name a schema of the registry.
struct Framed {
    registry: RegistryConverter,
    /// The ids that the registry has, and whether their subjects allow them for this topic's keys.
    known: BTreeMap<SchemaId, bool>,
    failures: Failures,
}

impl Framed {
    async fn decode(&mut self, topic: &str, key: &Bytes) -> Option<Data> {
        let (id, _) = framing::read(key).ok().filter(|it| !matches!(it.0, SchemaId::Id(..=0)))?;
        let is_for_keys = match self.known.get(&id) {
            Some(is_for_keys) => *is_for_keys,
            None if !self.failures.allows(id, Instant::now()) => return None,
            // The box keeps the future of each record small.
            None => Box::pin(self.look_up(topic, id)).await?,
        };
        if key.len() == LONG_BYTES && !is_for_keys {
            return None;
        }
        let decoded = self.registry.decode(topic, key).await;
        // The client's cache has lost the schema.
        if decoded.as_ref().is_err_and(ConvertError::is_transient) {
            self.known.remove(&id);
        }
        decoded.ok()
    }

    async fn look_up(&mut self, topic: &str, id: SchemaId) -> Option<bool> {
        let error = match timeout(LOOKUP_TIMEOUT, self.registry.is_for_keys(topic, id)).await {
            Ok(Ok(is_for_keys)) => {
                if self.known.len() >= CACHED_MAX {
                    self.known.clear();
                }
                self.known.insert(id, is_for_keys);
                return Some(is_for_keys);
            }
            Ok(Err(error)) if !error.is_transient() => {
                self.failures.add(Some(id), Instant::now());
                return None;
            }
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(topic, error, "the registry has failed, so some keys are not decoded");
        self.failures.add(None, Instant::now());
        None
    }
}

/// The failed lookups within [`RETRY_DELAY`], oldest first. One without an id is a failure of the registry.
#[derive(Default)]
struct Failures(VecDeque<(Option<SchemaId>, Instant)>);

impl Failures {
    fn allows(&mut self, id: SchemaId, now: Instant) -> bool {
        self.0.retain(|it| now < it.1 + RETRY_DELAY);
        self.0.len() < UNKNOWN_IDS_MAX && self.0.iter().all(|it| it.0.is_some_and(|it| it != id))
    }

    fn add(&mut self, id: Option<SchemaId>, now: Instant) {
        self.0.push_back((id, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_lookups_are_limited_and_retried() {
        let (mut failures, start) = (Failures::default(), Instant::now());
        let mut ask = |id, now| {
            let is_allowed = failures.allows(SchemaId::Id(id), now);
            is_allowed.then(|| failures.add(Some(SchemaId::Id(id)), now)).is_some()
        };
        assert_eq!((0..1000).filter(|_| ask(1, start)).count(), 1);
        assert_eq!((0..1000).filter(|id| ask(*id, start)).count(), UNKNOWN_IDS_MAX - 1);
        assert!(ask(1, start + RETRY_DELAY));
        failures.add(None, start + RETRY_DELAY);
        assert!(!failures.allows(SchemaId::Id(2), start + RETRY_DELAY));
        assert!(failures.allows(SchemaId::Id(2), start + 2 * RETRY_DELAY));
    }
}
