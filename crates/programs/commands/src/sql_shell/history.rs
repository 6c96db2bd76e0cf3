//! The file of earlier inputs. Only its owner may read it, and it gets no input that may hold a secret.

use headwater_types::private::Access;
use std::io;
use std::path::Path;

use reedline::{FileBackedHistory, History, HistoryItem, SearchDirection, SearchQuery};

const INPUTS_MAX: usize = 1000;

/// An input with one of these words stays out of the file. A variable of any name may hold a connector's password.
const SECRET_WORDS: [&str; 9] = [
    "connector",
    "define",
    "password",
    "secret",
    "token",
    "credential",
    "jaas",
    "user.info",
    "ssl.",
];

pub(crate) struct HistoryFile(FileBackedHistory);

impl HistoryFile {
    /// Opens or creates the file, and copies its inputs to the editor's history.
    pub(crate) fn open(path: &Path, editor: &mut dyn History) -> io::Result<Self> {
        path.parent().map(|dir| Access::Owner.create_dir(dir)).transpose()?;
        Access::Owner.file().append(true).create(true).open(path)?;
        let file =
            FileBackedHistory::with_file(INPUTS_MAX, path.to_owned()).map_err(io::Error::other)?;
        for item in file
            .search(SearchQuery::everything(SearchDirection::Forward, None))
            .map_err(io::Error::other)?
        {
            editor.save(item).map_err(io::Error::other)?;
        }
        Ok(Self(file))
    }

    pub(crate) fn add(&mut self, input: &str) -> io::Result<()> {
        let lower = input.to_lowercase();
        if input.starts_with(' ') || SECRET_WORDS.iter().any(|word| lower.contains(word)) {
            return Ok(());
        }
        self.0.save(HistoryItem::from_command_line(input)).map_err(io::Error::other)?;
        self.0.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_next_session_gets_all_inputs_but_the_secret_ones() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/history");
        let mut editor = FileBackedHistory::default();
        let mut file = HistoryFile::open(&path, &mut editor).unwrap();
        for input in [
            "LIST\nTABLES;",
            "CREATE SINK CONNECTOR c",
            "SET 'a.Password'",
            "DEFINE pw = 'x'",
            " LIST TYPES;",
        ] {
            file.add(input).unwrap();
        }
        HistoryFile::open(&path, &mut editor).unwrap();
        let inputs =
            editor.search(SearchQuery::everything(SearchDirection::Forward, None)).unwrap();
        assert_eq!(
            inputs.iter().map(|item| &item.command_line).collect::<Vec<_>>(),
            ["LIST\nTABLES;"]
        );
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
}
