//! Chooses where a disk may be damaged: only where another good copy exists.
//!
//! Headwater must keep a record unless all its copies are destroyed. So [`spared`] damages only files that can be
//! rebuilt, and topics whose readers tolerate lost records (but not wrong ones). [`decay`] may damage any topic, but
//! only on a machine whose records all have another replica.

use crate::oracle::{Oracle, TopicKind};
use crate::random::Random;
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::check::find_damaged_files;
use headwater_log::{Disk, DiskTask, Fate, MemoryDisk, OpenMode};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Bytes of a batch's header that no checksum covers: base offset, length, leader epoch.
const UNCOVERED_BYTES: u64 = 16;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

/// A partition whose records were damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The topic's name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
}

/// The damage done to a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Corruption {
    /// The damaged files, each with the position of its flipped bit. A removed file has position 0.
    pub files: Vec<(PathBuf, u64)>,
    /// Partitions whose copy on this disk has lost records.
    pub lost: Vec<Damage>,
}

/// The extensions of files that can be rebuilt from the log.
const REBUILDABLE: [&str; 5] = [".index", ".timeindex", ".txnindex", ".txncrc", ".snapshot"];
/// Checkpoint files that the simulation may corrupt, because they are only an optimisation. The recovery point
/// checkpoint is excluded, because a value that is too high makes the broker conclude that it has lost records.
const OPTIONAL_CHECKPOINTS: [&str; 1] = ["replication-offset-checkpoint"];

/// Flips bits, but only in rebuildable files and in topics whose readers expect losses.
pub fn spared(disk: &MemoryDisk, bits: u64, random: &mut Random) -> Corruption {
    flip_bits(disk, bits, may_rot, random)
}

/// A kind of data to corrupt. The kind is chosen first, because a bit chosen from all files would rarely hit the small
/// ones.
#[derive(Clone, Copy)]
enum Target {
    /// The record data in a segment file.
    Records,
    /// The bytes of a batch that its checksum does not cover.
    Header,
    /// The leader epoch or the records of a log's last batch. Damage there is harder to detect, because there is no
    /// later batch to compare with.
    Tail,
    /// The file with this name in a partition's directory.
    OfPartition(&'static str),
    /// The checkpoints of a log directory.
    Checkpoints,
    /// The journal of a log directory.
    Journal,
    /// A whole segment file, which is removed.
    Segment,
}

const TARGETS: [Target; 10] = [
    Target::Records,
    Target::Records,
    Target::Tail,
    Target::Header,
    Target::OfPartition("leader-epoch-checkpoint"),
    Target::OfPartition("partition.metadata"),
    Target::Checkpoints,
    Target::Journal,
    Target::Segment,
    Target::Segment,
];

/// Simulates bit rot: flips bits in a log directory's checkpoints or journal, or in the files of topics that do not
/// allow unclean elections. Sometimes it removes segments instead.
pub fn decay(disk: &MemoryDisk, bits: u64, random: &mut Random) -> Corruption {
    let has_copy = |path: &Path| {
        partition_of(path).is_some_and(|of| {
            of.topic != METADATA_TOPIC && !Oracle::allows_unclean_elections(&of.topic)
        })
    };
    let target = random.pick(&TARGETS).copied().unwrap_or(Target::Records);
    let is_target = |path: &Path| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        match target {
            Target::Records | Target::Header | Target::Tail | Target::Segment => {
                name.ends_with(".log") && has_copy(path)
            }
            Target::OfPartition(wanted) => name == wanted && has_copy(path),
            Target::Checkpoints => {
                name.ends_with("-offset-checkpoint") || name == ".headwater-topics"
            }
            Target::Journal => is_journal(path),
        }
    };
    if matches!(target, Target::Records) {
        return flip_bits(disk, bits, is_target, random);
    }
    let all = disk.files();
    let mut files: Vec<_> =
        all.iter().filter(|(path, length)| *length > 0 && is_target(path)).collect();
    if matches!(target, Target::Tail) {
        files.sort_by(|one, other| other.cmp(one));
        files.dedup_by(|(earlier, _), (last, _)| earlier.parent() == last.parent());
    }
    files.sort_by_cached_key(|_| random.draw());
    let mut corruption = Corruption::default();
    for ((path, length), _) in files.into_iter().zip(0..bits) {
        let bit = match target {
            Target::Header => header_bit(disk, path, random),
            Target::Tail => tail_bit(disk, path, random),
            Target::Journal => journal_bit(disk, path, random.below(length * 8)),
            Target::Segment => Some(0),
            _ => Some(random.below(length * 8)),
        };
        let strikes = |bit: &u64| match target {
            Target::Segment => remove(disk, path),
            _ => disk.flip_bit(path, *bit),
        };
        let Some(bit) = bit.filter(strikes) else { continue };
        corruption.files.push((path.clone(), bit));
        if !matches!(target, Target::Checkpoints) {
            let dir = path.parent().unwrap_or(path);
            let hit = all.iter().filter(|(other, _)| other.starts_with(dir));
            corruption.lost.extend(hit.filter_map(|(other, _)| partition_of(other)));
        }
    }
    corruption.lost.dedup();
    corruption
}

