//! 128-bit ids in Kafka's text format: URL-safe base64 without padding.

use base64::alphabet::URL_SAFE;
use base64::display::Base64Display;
use base64::engine::general_purpose::NO_PAD;
use base64::engine::{Engine, GeneralPurpose};
use std::fmt;
use std::str::FromStr;

/// The last character has four unused bits. Kafka ignores them, and ids that people invent often have them set.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// A 128-bit id as Kafka sends it (16 bytes, big-endian) and prints it (22 characters).
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Uuid(pub [u8; 16]);

/// The identity of a topic; never used again after its deletion.
pub type TopicId = Uuid;

/// The id of a log directory (KIP-858).
pub type DirectoryId = Uuid;

/// The text is not a valid id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UuidParseError {
    text: String,
}

impl fmt::Display for UuidParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} is not an id of 22 characters of URL-safe base64", self.text)
    }
}

impl std::error::Error for UuidParseError {}

impl Uuid {
    /// All bits zero: "no id" in Kafka's protocol.
    pub const ZERO: Uuid = Uuid([0; 16]);

    /// A special log directory id: the replica's records are lost (KIP-858).
    pub const LOST: Uuid = Uuid(1u128.to_be_bytes());

    /// An id of random bits in the layout of a version-4 UUID, from 16 random bytes that the
    /// caller supplies.
    ///
    /// Kafka never hands out an id whose text starts with `-`, since tools would take it for an
    /// option; the top bits are cleared accordingly.
    pub const fn from_random(mut bytes: [u8; 16]) -> Self {
        bytes[0] &= 0x7f;
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        Self(bytes)
    }

    /// Whether this is [`Uuid::ZERO`].
    pub const fn is_zero(self) -> bool {
        u128::from_be_bytes(self.0) == 0
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Base64Display::new(&self.0, &BASE64).fmt(f)
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Uuid {
    type Err = UuidParseError;

    fn from_str(text: &str) -> Result<Self, UuidParseError> {
        let mut bytes = [0; 16];
        match BASE64.decode_slice(text, &mut bytes) {
            Ok(16) => Ok(Self(bytes)),
            _ => Err(UuidParseError { text: text.chars().take(64).collect() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_form_is_that_of_kafka() {
        let id = Uuid(*b"\x01\x23\x45\x67\x89\xab\x4d\xef\x81\x23\x45\x67\x89\xab\xcd\xef");
        assert_eq!(id.to_string(), "ASNFZ4mrTe-BI0VniavN7w");
        assert_eq!("ASNFZ4mrTe-BI0VniavN7w".parse(), Ok(id));
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
    }

    #[test]
    fn the_unused_bits_of_the_last_character_are_ignored() {
        assert_eq!("ASNFZ4mrTe-BI0VniavN7x".parse::<Uuid>(), "ASNFZ4mrTe-BI0VniavN7w".parse());
    }

    #[test]
    fn malformed_ids_are_rejected() {
        for text in
            ["", "ASNFZ4mrTe-BI0VniavN7", "ASNFZ4mrTe-BI0VniavN7ww", "ASNFZ4mrTe+BI0VniavN7w"]
        {
            assert!(text.parse::<Uuid>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn random_ids_never_look_like_an_option() {
        for first in 0..=255u8 {
            let mut bytes = [0xff; 16];
            bytes[0] = first;
            assert!(!Uuid::from_random(bytes).to_string().starts_with('-'));
        }
    }
}
