//! The names of a log's files.

use std::path::{Path, PathBuf};

/// The kinds of file that a segment has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    /// The checksum of the index of aborted transactions. Apache Kafka has no such file.
    TxnChecksum,
    Snapshot,
}

impl FileKind {
    /// The kinds of files that belong to a segment, and are deleted with it.
    pub const OF_SEGMENT: [FileKind; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::TxnChecksum];

    fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TxnIndex => "txnindex",
            Self::TxnChecksum => "txncrc",
            Self::Snapshot => "snapshot",
        }
    }
}

/// The suffix of a file that awaits deletion.
const DELETED: &str = "deleted";
/// The suffix of a compacted segment's file while it is being written.
const CLEANED: &str = "cleaned";
/// The suffix of a compacted segment's file once it is fully written and is replacing the original segments.
const SWAP: &str = "swap";
/// `leader-epoch-checkpoint`.
pub(crate) const EPOCHS: &str = "leader-epoch-checkpoint";
/// The name of the file that holds the partition's topic id.
pub(crate) const METADATA: &str = "partition.metadata";

/// A file's path, e.g. `00000000000000000042.index`.
pub(crate) fn file_path(dir: &Path, base: i64, kind: FileKind) -> PathBuf {
    dir.join(format!("{base:020}.{}", kind.extension()))
}

/// The path with the suffix `.deleted`.
pub(crate) fn deleted_path(path: &Path) -> PathBuf {
    with_suffix(path, DELETED)
}

/// The path with the suffix `.cleaned`.
pub(crate) fn cleaned_path(path: &Path) -> PathBuf {
    with_suffix(path, CLEANED)
}

/// The path with the suffix `.swap`.
pub(crate) fn swap_path(path: &Path) -> PathBuf {
    with_suffix(path, SWAP)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    PathBuf::from(name)
}

/// A parsed file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    /// A segment's log or index file, or a producer snapshot.
    Live { base: i64, kind: FileKind },
    /// A `.deleted`, `.cleaned` or `.tmp` file, left by a deletion or by an interrupted compaction or write.
    Leftover,
    /// A cleaned segment about to take the place of others (`.swap`).
    Swap { base: i64, kind: FileKind },
    /// Any other file name.
    Other,
}

impl Name {
    pub fn parse(name: &str) -> Self {
        let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
        match extension {
            DELETED | CLEANED | "tmp" => Self::Leftover,
            SWAP => match Self::parse(stem) {
                Self::Live { base, kind } => Self::Swap { base, kind },
                _ => Self::Other,
            },
            _ => Self::live(stem, extension).unwrap_or(Self::Other),
        }
    }

    fn live(stem: &str, extension: &str) -> Option<Self> {
        let kind = match extension {
            "log" => FileKind::Log,
            "index" => FileKind::OffsetIndex,
            "timeindex" => FileKind::TimeIndex,
            "txnindex" => FileKind::TxnIndex,
            "txncrc" => FileKind::TxnChecksum,
            "snapshot" => FileKind::Snapshot,
            _ => return None,
        };
        let digits = stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
        let base = stem.parse().ok().filter(|_| digits)?;
        Some(Self::Live { base, kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_classified() {
        let live = |base, kind| Name::Live { base, kind };
        assert_eq!(Name::parse("00000000000000000042.log"), live(42, FileKind::Log));
        assert_eq!(Name::parse("00000000000000000042.timeindex"), live(42, FileKind::TimeIndex));
        assert_eq!(Name::parse("00000000000000000042.log.deleted"), Name::Leftover);
        assert_eq!(Name::parse("00000000000000000042.log.cleaned"), Name::Leftover);
        let swap = Name::Swap { base: 42, kind: FileKind::Log };
        assert_eq!(Name::parse("00000000000000000042.log.swap"), swap);
        for other in
            ["partition.metadata", "42.log", "99999999999999999999.log", "+0000000000000000042.log"]
        {
            assert_eq!(Name::parse(other), Name::Other, "{other}");
        }
        let path = file_path(Path::new("/d"), 42, FileKind::Snapshot);
        assert_eq!(path, Path::new("/d/00000000000000000042.snapshot"));
    }
}
