//! Finds the unknown members of a request that the proxy must not ignore.
//!
//! Confluent's proxy rejects all unknown members. This proxy ignores harmless ones, such as `comment`. It
//! rejects those that ask for another result, such as `partitions` for a new topic.

use crate::refusal::{Outcome, Refusal};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// The members of one kind of JSON object.
pub(crate) struct Members {
    pub known: &'static [&'static str],
    /// Another member is an error if a word of its name begins with one of these.
    pub prefixes: &'static [&'static str],
}

/// For an entry without a value. Any other member is probably the value under a wrong name.
pub(crate) const NAME_AND_VALUE: Members = Members { known: &["name", "value"], prefixes: &[""] };

impl Members {
    /// Malformed JSON passes, because the request's own parser reports it.
    pub fn check(&self, json: &[u8]) -> Outcome<()> {
        match serde_json::Deserializer::from_slice(json).deserialize_map(self) {
            Ok(Some(name)) => {
                let known = self.known.join(", ");
                let message = format!("The member {name} is unknown. The known ones are {known}");
                Err(Refusal::new(422, message))
            }
            _ => Ok(()),
        }
    }

    fn rejects(&self, name: &str) -> bool {
        let lower = name.to_ascii_lowercase();
        let later_words =
            name.bytes().zip(name.bytes().skip(1)).zip(1_usize..).filter_map(|(pair, at)| {
                let is_camel_case = pair.0.is_ascii_lowercase() && pair.1.is_ascii_uppercase();
                lower.get(at..).filter(|_| is_camel_case || !pair.0.is_ascii_alphanumeric())
            });
        let mut words = [lower.as_str()].into_iter().chain(later_words);
        !self.known.contains(&name)
            && words.any(|word| self.prefixes.iter().any(|prefix| word.starts_with(prefix)))
    }
}

/// Gives the name of the first rejected member.
impl<'de> Visitor<'de> for &Members {
    type Value = Option<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Option<String>, A::Error> {
        let mut rejected = None;
        while let Some((name, value)) = object.next_entry::<String, &RawValue>()? {
            if rejected.is_none() && value.get() != "null" && self.rejects(&name) {
                rejected = Some(name);
            }
        }
        Ok(rejected)
    }
}
