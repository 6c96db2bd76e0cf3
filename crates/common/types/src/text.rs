//! Decodes the text files that users write. Every program and library reads them through this module.
//!
//! It never guesses an encoding, because a wrong guess stores wrong characters without an error.
//!
//! ```
//! use headwater_types::text;
//!
//! assert_eq!(text::decode(b"\xff\xfe\xac\x20")?, "€");
//! assert_eq!(text::decode(b"Windows-1252:\n\x80").unwrap_err().line, 2);
//! # Ok::<(), text::EncodingError>(())
//! ```

use encoding_rs::{DecoderResult, Encoding, UTF_8};
use std::{fmt, io};

/// A file has an invalid byte or a NUL. The caller adds the file's name to the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodingError {
    /// The line of the first such byte, counted from 1.
    pub line: usize,
}

impl fmt::Display for EncodingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "line {} is not UTF-8: save the file as UTF-8, or convert it with `iconv -f ENCODING -t UTF-8`",
            self.line
        )
    }
}

impl std::error::Error for EncodingError {}

impl From<EncodingError> for io::Error {
    fn from(error: EncodingError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8, or UTF-16 if a byte order mark says so. The text lacks the mark.
///
/// # Errors
/// A byte is invalid, or the text has a NUL, as UTF-32 and UTF-16 without its mark do.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.unwrap_or_default());
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    let valid = text.split('\0').next().unwrap_or_default();
    if result != DecoderResult::InputEmpty || valid.len() < text.len() {
        let line_ends = valid.replace("\r\n", "\n").matches(['\r', '\n']).count();
        return Err(EncodingError { line: line_ends + 1 });
    }
    text.shrink_to_fit();
    Ok(text)
}

/// Decodes a Java properties file, by the rule of that format: as [`decode`], or else as Latin-1.
///
/// # Errors
/// The file contradicts its byte order mark, or has a NUL.
pub fn decode_properties(bytes: &[u8]) -> Result<String, EncodingError> {
    if Encoding::for_bom(bytes).is_none() && str::from_utf8(bytes).is_err() {
        return decode(encoding_rs::mem::decode_latin1(bytes).as_bytes());
    }
    decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_chooses_the_encoding() {
        let files: [&[u8]; 4] = [
            b"x\xe2\x82\xac",
            b"\xef\xbb\xbfx\xe2\x82\xac",
            b"\xff\xfex\0\xac\x20",
            b"\xfe\xff\0x\x20\xac",
        ];
        for bytes in files {
            assert_eq!(decode(bytes).unwrap(), "x€", "{bytes:?}");
            assert_eq!(decode_properties(bytes).unwrap(), "x€", "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn only_a_properties_file_may_be_latin_1() {
        assert_eq!(decode_properties(b"a=1\nb=\xe9").unwrap(), "a=1\nb=é");
        assert_eq!(decode(b"a=1\nb=\xe9"), Err(EncodingError { line: 2 }));
    }

    #[test]
    fn an_error_has_the_line_of_the_first_bad_byte() {
        let files: [(&[u8], usize); 7] = [
            (b"x\0\n\0", 1),
            (b"\xff\xfex", 1),
            (b"\xff\xfe\n\0\0\xd8", 2),
            (b"\xff\xfe\0\0x\0\0\0", 1),
            (b"a\r\nb\rc\n\0", 4),
            (b"\xef\xbb\xbf\xef\xbf\xbd\n\xe9\n", 2),
            (b"\n\0\n\xe9", 2),
        ];
        for (bytes, line) in files {
            assert_eq!(decode(bytes), Err(EncodingError { line }), "{bytes:?}");
            assert_eq!(decode_properties(bytes), Err(EncodingError { line }), "{bytes:?}");
        }
    }
}
