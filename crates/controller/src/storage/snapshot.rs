//! Reads and writes snapshot files of the metadata image.
//!
//! A file has a header, chunks and a footer, each with its length and checksum. The header names the last entry, a
//! chunk is a `MetadataEntry` with some records, and the footer counts the records. The file is written under a
//! temporary name, synced and renamed, so a file with its final name was once complete. As in Kafka, the name is
//! `OFFSET-EPOCH.checkpoint`, with the offset just after the last entry.

use super::StorageError;
use crate::core::{MEMBERS_MAX, SnapshotMark};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_log::{Disk, DiskTask, OpenMode};
use headwater_metadata::image::{Image, ImageBuilder, Position};
use headwater_metadata::record::MetadataEntry;
use headwater_types::{EndOffset, LeaderEpoch};
use prost::Message as _;
use std::path::{Path, PathBuf};

/// The magic bytes at the start of a snapshot file. The last byte is the format version.
const MAGIC: [u8; 8] = *b"HWSNAP\0\x01";
/// The suffix of a snapshot's file name.
const SUFFIX: &str = ".checkpoint";
/// The number of records per chunk.
const CHUNK_RECORDS: usize = 1_000;
/// The size limit of a chunk. `CHUNK_RECORDS` records of the largest size stay below it.
const CHUNK_BYTES_MAX: usize = 256 * 1024 * 1024;

const HEADER: u8 = 1;
const CHUNK: u8 = 2;
const END: u8 = 3;

/// A snapshot file in the metadata directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SnapshotFile {
    /// The index of the last Raft entry that the snapshot includes.
    pub(super) index: u64,
    /// The term of the entry at `index`.
    pub(super) term: u64,
    pub(super) path: PathBuf,
}

/// The snapshot files in a directory, oldest first. Removes the temporary files of unfinished snapshots.
pub(super) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotFile>, StorageError> {
    let mut files = Vec::new();
    for entry in disk.list(dir)? {
        let path = dir.join(&entry.name);
        if entry.name.ends_with(".checkpoint.tmp") {
            disk.run(&DiskTask::Unlink(path))?;
            continue;
        }
        let Some((offset, epoch)) =
            entry.name.strip_suffix(SUFFIX).and_then(|name| name.split_once('-'))
        else {
            continue;
        };
        if let (Ok(index), Ok(term)) = (offset.parse(), epoch.parse()) {
            files.push(SnapshotFile { index, term, path });
        }
    }
    files.sort();
    Ok(files)
}

/// The path of the snapshot that `mark` identifies.
pub(super) fn path_of(dir: &Path, mark: &SnapshotMark) -> PathBuf {
    dir.join(format!("{:020}-{:010}{SUFFIX}", mark.index, mark.term))
}

/// Writes a snapshot durably.
pub(super) fn write(
    disk: &dyn Disk,
    dir: &Path,
    mark: &SnapshotMark,
    image: &Image,
) -> Result<SnapshotFile, StorageError> {
    let path = path_of(dir, mark);
    let mut temporary = path.clone().into_os_string();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    let file = disk.open(&temporary, OpenMode::Truncate)?;
    let mut position = 0u64;
    let mut put = |kind: u8, body: &[u8]| -> Result<(), StorageError> {
        let mut head = BytesMut::with_capacity(9);
        head.put_u8(kind);
        head.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
        let mut crc = crc32fast::Hasher::new();
        crc.update(&head);
        crc.update(body);
        head.put_u32(crc.finalize());
        file.write_at(&[&head, body], position)?;
        position += (head.len() + body.len()) as u64;
        Ok(())
    };
    put(HEADER, &encode_mark(mark))?;
    let mut count = 0u64;
    let mut records = image.to_records().peekable();
    while records.peek().is_some() {
        let records = records.by_ref().take(CHUNK_RECORDS).collect();
        let entry = MetadataEntry { records, ..MetadataEntry::default() };
        count += entry.records.len() as u64;
        put(CHUNK, &entry.encode_to_vec())?;
    }
    put(END, &count.to_be_bytes())?;
    file.sync()?;
    disk.rename(&temporary, &path)?;
    disk.run(&DiskTask::SyncFolder(dir.to_owned()))?;
    Ok(SnapshotFile { index: mark.index, term: mark.term, path })
}