/// Removes a file durably, and returns whether it did.
fn remove(disk: &MemoryDisk, file: &Path) -> bool {
    let dir = file.parent().unwrap_or(file).to_owned();
    [DiskTask::Unlink(file.to_owned()), DiskTask::SyncFolder(dir)]
        .iter()
        .all(|task| disk.run(task).is_ok())
}

/// Whether a file belongs to the journal of its log directory.
pub(crate) fn is_journal(file: &Path) -> bool {
    file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".headwater-journal"))
}

/// Picks a random bit of a batch header that the checksum does not cover. It never picks the lowest byte of the leader
/// epoch, because a broker cannot detect a change to a nearby epoch.
fn header_bit(disk: &MemoryDisk, path: &Path, random: &mut Random) -> Option<u64> {
    let starts: Vec<u64> = batches(disk, path).map(|(_, bytes)| bytes.start).collect();
    Some(random.pick(&starts)? * 8 + random.below((UNCOVERED_BYTES - 1) * 8))
}

/// Picks a random bit of a segment's last batch: either in the upper three bytes of its leader epoch, or in the bytes
/// that its checksum covers.
fn tail_bit(disk: &MemoryDisk, path: &Path, random: &mut Random) -> Option<u64> {
    let (_, last) = batches(disk, path).last()?;
    let covered = last.start + UNCOVERED_BYTES;
    let bytes = if random.per_mille(300) { covered - 4..covered - 1 } else { covered..last.end };
    Some(random.between(bytes.start * 8, bytes.end * 8))
}

/// Picks a bit of a journal file, at or before `bit`, whose flip is detected as damage. This excludes the journal's
/// last commit, where a flip looks like a torn write. The log crate's tests check that all other flips are detected.
fn journal_bit(disk: &MemoryDisk, path: &Path, bit: u64) -> Option<u64> {
    let dir = path.parent()?;
    [bit, bit / 4, bit / 16].into_iter().find(|bit| {
        let copy = disk.crash(|_| Fate::Kept);
        copy.flip_bit(path, *bit);
        find_damaged_files(&copy, dir).is_ok_and(|found| found.iter().any(|one| one.file == path))
    })
}

/// Flips the last bit of the batch that begins at `offset`, in the log in `dir`. `None` if there is no such batch.
pub(crate) fn damage_batch(disk: &MemoryDisk, dir: &Path, offset: i64) -> Option<()> {
    let files = disk.files().into_iter().map(|(path, _)| path);
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "log");
    files.filter(|path| path.starts_with(dir)).filter(is_segment).find_map(|path| {
        let (_, bytes) = batches(disk, &path).find(|(base, _)| *base == offset)?;
        disk.flip_bit(&path, bytes.end * 8 - 1);
        Some(())
    })
}

