//! Kafka's checkpoint files: a version, a count, and one line per entry.
//!
//! Kafka's format has no checksum, and one wrong digit in a log start offset would delete records on all replicas. So a
//! file of per-partition entries ends with the entry `#crc32=CHECKSUM 0 0`. No topic can have that name. Apache Kafka
//! and earlier releases treat it as a partition that they do not host, and drop it when they rewrite the file. A file
//! without that entry is trusted.

use crate::log::EpochEntry;
use headwater_types::TopicId;
use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

/// The size limit for reading a checkpoint file. It is enough for millions of partitions.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 30;

/// The prefix of the checkpoint entry that holds the CRC-32 of all earlier entries.
const CHECKSUM: &str = "#crc32=";

/// An offset for each (topic, partition).
pub(crate) type Offsets = BTreeMap<(String, i32), i64>;

/// Returns the entry lines, after checking that the version is 0 and the count matches.
fn lines(text: &str) -> Result<Vec<&str>, String> {
    let mut lines = text.lines();
    match lines.next() {
        Some("0") => {}
        other => return Err(format!("version {:?} is not known", other.unwrap_or_default())),
    }
    let count = lines.next().unwrap_or_default();
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    match count.parse::<usize>() {
        Ok(count) if count == lines.len() => Ok(lines),
        _ => Err(format!("{} lines do not fit the count {count:?}", lines.len())),
    }
}

fn checksum(lines: &[impl AsRef<str>]) -> String {
    let mut hasher = crc32fast::Hasher::new();
    for line in lines {
        hasher.update(line.as_ref().as_bytes());
        hasher.update(b"\n");
    }
    format!("{CHECKSUM}{:08x} ", hasher.finalize())
}

/// Parses the text of a checkpoint file that has one value per partition.
fn parse_partitions<V>(
    text: &str,
    parse_value: impl Fn(&str) -> Option<V>,
) -> Result<BTreeMap<(String, i32), V>, String> {
    let mut lines = lines(text)?;
    if let Some(last) = lines.pop_if(|line| line.starts_with(CHECKSUM))
        && !last.starts_with(&checksum(&lines))
    {
        return Err(String::from("its checksum is wrong"));
    }
    let parse = |line: &str| {
        let mut words = line.split(' ');
        let (topic, partition, value) = (words.next()?, words.next()?, words.next()?);
        let entry = ((topic.to_owned(), partition.parse().ok()?), parse_value(value)?);
        words.next().is_none().then_some(entry)
    };
    lines
        .iter()
        .map(|line| parse(line).ok_or_else(|| format!("the line {line:?} makes no sense")))
        .collect()
}

/// Formats the text of a checkpoint file with one value per partition.
pub(crate) fn partitions_to_text<V: Display + Default>(
    values: &BTreeMap<(String, i32), V>,
) -> String {
    let mut lines: Vec<String> = values
        .iter()
        .map(|((topic, partition), value)| format!("{topic} {partition} {value}"))
        .collect();
    if !lines.is_empty() {
        lines.push(format!("{}0 {}", checksum(&lines), V::default()));
    }
    lines.iter().fold(format!("0\n{}\n", lines.len()), |text, line| text + line + "\n")
}

/// Parses a checkpoint file with one offset per partition.
pub(crate) fn parse_offsets(text: &str) -> Result<Offsets, String> {
    parse_partitions(text, |offset| offset.parse().ok().filter(|offset| *offset >= 0))
}

/// The topic id of each (topic, partition).
pub(crate) type Topics = BTreeMap<(String, i32), TopicId>;

/// Parses a checkpoint file that maps each partition to its topic id.
pub(crate) fn parse_topics(text: &str) -> Result<Topics, String> {
    parse_partitions(text, |id| id.parse().ok())
}

/// Reads `leader-epoch-checkpoint`.
pub(crate) fn parse_epochs(text: &str) -> Result<Vec<EpochEntry>, String> {
    // Require the final newline. The file is renamed before it is synced, so a power cut may leave only the first
    // digits of its last offset.
    if !text.ends_with('\n') {
        return Err(String::from("its last line is cut short"));
    }
    let parse = |line: &&str| {
        let (epoch, start) = line.split_once(' ')?;
        let entry = EpochEntry { epoch: epoch.parse().ok()?, start: start.parse().ok()? };
        (entry.epoch >= 0 && entry.start >= 0).then_some(entry)
    };
    let entries = lines(text)?
        .iter()
        .map(|line| parse(line).ok_or_else(|| format!("the line {line:?} makes no sense")))
        .collect::<Result<Vec<_>, _>>()?;
    let ascending = entries.is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start);
    if ascending { Ok(entries) } else { Err(String::from("the epochs do not ascend")) }
}

/// Formats the entries as the text of a `leader-epoch-checkpoint` file.
pub(crate) fn epochs_to_text(entries: &[EpochEntry]) -> String {
    let mut text = format!("0\n{}\n", entries.len());
    for entry in entries {
        let _ = writeln!(text, "{} {}", entry.epoch, entry.start);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_checkpoints_round_trip() {
        let text = "0\n2\na 0 70\nb 12 0\n";
        let offsets = parse_offsets(text).unwrap();
        assert_eq!(offsets.get(&("a".to_owned(), 0)), Some(&70));
        let checked = "0\n3\na 0 70\nb 12 0\n#crc32=0e44c00e 0 0\n";
        assert_eq!(partitions_to_text(&offsets), checked);
        assert_eq!(parse_offsets(checked).unwrap(), offsets);
        assert_eq!(parse_offsets("0\n0\n").unwrap(), Offsets::new());
    }

    #[test]
    fn topic_id_checkpoints_round_trip() {
        let text = "0\n1\na 3 L_hNNmmaS8ypLe2LBXZNOQ\n";
        let topics = parse_topics(text).unwrap();
        let checked = partitions_to_text(&topics);
        assert_eq!(checked.lines().nth(2), text.lines().nth(2));
        assert_eq!(parse_topics(&checked).unwrap(), topics);
        for text in ["0\n1\na 3\n", "0\n1\na 3 x\n", "0\n1\na 3 L_hNNmmaS8ypLe2LBXZNOQ 1\n"] {
            assert!(parse_topics(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn malformed_checkpoints_are_rejected() {
        for text in ["", "1\n0\n", "0\n1\n", "0\n1\na 0\n", "0\n1\na 0 -1\n", "0\nx\na 0 1\n"] {
            assert!(parse_offsets(text).is_err(), "{text:?}");
        }
        for text in ["0\n2\n3 1\n2 5\n", "0\n1\n3\n", "0\n1\n-3 4\n", "0\n1\n3 14"] {
            assert!(parse_epochs(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn no_flipped_bit_changes_an_offset() {
        let offsets = parse_offsets("0\n2\na 0 70\nb 12 0\n").unwrap();
        let whole = partitions_to_text(&offsets).into_bytes();
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(read) = parse_offsets(&String::from_utf8_lossy(&bytes)) {
                assert!(offsets.iter().all(|(key, one)| read.get(key) == Some(one)), "bit {bit}");
            }
        }
    }
}