/// Reads and validates a whole snapshot file.
pub(super) fn read(
    disk: &dyn Disk,
    file: &SnapshotFile,
) -> Result<(SnapshotMark, Image), StorageError> {
    let damaged = |reason: &str| StorageError::SnapshotDamaged {
        path: file.path.clone(),
        reason: reason.to_owned(),
    };
    let handle = disk.open(&file.path, OpenMode::Read)?;
    let mut position = 0u64;
    let mut next = || -> Result<(u8, Bytes), StorageError> {
        let mut head = [0u8; 9];
        if handle.read_at(&mut head, position)? < head.len() {
            return Err(damaged("it ends early"));
        }
        let mut fields = &head[..];
        let kind = fields.get_u8();
        let length = fields.get_u32() as usize;
        let crc = fields.get_u32();
        // Check the length against the file's size before allocating.
        let left = handle.length()?.saturating_sub(position).saturating_sub(head.len() as u64);
        if length > CHUNK_BYTES_MAX || length as u64 > left {
            return Err(damaged("a piece is longer than the file"));
        }
        let mut body = vec![0; length];
        if handle.read_at(&mut body, position + head.len() as u64)? < length {
            return Err(damaged("it ends early"));
        }
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&head[..5]);
        hasher.update(&body);
        if hasher.finalize() != crc {
            return Err(damaged("a checksum is wrong"));
        }
        position += (head.len() + length) as u64;
        Ok((kind, Bytes::from(body)))
    };
    let mark = match next()? {
        (HEADER, body) => decode_mark(body).ok_or_else(|| damaged("its head cannot be read"))?,
        _ => return Err(damaged("it has no head")),
    };
    if (mark.index, mark.term) != (file.index, file.term) {
        return Err(damaged("it is of another position than its name"));
    }
    let mut builder = ImageBuilder::new(&Image::default());
    let mut count = 0u64;
    loop {
        match next()? {
            (CHUNK, body) => {
                let entry = MetadataEntry::decode(body)
                    .map_err(|error| damaged(&format!("a piece cannot be read: {error}")))?;
                for record in &entry.records {
                    builder
                        .apply(record)
                        .map_err(|error| damaged(&format!("it cannot be applied: {error}")))?;
                    count += 1;
                }
            }
            (END, body) if body == count.to_be_bytes()[..] => break,
            (END, _) => return Err(damaged("records are missing")),
            _ => return Err(damaged("it holds an unknown piece")),
        }
    }
    let position = Position {
        end: EndOffset(i64::try_from(mark.index).unwrap_or(i64::MAX)),
        epoch: LeaderEpoch(i32::try_from(mark.term).unwrap_or(i32::MAX)),
    };
    Ok((mark, builder.finish(position)))
}

fn encode_mark(mark: &SnapshotMark) -> BytesMut {
    let mut bytes = BytesMut::new();
    bytes.put_slice(&MAGIC);
    bytes.put_u64(mark.index);
    bytes.put_u64(mark.term);
    for list in [&mark.voters, &mark.learners] {
        bytes.put_u32(u32::try_from(list.len()).unwrap_or(u32::MAX));
        for id in list {
            bytes.put_u64(*id);
        }
    }
    bytes
}

fn decode_mark(mut bytes: Bytes) -> Option<SnapshotMark> {
    if bytes.len() < MAGIC.len() || bytes.split_to(MAGIC.len()) != MAGIC[..] {
        return None;
    }
    let index = bytes.try_get_u64().ok()?;
    let term = bytes.try_get_u64().ok()?;
    let mut list = || {
        let count = bytes.try_get_u32().ok()? as usize;
        if count > MEMBERS_MAX {
            return None;
        }
        (0..count).map(|_| bytes.try_get_u64().ok()).collect::<Option<Vec<_>>>()
    };
    Some(SnapshotMark { index, term, voters: list()?, learners: list()? })
}