fn flip_bits(
    disk: &MemoryDisk,
    bits: u64,
    may_rot: impl Fn(&Path) -> bool,
    random: &mut Random,
) -> Corruption {
    let files: Vec<_> = disk.files().into_iter().filter(|(_, length)| *length > 0).collect();
    let candidates: Vec<_> = files.iter().filter(|(path, _)| may_rot(path)).collect();
    let mut corruption = Corruption::default();
    for _ in 0..bits {
        let Some((path, length)) = random.pick(&candidates) else { break };
        let bit = random.below(length * 8);
        if path.extension().is_some_and(|ending| ending == "log") {
            let misdirected = random.per_mille(300) && *length > 4 * SECTOR_BYTES;
            let Some(damage) =
                partition_of(path).filter(|_| misdirected || is_covered(disk, path, bit / 8))
            else {
                continue;
            };
            if misdirected {
                let sectors = length / SECTOR_BYTES;
                misdirect(disk, path, random.below(sectors), random.below(sectors));
            }
            if !corruption.lost.contains(&damage) {
                corruption.lost.push(damage);
            }
        }
        disk.flip_bit(path, bit);
        corruption.files.push((path.clone(), bit));
    }
    corruption
}

/// Simulates a misdirected write: the data of sector `meant` overwrites sector `hit`, and is missing from `meant`.
fn misdirect(disk: &MemoryDisk, path: &Path, meant: u64, hit: u64) {
    let Ok(file) = disk.open(path, OpenMode::ReadWrite) else { return };
    let mut sector = vec![0; SECTOR_BYTES as usize];
    let read = file.read_at(&mut sector, meant * SECTOR_BYTES);
    let written = read.and_then(|_| file.write_at(&[&sector], hit * SECTOR_BYTES));
    let zeros = vec![0; SECTOR_BYTES as usize];
    // Ignore errors: the machine is powered off, so no injected fault affects these writes. They are all on disk when
    // it restarts.
    let _ = written.and_then(|()| file.write_at(&[&zeros], meant * SECTOR_BYTES));
    let _ = file.sync();
}

fn may_rot(path: &Path) -> bool {
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else { return false };
    let of_metadata = path.to_string_lossy().contains("__cluster_metadata");
    if of_metadata {
        return false;
    }
    let is_victim = partition_of(path)
        .is_some_and(|damage| TopicKind::of(&damage.topic) == Some(TopicKind::Victim));
    REBUILDABLE.iter().any(|ending| name.ends_with(ending))
        || OPTIONAL_CHECKPOINTS.contains(&name)
        || (is_victim && name.ends_with(".log"))
}

/// The partition whose directory contains a file.
fn partition_of(path: &Path) -> Option<Damage> {
    // Exclude log directories, whose names look like those of partition directories.
    let dir = path.parent().filter(|dir| dir.parent() != Some(Path::new("/")))?;
    let dir = dir.file_name()?.to_str()?;
    let (topic, partition) = dir.rsplit_once('-')?;
    Some(Damage { topic: topic.to_owned(), partition: partition.parse().ok()? })
}

/// Whether damage to this byte of a segment is detectable. A batch's base offset, length and leader epoch are excluded,
/// because its checksum does not cover them.
fn is_covered(disk: &MemoryDisk, path: &Path, byte: u64) -> bool {
    let is_within = |bytes: Range<u64>| (bytes.start + UNCOVERED_BYTES..bytes.end).contains(&byte);
    batches(disk, path).any(|(_, bytes)| is_within(bytes))
}

/// The base offset and the byte range of each batch in a segment file.
fn batches(disk: &MemoryDisk, path: &Path) -> impl Iterator<Item = (i64, Range<u64>)> + use<> {
    let (file, mut at) = (disk.open(path, OpenMode::Read).ok(), 0);
    std::iter::from_fn(move || {
        let mut header = [0; 12];
        file.as_ref()?.read_at(&mut header, at).ok().filter(|read| *read == header.len())?;
        let [offset @ .., a, b, c, d] = header;
        let length = Some(u32::from_be_bytes([a, b, c, d])).filter(|length| *length > 0)?;
        let bytes = at..at + 12 + u64::from(length);
        at = bytes.end;
        Some((i64::from_be_bytes(offset), bytes))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rebuildable_files_and_victim_topics_may_rot() {
        let may = |path: &str| may_rot(Path::new(path));
        assert!(may("/logs-0/stable-1-0/00000000000000000000.index"));
        assert!(may("/logs-0/victim-0-3/00000000000000000000.log"));
        assert!(!may("/logs-0/stable-1-0/00000000000000000000.log"));
        assert!(!may("/logs-0/__cluster_metadata-0/00000000000000000000.index"));
        assert!(!may("/logs-0/.headwater-journal-0"));
        assert!(!may("/logs-0/meta.properties"));
    }
}
