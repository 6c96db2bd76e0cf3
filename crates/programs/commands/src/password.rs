//! Makes and reads passwords. None is an argument, because other users of a machine can see arguments.

use crate::exit::Failure;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const PASSWORD_BYTES_MAX: usize = 4096;

/// 128 random bits in hexadecimal digits, which no file format or shell needs quoted.
pub fn random() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::failed(format!("the system gives no random bytes: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

/// The one line of a file, or of standard input for `-`.
pub fn read(path: &Path) -> Result<String, Failure> {
    let password =
        if path == Path::new("-") { line(io::stdin()) } else { File::open(path).and_then(line) };
    password.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

fn line(source: impl Read) -> io::Result<String> {
    let text = io::read_to_string(source.take(PASSWORD_BYTES_MAX as u64 + 1))?;
    // A client's settings drop the blanks around a value too.
    let line = text.trim_start_matches('\u{feff}').trim();
    if text.len() > PASSWORD_BYTES_MAX || line.is_empty() || line.contains(char::is_control) {
        return Err(io::Error::other(format!(
            "one line of 1 to {PASSWORD_BYTES_MAX} bytes in UTF-8 is expected"
        )));
    }
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line_without_the_marks_of_an_editor() {
        assert_eq!(line("\u{feff}a b \r\n".as_bytes()).unwrap(), "a b");
        for text in ["", "\n", "a\nb", "a\0b\0"] {
            assert!(line(text.as_bytes()).is_err(), "{text:?}");
        }
        assert!(line(io::repeat(b'a')).is_err());
    }
}
