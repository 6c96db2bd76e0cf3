//! Reads properties files, and the small files that settings refer to.

use super::unusable;
use crate::core::ConfigError;
use headwater_types::{properties, text};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The maximum size of a file that is read here. For comparison, a trust store with all public CAs is about 250 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a `.properties` file, for the `from_properties` of any client.
///
/// ```no_run
/// use headwater_client::{AdminClient, read_properties};
///
/// let admin = AdminClient::from_properties(read_properties("client.properties")?)?;
/// # Ok::<(), headwater_client::ConfigError>(())
/// ```
///
/// # Errors
/// The file cannot be read, or is not in UTF-8, in Latin-1, or in UTF-16 with a byte order mark, or it gives a key two
/// different values.
pub fn read_properties(path: impl AsRef<Path>) -> Result<Vec<(String, String)>, ConfigError> {
    Ok(properties::pairs(&properties_text(path.as_ref())?)?)
}

/// The text of a `.properties` file.
///
/// # Errors
/// The file cannot be read, or has the wrong encoding.
pub fn properties_text(path: &Path) -> Result<String, ConfigError> {
    let content = read(path).and_then(|bytes| Ok(text::decode_properties(&bytes)?));
    content.map_err(|error| unusable(format!("{}: {error}", path.display())))
}

pub(super) fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?.take(FILE_BYTES_MAX), Vec::new());
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

pub(super) fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(text::decode(&read(path)?)?)
}
