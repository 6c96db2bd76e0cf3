//! `SPOOL file` copies the following statements and their results to a file, until `SPOOL OFF`.

use headwater_types::private::Access;
use std::fmt::Arguments;
use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use headwater_sql_syntax::{Piece, SqlError, split};

#[derive(Clone, Default)]
pub(crate) struct Spool(Option<Arc<File>>);

/// Writes to the shell's output and to the spool file.
pub(crate) struct Tee<'a> {
    out: &'a mut dyn Write,
    file: Option<&'a File>,
}

/// The text after `SPOOL`, if the statement begins with that word.
pub(crate) fn argument(statement: &str) -> Option<&str> {
    let (word, rest) = statement.split_at_checked("SPOOL".len())?;
    let goes_on = rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    (word.eq_ignore_ascii_case("SPOOL") && !goes_on).then_some(rest)
}

impl Spool {
    /// Runs the `SPOOL` commands at the start of a piece, and gives the statement behind them.
    /// As in ksqlDB, such a command needs no semicolon, because it ends with its line.
    pub(crate) fn take_commands<'a>(
        &mut self,
        mut piece: Piece<'a>,
    ) -> Result<Option<Piece<'a>>, SqlError> {
        while let Some(text) = argument(piece.text) {
            let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
            let name = split(line)?.first().map_or("", |it| it.text).trim_end_matches(';').trim();
            self.switch(name).map_err(|message| SqlError::at(piece.start, message))?;
            let Some(mut next) = split(rest)?.pop() else { return Ok(None) };
            next.start.line = next.start.line.saturating_add(piece.start.line);
            piece = next;
        }
        Ok(Some(piece))
    }

    fn switch(&mut self, name: &str) -> Result<(), String> {
        if name.eq_ignore_ascii_case("OFF") {
            self.0 = None;
            return Ok(());
        }
        let path = match name.strip_prefix('\'').and_then(|it| it.strip_suffix('\'')) {
            Some(quoted) => quoted.replace("''", "'"),
            None if !name.is_empty() && !name.contains(char::is_whitespace) => name.to_owned(),
            None => return Err("Expected SPOOL 'file' or SPOOL OFF.".to_owned()),
        };
        // A statement may hold a password.
        let file = Access::Owner.file().write(true).create(true).truncate(true).open(&path);
        self.0 = Some(Arc::new(file.map_err(|error| format!("{path}: {error}"))?));
        Ok(())
    }

    /// Writes a line only to the file.
    pub(crate) fn line(&self, line: Arguments<'_>) -> io::Result<()> {
        self.0.as_deref().map_or(Ok(()), |mut file| writeln!(file, "{line}"))
    }

    pub(crate) fn tee<'a>(&'a self, out: &'a mut dyn Write) -> Tee<'a> {
        Tee { out, file: self.0.as_deref() }
    }
}

impl Write for Tee<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.file.map_or(Ok(()), |mut file| file.write_all(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_gets_the_output_between_spool_and_off() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out.txt");
        let script = format!("a;\nspool '{}' -- why\nb;\nSPOOL OFF;\nspooled;", path.display());
        let (mut spool, mut out) = (Spool::default(), Vec::<u8>::new());
        for piece in split(&script).unwrap() {
            if let Some(piece) = spool.take_commands(piece).unwrap() {
                write!(spool.tee(&mut out), "{}{}", piece.start.line, piece.text).unwrap();
            }
        }
        assert_eq!(out, b"1a;3b;5spooled;");
        assert_eq!(std::fs::read_to_string(path).unwrap(), "3b;");
        assert!(spool.take_commands(split("SPOOL;").unwrap()[0]).is_err());
    }
}
