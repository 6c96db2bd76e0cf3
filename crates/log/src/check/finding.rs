//! The findings of a check, and their severity.

use headwater_types::{EndOffset, Offset};
use std::fmt;
use std::path::PathBuf;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Worth knowing; nothing is wrong.
    Note,
    /// No record is lost. The next startup truncates, removes or rebuilds the affected data.
    Minor,
    /// Records are lost, unreadable, or have a wrong batch header.
    Damage,
}

/// The category of a finding, as reported to the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// Damaged bytes that a repair saved in a side file.
    KeptAside,
    /// A directory of an unknown topic, or of a topic that is being deleted.
    Stray,
    /// A file left over from an earlier deletion or rewrite.
    Leftover,
    /// An incomplete write at the end of the log.
    TornTail,
    /// The problem is in a file that can be rebuilt from the log, such as an index.
    Rebuildable,
    /// A batch's records are intact, but a header field that its checksum does not cover is wrong.
    WrongHeader,
    /// The checksum is valid but the records are malformed, so they were appended that way.
    Unreadable,
    /// Bytes that were corrupted after they were written.
    Damaged,
    /// Data that was on stable storage is missing.
    Missing,
}

impl Meaning {
    /// The severity of this kind of finding.
    pub fn severity(self) -> Severity {
        match self {
            Self::KeptAside | Self::Stray => Severity::Note,
            Self::Leftover | Self::TornTail | Self::Rebuildable => Severity::Minor,
            Self::WrongHeader | Self::Unreadable | Self::Damaged | Self::Missing => {
                Severity::Damage
            }
        }
    }

    /// A machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::KeptAside => "kept-aside",
            Self::Stray => "stray",
            Self::Leftover => "leftover",
            Self::TornTail => "torn-tail",
            Self::Rebuildable => "rebuildable",
            Self::WrongHeader => "wrong-header",
            Self::Unreadable => "unreadable",
            Self::Damaged => "damaged",
            Self::Missing => "missing",
        }
    }

    /// A human-readable explanation.
    pub fn explanation(self) -> &'static str {
        match self {
            Self::KeptAside => "kept by a repair; remove it when nobody wants it any more",
            Self::Stray => "not served; kept until somebody adopts or removes it",
            Self::Leftover => "harmless: cleared away at the next start",
            Self::TornTail => {
                "harmless: a write that was not finished; the next start cuts or completes it"
            }
            Self::Rebuildable => "harmless: rebuilt from the log",
            Self::WrongHeader => "damage: the records are whole, their header is not",
            Self::Unreadable => "the bytes are as they were appended, but no reader can use them",
            Self::Damaged => "damage: these are not the bytes that were written",
            Self::Missing => "damage: data that was once on stable storage is gone",
        }
    }
}

impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The offsets that a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    /// The first offset.
    pub first: Offset,
    /// The exclusive end, if it is known.
    pub end: Option<EndOffset>,
}

impl OffsetRange {
    pub(super) fn new(first: i64, end: Option<i64>) -> Self {
        Self { first: Offset(first), end: end.map(EndOffset) }
    }
}

impl OffsetRange {
    /// Whether the range has no offsets.
    pub fn is_empty(&self) -> bool {
        self.end.is_some_and(|end| end.0 <= self.first.0)
    }
}

impl fmt::Display for OffsetRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end {
            Some(end) if end.0.checked_sub(1) == Some(self.first.0) => {
                write!(f, "offset {}", self.first)
            }
            Some(_) if self.is_empty() => write!(f, "no offsets (before {})", self.first),
            Some(end) => write!(f, "offsets {}..{}", self.first, end.0.saturating_sub(1)),
            None => write!(f, "offsets from {} on", self.first),
        }
    }
}

/// One finding of a log check, with its location and description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file or directory.
    pub file: PathBuf,
    /// The byte position in the file, if the finding has one.
    pub position: Option<u64>,
    /// The number of affected bytes.
    pub bytes: Option<u64>,
    /// The offsets concerned.
    pub offsets: Option<OffsetRange>,
    /// The kind of finding.
    pub meaning: Meaning,
    /// A description of the problem.
    pub problem: String,
}

impl Finding {
    pub(super) fn of(
        file: impl Into<PathBuf>,
        meaning: Meaning,
        problem: impl Into<String>,
    ) -> Self {
        Self {
            file: file.into(),
            position: None,
            bytes: None,
            offsets: None,
            meaning,
            problem: problem.into(),
        }
    }

    pub(super) fn at(mut self, position: u64, bytes: u64) -> Self {
        (self.position, self.bytes) = (Some(position), Some(bytes));
        self
    }

    pub(super) fn offsets(mut self, first: i64, end: Option<i64>) -> Self {
        self.offsets = Some(OffsetRange::new(first, end));
        self
    }

    /// Its severity.
    pub fn severity(&self) -> Severity {
        self.meaning.severity()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(position) = self.position {
            write!(f, ": byte {position}")?;
        }
        if let Some(offsets) = &self.offsets {
            write!(f, ", {offsets}")?;
        }
        write!(f, ": {} ({})", self.problem, self.meaning.explanation())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_one_line() {
        let finding = Finding::of("/d/a-0/0.log", Meaning::Damaged, "its checksum is wrong");
        assert_eq!(
            finding.clone().at(70, 9).offsets(3, Some(5)).to_string(),
            "/d/a-0/0.log: byte 70, offsets 3..4: its checksum is wrong \
             (damage: these are not the bytes that were written)"
        );
        let range = |first, end| OffsetRange::new(first, end).to_string();
        assert_eq!(range(3, Some(4)), "offset 3");
        assert_eq!(range(3, None), "offsets from 3 on");
        assert_eq!(range(3, Some(3)), "no offsets (before 3)");
    }
}
