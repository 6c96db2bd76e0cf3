//! Makes and reads passwords. None is an argument, because other users of a machine can see arguments.

use crate::exit::Failure;
use crate::text_file;
use std::fmt::Display;
use std::path::Path;

const PASSWORD_BYTES_MAX: u64 = 4096;

/// 128 random bits in hexadecimal digits, which no file format or shell needs quoted.
pub fn random() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::failed(format!("the system gives no random bytes: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// The one line of a file, or of standard input for `-`.
pub fn read(path: &Path) -> Result<String, Failure> {
    let wrong = |cause: &dyn Display| Failure::usage(format!("{}: {cause}", path.display()));
    let text = text_file::read_input(path, PASSWORD_BYTES_MAX).map_err(|error| wrong(&error))?;
    // A client's settings drop the blanks around a value too.
    let line = text.trim();
    if line.is_empty() || line.contains(char::is_control) {
        return Err(wrong(&format!("one line of 1 to {PASSWORD_BYTES_MAX} bytes is expected")));
    }
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line_without_the_marks_of_an_editor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let password = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read(file.path())
        };
        assert_eq!(password("\u{feff}a b \r\n".as_bytes()).unwrap(), "a b");
        assert_eq!(password(b"\xff\xfe\xe9\0\r\0\n\0").unwrap(), "é");
        for bytes in [&b""[..], b"\n", b"a\nb", b"a\0b\0", b"\xe9", &[b'a'; 4097]] {
            assert!(password(bytes).is_err(), "{bytes:?}");
        }
    }
}
