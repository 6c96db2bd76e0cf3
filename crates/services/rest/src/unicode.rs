//! Reads JSON in the encodings that Java's parser detects: UTF-8, UTF-16 and UTF-32, with or without a byte order mark.

/// Programs on Windows put it in front of UTF-8.
pub(crate) const BOM: &[u8] = "\u{feff}".as_bytes();

/// Converts JSON in UTF-16 or UTF-32. It gives `None` for UTF-8 and for malformed text, which the JSON parser rejects.
///
/// JSON begins with an ASCII character, so the zeros among its first bytes show the encoding (RFC 4627, section 3).
pub(crate) fn to_utf8(json: &[u8]) -> Option<String> {
    match json {
        [0, 0, _, _, ..] => from_utf32(json, u32::from_be_bytes),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => from_utf32(json, u32::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => from_utf16(json, u16::from_be_bytes),
        [0xff, 0xfe, ..] | [_, 0, ..] => from_utf16(json, u16::from_le_bytes),
        _ => None,
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok).collect()
}

fn from_utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Option<String> {
    let (units, []) = bytes.as_chunks::<4>() else { return None };
    units.iter().copied().map(unit).map(char::from_u32).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_is_detected() {
        for text in ["7", "\"ü😀\"", "\u{feff}{}"] {
            let encodings: [Vec<u8>; 4] = [
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect(),
                text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect(),
            ];
            for bytes in encodings {
                assert_eq!(to_utf8(&bytes).as_deref(), Some(text), "{bytes:?}");
            }
            assert_eq!(to_utf8(text.as_bytes()), None);
        }
    }

    #[test]
    fn malformed_text_is_not_converted() {
        for bytes in [&b""[..], b"{\0}", b"\"\0\x00\xd8\"\0", b"\0\0\0{\0\x11\0\0"] {
            assert_eq!(to_utf8(bytes), None, "{bytes:?}");
        }
    }
}
