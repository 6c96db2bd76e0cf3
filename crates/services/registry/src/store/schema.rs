//! All that one id stands for: a text, its references, its metadata and its rules.

use super::{Metadata, RuleSet, unquoted};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::SchemaType;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reference {
    /// The name by which the text imports it.
    pub name: String,
    pub subject: String,
    #[serde(deserialize_with = "unquoted")]
    pub version: i32,
}

/// It serializes as the members that all answers about a schema share.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Schema {
    pub schema_type: SchemaType,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<Metadata>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Box<RuleSet>>,
    #[serde(rename = "schema")]
    pub text: Box<str>,
    #[serde(skip)]
    pub foreign: Option<Box<Foreign>>,
}

/// The parts of a record that only Confluent's registry writes. A later record of the same schema repeats them.
#[derive(Clone, Debug)]
pub(crate) struct Foreign {
    pub guid: Option<Guid>,
    /// The metadata as it is stored, if its sensitive properties are encrypted.
    pub encrypted: Option<Box<Metadata>>,
    /// The schema lacks a sensitive property, because no key decrypts it.
    pub is_incomplete: bool,
}

/// The MD5 of a schema, which names it in every context and registry. Two schemas can be made to share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Guid(u128);

/// Empty metadata and rules are the same as none.
impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        let none = Metadata::default();
        (self.schema_type, &self.text, &self.references)
            == (other.schema_type, &other.text, &other.references)
            && self.metadata.as_deref().unwrap_or(&none)
                == other.metadata.as_deref().unwrap_or(&none)
            && self.rules() == other.rules()
    }
}

impl Schema {
    /// The rules in a form for comparisons.
    pub(crate) fn rules(&self) -> serde_json::Value {
        self.rule_set.as_deref().map(RuleSet::essence).unwrap_or_default()
    }

    /// The GUID that answers show. A stored one comes first.
    pub(crate) fn guid(&self) -> Guid {
        self.foreign.as_ref().and_then(|foreign| foreign.guid).unwrap_or_else(|| self.digest())
    }

    /// All GUIDs by which a request finds this schema. The first is [`Self::guid`], and some may be equal.
    pub(super) fn guids(&self) -> [Guid; 3] {
        let digest = self.digest();
        let stored = self.foreign.as_ref().and_then(|foreign| foreign.guid);
        let is_plain = self.metadata.is_none() && self.rule_set.is_none();
        [stored.unwrap_or(digest), digest, if is_plain { digest } else { self.legacy_digest() }]
    }

    /// The GUID that Confluent's registry computes.
    pub(crate) fn digest(&self) -> Guid {
        const PRESENT: [u8; 1] = [1];
        let mut hash = self.hash_of_text();
        if let Some(metadata) = &self.metadata {
            hash.update(PRESENT);
            metadata.hash_into(&mut hash);
        }
        if let Some(rules) = &self.rule_set {
            hash.update(PRESENT);
            rules.hash_into(&mut hash);
        }
        Guid(u128::from_be_bytes(hash.finalize().into()))
    }

    /// The GUID that release 0.1.1 gave out. Records may still have it in a header.
    fn legacy_digest(&self) -> Guid {
        let mut hash = self.hash_of_text();
        self.stored_metadata().iter().for_each(|metadata| metadata.hash_into(&mut hash));
        self.rule_set.iter().for_each(|rules| rules.legacy_hash_into(&mut hash));
        Guid(u128::from_be_bytes(hash.finalize().into()))
    }

    fn hash_of_text(&self) -> Md5 {
        let mut hash = Md5::new();
        hash.update(&*self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        hash
    }

    /// The metadata as the topic has it.
    pub(super) fn stored_metadata(&self) -> Option<&Metadata> {
        let encrypted = self.foreign.as_ref().and_then(|foreign| foreign.encrypted.as_deref());
        encrypted.or(self.metadata.as_deref())
    }

    /// Whether it lacks a sensitive property that no key decrypts.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.foreign.as_ref().is_some_and(|foreign| foreign.is_incomplete)
    }

    pub(crate) fn property(&self, key: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(key).map(String::as_str)
    }
}

impl Guid {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        u128::from_str_radix(&text.replace('-', ""), 16).ok().map(Self)
    }

    /// Reads the member `md5` of a record.
    pub(super) fn from_base64(text: &str) -> Option<Self> {
        let bytes: [u8; 16] = STANDARD.decode(text).ok()?.try_into().ok()?;
        Some(Self(u128::from_be_bytes(bytes)))
    }

    pub(super) fn to_base64(self) -> String {
        STANDARD.encode(self.0.to_be_bytes())
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |from: u32, bits: u32| (self.0 >> from) & ((1 << bits) - 1);
        let (a, b, c, d, e) = (part(96, 32), part(80, 16), part(64, 16), part(48, 16), part(0, 48));
        write!(f, "{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}")
    }
}

impl Serialize for Guid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
