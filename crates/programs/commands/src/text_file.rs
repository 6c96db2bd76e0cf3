//! Reads the small files that people write. `headwater_types::text` decodes them, and the caller names them in errors.

use headwater_types::text;
use std::io::{self, Read};
use std::path::Path;

/// The text of a file.
///
/// # Errors
/// The file cannot be read, or has the wrong encoding.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(text::decode(&std::fs::read(path)?)?)
}

/// The bytes of a file, or of standard input for `-`.
///
/// # Errors
/// The file cannot be read, or is too long.
pub fn bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    if path == Path::new("-") {
        bounded(io::stdin(), bytes_max)
    } else {
        bounded(std::fs::File::open(path)?, bytes_max)
    }
}

/// The text of a file, or of standard input for `-`.
///
/// # Errors
/// The file cannot be read, is too long, or has the wrong encoding.
pub fn read_input(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(text::decode(&bytes(path, bytes_max)?)?)
}

fn bounded(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(io::Error::other(format!("it is longer than {bytes_max} bytes")));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_input_is_refused() {
        assert_eq!(bounded(&b"abc"[..], 3).unwrap(), b"abc");
        assert!(bounded(&b"abcd"[..], 3).is_err());
        assert!(bounded(io::repeat(b'a'), 3).is_err());
    }
}
