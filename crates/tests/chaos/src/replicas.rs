//! Whether all replicas of a partition hold the same batches, after the brokers have stopped.

use super::clients::Standing;
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Bytes of a batch before what its length counts: the base offset and the length.
const PREFIX_BYTES: usize = 12;

/// Compares the folders of all members, byte by byte. The front of a log may be gone on one of them:
/// each runs its own retention. Compacted logs agree by records alone, so they are left out.
///
/// # Errors
///
/// A file cannot be read, two replicas differ, or a partition is on a broker that `topics` does not name.
pub fn compare(folders: &[PathBuf], topics: &BTreeMap<String, Vec<Standing>>) -> Result<()> {
    let mut left: BTreeSet<PathBuf> = BTreeSet::new();
    for folder in folders {
        left.extend(partitions(folder)?);
    }
    let (mut count, mut bytes) = (0, 0);
    for (topic, standings) in topics {
        for (index, standing) in standings.iter().enumerate() {
            let assigned = folders.iter().zip(1..).filter(|(_, id)| standing.replicas.contains(id));
            let replicas: Vec<_> =
                assigned.map(|(data, _)| data.join(format!("{topic}-{index}"))).collect();
            left.retain(|folder| !replicas.contains(folder));
            if !["__", "compacted-"].iter().any(|start| topic.starts_with(start)) {
                bytes += same(&replicas)?;
                count += 1;
            }
        }
    }
    if let Some(stray) = left.first() {
        bail!("{} was deleted or has moved, and is still there", stray.display());
    }
    println!("{count} partitions with {bytes} bytes are the same on all their replicas");
    Ok(())
}

/// Compares the replicas of one partition, and returns the size of the first.
fn same(replicas: &[PathBuf]) -> Result<usize> {
    let (first, others) = replicas.split_first().context("a partition has no replica")?;
    let expected = log(first)?;
    for other in others {
        if let Some(offset) = difference(&expected, &log(other)?) {
            bail!("{} and {} differ from offset {offset} on", first.display(), other.display());
        }
    }
    Ok(expected.values().map(Vec::len).sum())
}

/// The folders of partitions.
fn partitions(data: &Path) -> Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    for entry in std::fs::read_dir(data).with_context(|| data.display().to_string())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && !entry.file_name().to_string_lossy().ends_with("-delete")
        {
            folders.push(entry.path());
        }
    }
    Ok(folders)
}

/// The batches of a log by their base offsets.
fn log(folder: &Path) -> Result<BTreeMap<i64, Vec<u8>>> {
    let mut batches = BTreeMap::new();
    // A partition that was never written may have no folder.
    if !folder.try_exists()? {
        return Ok(batches);
    }
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let bytes = std::fs::read(&path)?;
            let mut rest = bytes.as_slice();
            while let Some((offset, batch)) = batch(rest) {
                rest = rest.get(batch.len()..).unwrap_or_default();
                batches.insert(offset, batch.to_vec());
            }
            if rest.iter().any(|byte| *byte != 0) {
                bail!("{} ends within a batch", path.display());
            }
        }
    }
    Ok(batches)
}

/// The first batch and its base offset.
fn batch(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let offset = i64::from_be_bytes(bytes.get(..8)?.try_into().ok()?);
    let length = u32::from_be_bytes(bytes.get(8..PREFIX_BYTES)?.try_into().ok()?);
    let length = usize::try_from(length).ok().filter(|length| *length > 0)?;
    Some((offset, bytes.get(..PREFIX_BYTES + length)?))
}

/// The first offset from which two logs differ, behind the later of their beginnings.
fn difference(one: &BTreeMap<i64, Vec<u8>>, other: &BTreeMap<i64, Vec<u8>>) -> Option<i64> {
    let starts = [one, other].map(|log| log.keys().next().copied());
    let [Some(a), Some(b)] = starts else { return starts.into_iter().flatten().next() };
    let start = a.max(b);
    let (mut left, mut right) = (one.range(start..), other.range(start..));
    loop {
        match (left.next(), right.next()) {
            (None, None) => return None,
            (Some(a), Some(b)) if a == b => {}
            (a, b) => return a.into_iter().chain(b).map(|(offset, _)| *offset).min(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_of(batches: &[(i64, &str)]) -> BTreeMap<i64, Vec<u8>> {
        batches.iter().map(|(offset, text)| (*offset, text.as_bytes().to_vec())).collect()
    }

    #[test]
    fn only_the_front_may_be_gone() {
        let whole = log_of(&[(0, "a"), (1, "b"), (5, "c")]);
        assert_eq!(difference(&whole, &whole), None);
        assert_eq!(difference(&whole, &log_of(&[(1, "b"), (5, "c")])), None);
        assert_eq!(difference(&whole, &log_of(&[(1, "b"), (5, "d")])), Some(5));
        assert_eq!(difference(&log_of(&[(0, "a"), (1, "b")]), &whole), Some(5));
        assert_eq!(difference(&whole, &log_of(&[])), Some(0));
    }

    #[test]
    fn a_partition_is_on_its_brokers_and_on_no_other() {
        let root = tempfile::tempdir().unwrap();
        let folders = ["1", "2", "3"].map(|id| root.path().join(id));
        for path in ["1/t-0", "2", "3/t-0"] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        let on = |replicas: &[i32]| {
            let standing = Standing { leader: 1, in_sync: 1, replicas: replicas.to_vec() };
            compare(&folders, &BTreeMap::from([("t".to_owned(), vec![standing])]))
        };
        on(&[3, 1]).unwrap();
        assert!(on(&[1]).unwrap_err().to_string().contains("still there"));
        on(&[1, 2, 3]).unwrap();
        for path in ["1/t-0/0.log", "3/t-0/0.log"] {
            std::fs::write(root.path().join(path), [&[0; 11][..], &[1, 7]].concat()).unwrap();
        }
        on(&[3, 1]).unwrap();
        assert!(on(&[1, 2, 3]).unwrap_err().to_string().contains("differ"));
    }

    #[test]
    fn a_log_is_cut_into_its_batches() {
        let batch_of = |offset: i64, text: &[u8]| {
            let length = u32::try_from(text.len()).unwrap();
            [&offset.to_be_bytes()[..], &length.to_be_bytes(), text].concat()
        };
        let folder = tempfile::tempdir().unwrap();
        let file = [batch_of(3, b"abc"), batch_of(9, b"d"), vec![0; 20]].concat();
        std::fs::write(folder.path().join("0.log"), &file).unwrap();
        let found = log(folder.path()).unwrap();
        assert_eq!(found, BTreeMap::from([(3, batch_of(3, b"abc")), (9, batch_of(9, b"d"))]));
        std::fs::write(folder.path().join("0.log"), &file[..25]).unwrap();
        assert!(log(folder.path()).is_err());
    }
}
