//! An external merge sort of byte strings. It blocks, and its temporary files have no name, so none is left behind.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::sync::Weak;

/// So many runs of one level are merged into one of the next.
const FAN_IN: usize = 32;
const FILE_BUFFER_BYTES: usize = 32 << 10;

pub(super) struct Sorter {
    memory_bytes: usize,
    bytes: Vec<u8>,
    items: Vec<Range<usize>>,
    /// Sorted files, each with its level. The levels never rise.
    runs: Vec<(u32, File)>,
    spilled_bytes: u64,
    count: u64,
    /// A merge stops when the caller has dropped this.
    caller: Weak<()>,
}

impl Sorter {
    pub fn new(memory_bytes: usize, caller: Weak<()>) -> Self {
        let (bytes, items, runs) = Default::default();
        Self { memory_bytes, bytes, items, runs, spilled_bytes: 0, count: 0, caller }
    }

    /// Takes the items, and leaves an empty sorter.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.memory_bytes, self.caller.clone()))
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// `write` appends one item.
    pub fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        self.items.push(start..self.bytes.len());
        self.count += 1;
    }

    /// The caller must then [`spill`](Self::spill).
    pub fn is_full(&self) -> bool {
        self.bytes.len() + size_of_val(self.items.as_slice()) >= self.memory_bytes
    }

    /// Moves the items in memory to a file.
    pub fn spill(&mut self) -> io::Result<()> {
        let mut run = Run::new()?;
        // A broker may share the disk, and a merge needs room for a second copy.
        let disk = rustix::fs::fstatvfs(run.0.get_ref())?;
        self.spilled_bytes += self.bytes.len() as u64;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < 2 * self.spilled_bytes {
            return Err(io::Error::other("they would take more than a third of the free space"));
        }
        self.drain(|item| run.write(item))?;
        let (mut level, mut file) = (0, run.finish()?);
        while self.runs.iter().filter(|(own, _)| *own == level).count() == FAN_IN - 1 {
            let older = self.runs.split_off(self.runs.len() + 1 - FAN_IN);
            let mut run = Run::new()?;
            let files = older.into_iter().map(|(_, file)| file).chain([file]);
            merge(files, &self.caller, |item| run.write(item))?;
            (level, file) = (level + 1, run.finish()?);
        }
        self.runs.push((level, file));
        Ok(())
    }

    /// Hands out all items in order.
    pub fn finish(mut self, each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        if self.runs.is_empty() {
            return self.drain(each);
        }
        self.spill()?;
        merge(self.runs.into_iter().map(|(_, file)| file), &self.caller, each)
    }

    fn drain(&mut self, mut each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let item = |range: &Range<usize>| self.bytes.get(range.clone()).unwrap_or_default();
        self.items.sort_unstable_by(|left, right| item(left).cmp(item(right)));
        self.items.drain(..).try_for_each(|range| each(item(&range)))?;
        self.bytes.clear();
        Ok(())
    }
}

struct Run(BufWriter<File>);

impl Run {
    fn new() -> io::Result<Self> {
        Ok(Self(BufWriter::with_capacity(FILE_BUFFER_BYTES, tempfile::tempfile()?)))
    }

    fn write(&mut self, item: &[u8]) -> io::Result<()> {
        self.0.write_all(&u32::try_from(item.len()).map_err(io::Error::other)?.to_be_bytes())?;
        self.0.write_all(item)
    }

    fn finish(self) -> io::Result<File> {
        let mut file = self.0.into_inner()?;
        file.rewind().map(|()| file)
    }
}

fn merge(
    files: impl Iterator<Item = File>,
    caller: &Weak<()>,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut runs = Vec::from_iter(files.map(|it| BufReader::with_capacity(FILE_BUFFER_BYTES, it)));
    let mut heads = BinaryHeap::new();
    for (index, run) in runs.iter_mut().enumerate() {
        heads.extend(read(run, Vec::new())?.map(|item| Reverse((item, index))));
    }
    while let Some(Reverse((item, index))) = heads.pop() {
        if caller.strong_count() == 0 {
            return Err(io::ErrorKind::Interrupted.into());
        }
        each(&item)?;
        if let Some(run) = runs.get_mut(index) {
            heads.extend(read(run, item)?.map(|item| Reverse((item, index))));
        }
    }
    Ok(())
}

fn read(run: &mut BufReader<File>, mut item: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
    if run.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 4];
    run.read_exact(&mut length)?;
    item.resize(u32::from_be_bytes(length) as usize, 0);
    run.read_exact(&mut item).map(|()| Some(item))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn filled(items: &[String], caller: &Arc<()>) -> Sorter {
        let mut sorter = Sorter::new(60, Arc::downgrade(caller));
        for item in items {
            sorter.push(|out| out.extend(item.bytes()));
            if sorter.is_full() {
                sorter.spill().unwrap();
            }
            assert!(sorter.items.len() < 4 && sorter.runs.len() < 3 * FAN_IN);
        }
        sorter
    }

    #[test]
    fn any_number_of_items_is_sorted_with_few_files() {
        for count in [0, 2, 100, 4000] {
            let mut items = Vec::from_iter((0..count).map(|it| (it * 7919 % 1009).to_string()));
            let (caller, mut sorted) = (Arc::new(()), Vec::new());
            let collect = |item: &[u8]| {
                sorted.push(String::from_utf8(item.to_vec()).unwrap());
                Ok(())
            };
            filled(&items, &caller).finish(collect).unwrap();
            items.sort();
            assert_eq!(sorted, items);
        }
    }

    #[test]
    fn a_merge_stops_when_the_caller_is_gone() {
        let sorter = filled(&vec!["item".to_owned(); 10], &Arc::new(()));
        assert_eq!(sorter.finish(|_| Ok(())).unwrap_err().kind(), io::ErrorKind::Interrupted);
    }
}
