//! Masks, hashes and truncates the values of a column.

use crate::filter::Patterns;
use crate::settings::{HASH, MASK, TRUNCATE};
use bytestring::ByteString;
use headwater_connector::{Finding, Setting, Settings};
use headwater_formats::{Schema, Type, Value};
use sha2::Digest;

/// The most asterisks that a mask may have.
const MASK_CHARS_MAX: usize = 1 << 20;

/// The change to each value of a column. It has no `Debug`, because the salt is a secret.
#[derive(Clone)]
pub enum Mask {
    Stars(ByteString),
    Hash { digest: fn(&[u8]) -> String, salt: String, is_v2: bool },
    Truncate(usize),
}

/// All masks of a connector. The first one that matches counts, and truncation comes last.
pub struct Masks(pub(crate) Vec<Rule>);

/// One setting with a mask.
pub(crate) struct Rule {
    /// The name may hold a salt, so it belongs in no status or log.
    pub setting: String,
    /// The setting's value.
    pub list: String,
    pub columns: Patterns,
    pub mask: Mask,
}

impl Masks {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut masks = Vec::new();
        let mut add = |setting: Setting, parse: fn(&str) -> Option<Mask>, rule: &str| {
            settings.each(setting).try_for_each(|(star, list)| {
                let name = setting.name.replace('*', star);
                let mask = parse(star).ok_or_else(|| Finding::new(&name, rule))?;
                let columns = Patterns::parse(&name, list)?;
                masks.push(Rule { setting: name, list: list.to_owned(), columns, mask });
                Ok::<(), Finding>(())
            })
        };
        add(MASK, stars, "the name needs a count of characters, as in column.mask.with.8.chars")?;
        let rule = "the name must continue with ALGORITHM.with.salt.SALT, and the algorithm must be MD5, SHA-1, \
                    SHA-224, SHA-256, SHA-384 or SHA-512";
        add(HASH, hash, rule)?;
        let rule = "the name needs a count of characters, as in column.truncate.to.8.chars";
        add(TRUNCATE, |count| count.parse().ok().map(Mask::Truncate), rule)?;
        // A mistyped name would only be unknown, and the column would reach Kafka in the clear.
        let is_mistyped = |name: &&String| {
            (name.starts_with("column.mask") || name.starts_with("column.truncate"))
                && ![MASK, HASH, TRUNCATE].iter().any(|it| it.has_name(name))
        };
        match settings.given().keys().find(is_mistyped) {
            Some(name) => {
                let forms = format!("{}, {} or {}", MASK.name, HASH.name, TRUNCATE.name);
                Err(Finding::new(name, format!("the name must have the form {forms}")))
            }
            None => Ok(Self(masks)),
        }
    }

    /// The mask of the column with this full name.
    pub fn find(&self, column: &str) -> Option<&Mask> {
        self.0.iter().find(|it| it.columns.may_match(column)).map(|it| &it.mask)
    }
}

/// Whether a truncation applies to a column with this schema.
pub fn can_truncate(schema: &Schema) -> bool {
    match schema.name() {
        None => matches!(schema.kind(), Type::String | Type::Bytes),
        Some(name) => name.ends_with(".Json") || name.ends_with(".Xml"),
    }
}

fn stars(count: &str) -> Option<Mask> {
    let count = count.parse().ok().filter(|count| *count <= MASK_CHARS_MAX)?;
    Some(Mask::Stars("*".repeat(count).into()))
}

fn hash(name: &str) -> Option<Mask> {
    fn digest<D: Digest>(bytes: &[u8]) -> String {
        hex::encode(D::digest(bytes))
    }
    let v2 = name.strip_prefix("v2.");
    let (algorithm, salt) = v2.unwrap_or(name).split_once(".with.salt.")?;
    let digest: fn(&[u8]) -> String = match algorithm.to_ascii_uppercase().replace('-', "").as_str()
    {
        "MD5" => digest::<md5::Md5>,
        "SHA" | "SHA1" => digest::<sha1::Sha1>,
        "SHA224" => digest::<sha2::Sha224>,
        "SHA256" => digest::<sha2::Sha256>,
        "SHA384" => digest::<sha2::Sha384>,
        "SHA512" => digest::<sha2::Sha512>,
        _ => return None,
    };
    Some(Mask::Hash { digest, salt: salt.to_owned(), is_v2: v2.is_some() })
}

impl Mask {
    /// A hash is cut to the column's `length`. The `placeholder` of a missing value stays, so that sinks know it.
    pub fn apply(&self, value: Value, length: Option<usize>, placeholder: &str) -> Value {
        match (self, value) {
            (Self::Stars(stars), _) => stars.clone().into(),
            (_, Value::String(text)) if &*text == placeholder => text.into(),
            (Self::Hash { digest, salt, is_v2 }, Value::String(text)) => {
                let mut input = salt.as_bytes().to_vec();
                if *is_v2 {
                    input.extend_from_slice(text.as_bytes());
                } else {
                    serialize_as_java(&text, &mut input);
                }
                let mut hash = digest(&input);
                hash.truncate(length.unwrap_or(usize::MAX));
                hash.into()
            }
            (Self::Truncate(count), Value::String(text)) => {
                // Java counts units of UTF-16.
                let mut units = 0;
                let kept = text.chars().take_while(|it| {
                    units += it.len_utf16();
                    units <= *count
                });
                kept.collect::<String>().into()
            }
            (Self::Truncate(count), Value::Bytes(mut bytes)) if bytes != placeholder.as_bytes() => {
                bytes.truncate(*count);
                bytes.into()
            }
            (_, value) => value,
        }
    }
}

/// Appends the bytes that Java's `ObjectOutputStream` writes for a string. The first version of the hash reads them.
fn serialize_as_java(text: &str, out: &mut Vec<u8>) {
    let mut body = Vec::new();
    for unit in text.encode_utf16() {
        let tail = |shift: u16| 0x80 | ((unit >> shift) & 0x3f) as u8;
        match unit {
            1..0x80 => body.push(unit as u8),
            0 | 0x80..0x800 => body.extend([0xc0 | (unit >> 6) as u8, tail(0)]),
            _ => body.extend([0xe0 | (unit >> 12) as u8, tail(6), tail(0)]),
        }
    }
    out.extend([0xac, 0xed, 0, 5]);
    match u16::try_from(body.len()) {
        Ok(length) => out.extend([0x74].into_iter().chain(length.to_be_bytes())),
        Err(_) => out.extend([0x7c].into_iter().chain((body.len() as u64).to_be_bytes())),
    }
    out.extend(body);
}
