//! The files and environment variables that settings refer to. The calling program supplies both.

use super::secrets::Redacted;
use headwater_settings::{Source, check_path, file_text};
use std::io;
use std::path::PathBuf;

/// Reads the file at a path.
pub(super) type ReadFile = fn(&str) -> io::Result<Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct ExternalSources {
    pub files: Option<ReadFile>,
    variables: Redacted,
}

/// Ignores `files`, because functions cannot be compared.
impl PartialEq for ExternalSources {
    fn eq(&self, other: &Self) -> bool {
        self.variables == other.variables
    }
}

impl Eq for ExternalSources {}

impl ExternalSources {
    pub fn add_variables(&mut self, variables: &[(String, String)]) {
        let copies =
            variables.iter().map(|(name, text)| (name.as_str().into(), text.as_str().into()));
        self.variables.0.extend(copies);
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.0.get(name).map(AsRef::as_ref)
    }

    /// Whether a file exists. An unreadable file counts too, so that the later read reports the error.
    pub fn has_file(&self, path: &str) -> bool {
        let is_missing = |error: io::Error| error.kind() == io::ErrorKind::NotFound;
        self.files.is_some_and(|read| !read(path).is_err_and(is_missing))
    }

    /// Reads a text file, and strips its byte order mark and trailing newlines.
    pub fn text(&self, path: &str) -> Result<String, String> {
        let no_reader =
            || io::Error::other("the program has not called ServerConfigBuilder::files");
        file_text(path, self.files.ok_or_else(no_reader).and_then(|read| read(path)))
    }
}

impl Source for ExternalSources {
    fn env(&self, name: &str) -> Result<String, String> {
        let value = self.variable(name).map(str::to_owned);
        value.ok_or_else(|| format!("the environment variable {name} is not set"))
    }

    fn read(&self, path: &str, allowed: Option<&[PathBuf]>) -> Result<String, String> {
        check_path(path, allowed)?;
        self.text(path)
    }
}
