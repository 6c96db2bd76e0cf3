//! The entries of an input file, such as the rows of CSV, and the faults that name their lines.

use crate::exit::Failure;
use std::io;

/// Text that Windows writes may begin with this mark, which belongs to no record.
pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// A CSV row or an array's element, and its place in the input.
pub struct Entry<T> {
    pub content: T,
    pub line: u64,
    pub read_bytes: usize,
}

/// A failure that still lacks the name of its file.
pub enum Fault {
    Unreadable(io::Error),
    Content { line: u64, cause: String, remedy: Option<String> },
}

impl Fault {
    pub fn at(line: u64, cause: impl Into<String>) -> Self {
        Self::Content { line, cause: cause.into(), remedy: None }
    }

    pub fn too_long(line: u64, bytes_max: usize) -> Self {
        Self::at(line, format!("the record is longer than {bytes_max} bytes"))
            .with_remedy("look for a missing quote or bracket, or raise max.request.size with -X")
    }

    pub fn with_remedy(mut self, text: impl Into<String>) -> Self {
        if let Self::Content { remedy, .. } = &mut self {
            *remedy = Some(text.into());
        }
        self
    }

    pub fn in_file(self, name: &str) -> Failure {
        match self {
            Self::Unreadable(error) => Failure::failed(format!("cannot read {name}: {error}")),
            Self::Content { line, cause, remedy } => {
                Failure::failed(format!("{name}, line {line}: {cause}")).with_better_remedy(remedy)
            }
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error)
    }
}
