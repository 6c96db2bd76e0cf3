//! Keys, values and headers, as people and programs can read them.

use headwater_registry_client::formats::show::readable;
use serde::Serialize;

/// Bytes of a record: a text where a person can read them as one, else hexadecimal digits.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Blob {
    /// UTF-8 without control characters but those that make lines and columns.
    Text(String),
    /// Anything else.
    Hex { hex: String },
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        match readable(bytes, |_| false) {
            Some(text) => Self::Text(text.to_owned()),
            None => Self::Hex { hex: hex::encode(bytes) },
        }
    }
}

impl std::fmt::Display for Blob {
    /// For a terminal: what moves its cursor must not reach it.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Hex { hex } => write!(f, "0x{hex}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_are_digits() {
        let blob = |bytes: &[u8]| Blob::from(bytes).to_string();
        assert_eq!(blob("é \"\n".as_bytes()), r#""é \"\n""#);
        assert_eq!(blob(b"\x1b[2J"), "0x1b5b324a", "what a terminal would obey");
        assert_eq!(blob(&[0xff, 0x00, 0x7f]), "0xff007f");
        assert_eq!(blob(b""), "\"\"");
    }
}
