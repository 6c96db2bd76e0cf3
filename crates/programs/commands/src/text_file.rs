//! Reads small files that people write, in the encodings that their editors and shells use.

use std::io;
use std::path::Path;

/// The text of a file in UTF-8, in UTF-16 with a byte-order mark (PowerShell), or in Latin-1 (Java).
///
/// # Errors
/// The file cannot be read, or is in none of these encodings.
pub fn read(path: &Path) -> io::Result<String> {
    text_of(&std::fs::read(path)?)
}

/// The same for the bytes of a file.
///
/// # Errors
/// They are in none of these encodings.
pub fn text_of(bytes: &[u8]) -> io::Result<String> {
    decode(bytes).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the encoding is unknown: save the file as UTF-8",
        )
    })
}

fn decode(bytes: &[u8]) -> Option<String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => match std::str::from_utf8(rest) {
            Ok(text) => text.to_owned(),
            Err(_) => rest.iter().copied().map(char::from).collect(),
        },
    };
    // Zeros come from UTF-32, from UTF-16 without its mark, or from a file that is no text.
    (!text.contains('\0')).then_some(text)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let units = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
    String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_encodings_are_read_and_others_refused() {
        let known: [&[u8]; 5] = [
            b"x\xc3\xa9",
            b"\xef\xbb\xbfx\xc3\xa9",
            b"x\xe9",
            b"\xff\xfex\0\xe9\0",
            b"\xfe\xff\0x\0\xe9",
        ];
        for bytes in known {
            assert_eq!(decode(bytes).as_deref(), Some("xé"), "{bytes:?}");
        }
        let others: [&[u8]; 4] =
            [b"x\0y\0", b"\xff\xfex", b"\xff\xfe\0\xd8", b"\xff\xfe\0\0x\0\0\0"];
        for bytes in others {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
