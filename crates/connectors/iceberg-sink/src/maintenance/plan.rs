//! Chooses the data files of a partition to merge. It has no I/O and no clock.
//!
//! A merge either fills a file, which is then never rewritten, or multiplies the rows in the file of each row that it
//! copies. So a row is copied only a few times. A cold partition gets no more rows, so a smaller gain is enough there.

/// A merge stops taking files at this size. It reads less than twice [`FULL_BYTES`].
const TARGET_BYTES: i64 = 32 << 20;
/// A file of this size stays. It is below the target, because merged files compress better.
const FULL_BYTES: i64 = 24 << 20;
/// A partition is merged when it has this many files, or this many for each GB.
const FILES_MAX: i64 = 40;
const GB: i64 = 1_000_000_000;
/// A partition may always have this many small files, or each merge would gain too little.
const SMALL_FILES_MIN: i64 = 8;
/// A good merge has this many times the rows of its largest input.
const GROWTH: f64 = 10.0;
/// A merge in a cold partition reads this many times the bytes of its largest input.
const COLD_GROWTH: f64 = 1.5;
pub(super) const INPUTS_MAX: usize = 1000;

pub(super) struct Candidate<T> {
    pub bytes: i64,
    pub rows: i64,
    pub file: T,
}

pub(super) struct Partition<T> {
    small: Vec<Candidate<T>>,
    full_files: i64,
    bytes: i64,
    /// It has got a file recently, so waiting for more is worthwhile.
    pub is_active: bool,
}

impl<T> Partition<T> {
    pub fn new() -> Self {
        Self { small: Vec::new(), full_files: 0, bytes: 0, is_active: false }
    }

    pub fn add(&mut self, file: Candidate<T>) {
        self.bytes = self.bytes.saturating_add(file.bytes);
        if (0..FULL_BYTES).contains(&file.bytes) {
            self.small.push(file);
        } else {
            self.full_files += 1;
        }
    }

    /// Takes the inputs of the next merge, if one is due.
    pub fn take_merge(&mut self) -> Option<Vec<Candidate<T>>> {
        let count = self.count_to_fill().or_else(|| self.count_if_cold());
        let count = count.or_else(|| self.count_to_shrink())?;
        Some(self.small.drain(..count).collect())
    }

    /// Sorts the largest files first, and counts those that fill a file.
    fn count_to_fill(&mut self) -> Option<usize> {
        self.small.sort_by_key(|it| -it.bytes);
        let mut bytes = 0;
        let last = self.small.iter().take(INPUTS_MAX).position(|it| {
            bytes += it.bytes;
            bytes >= TARGET_BYTES
        });
        Some(last? + 1)
    }

    /// Sorts the smallest files first, and counts those that a cold partition merges.
    ///
    /// It compares bytes, so tiny files are always merged, because each has a footer.
    fn count_if_cold(&mut self) -> Option<usize> {
        if self.is_active {
            return None;
        }
        self.small.sort_by_key(|it| it.bytes);
        let mut bytes = 0;
        let counts = self.small.iter().zip(1..=INPUTS_MAX).filter_map(|(file, count)| {
            bytes += file.bytes;
            (count > 1 && bytes as f64 >= COLD_GROWTH * file.bytes as f64).then_some(count)
        });
        counts.max()
    }

    /// Sorts the smallest files first, and counts those that are worth a merge.
    ///
    /// It compares rows, because the size of a tiny file is mostly its footer.
    fn count_to_shrink(&mut self) -> Option<usize> {
        let allowed = (self.bytes / (GB / FILES_MAX)).max(FILES_MAX) - self.full_files;
        let is_crowded = self.small.len() as i64 >= allowed.clamp(SMALL_FILES_MIN, FILES_MAX);
        if !is_crowded {
            return None;
        }
        self.small.sort_by_key(|it| it.rows);
        let (mut rows, mut best) = (0.0, (0.0, 0));
        for (file, count) in self.small.iter().zip(1..=INPUTS_MAX) {
            let largest = file.rows.max(1) as f64;
            rows += largest;
            let growth = GROWTH.min(rows / largest);
            if growth >= best.0 {
                best = (growth, count);
            }
        }
        Some(best.1)
    }
}

/// Whether a table has got enough files since the last plan to make another.
///
/// A plan reads all manifests, so a large table gets one less often.
pub(super) fn is_due(files_then: i64, files_now: i64) -> bool {
    const NEW_FILES_MIN: u64 = 4;
    const ENTRIES_READ_PER_NEW_FILE: u64 = 64;
    files_now.abs_diff(files_then)
        >= NEW_FILES_MIN.max(files_then.unsigned_abs() / ENTRIES_READ_PER_NEW_FILE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::SplitMix64;

    const COMMITS: i64 = 2880;
    const ROW_BYTES: i64 = 50;
    /// An hour of commits.
    const ACTIVE_COMMITS: i64 = 120;

    struct Load {
        rows: i64,
        /// A commit has up to 2 to the power of this times as many rows.
        spread: u64,
        commits_per_partition: i64,
        /// Each schema change splits a commit's file, and adds a column to later footers.
        changes_schema: bool,
    }

    /// Checks the count of files after each commit, and returns the bytes written for each byte of the table.
    fn run(load: &Load, seed: u64) -> f64 {
        let mut random = SplitMix64::new(seed);
        let mut draw = |bound: u64| (random.draw() % bound) as i64;
        let mut partitions = Vec::<(Partition<()>, i64)>::new();
        let (mut files, mut planned, mut written, mut footer) = (0, 0, 0, 2000);
        let size = |all: &[(Partition<()>, i64)]| all.iter().map(|it| it.0.bytes).sum::<i64>();
        for commit in 0..COMMITS {
            if commit % load.commits_per_partition == 0 {
                partitions.push((Partition::new(), commit));
            }
            let changes = i64::from(load.changes_schema && draw(20) == 0);
            footer += changes * 100;
            let file = |rows| Candidate { bytes: footer + rows * ROW_BYTES, rows, file: () };
            for _ in 0..=changes {
                // Some records come late.
                let count = partitions.len() as u64;
                let index = if draw(50) == 0 { draw(count) as u64 } else { count - 1 };
                let (partition, last) = &mut partitions[index as usize];
                let rows = load.rows << draw(load.spread + 1);
                partition.add(file(rows + draw(rows as u64) / 4));
                (*last, files) = (commit, files + 1);
            }
            let allowed = (size(&partitions) * 50 / GB).max(50 * partitions.len() as i64);
            assert!(files <= allowed, "seed {seed}: {files} files after {commit} commits");
            if !is_due(planned, files) {
                continue;
            }
            for (partition, last) in &mut partitions {
                partition.is_active = commit - *last < ACTIVE_COMMITS;
                while let Some(inputs) = partition.take_merge() {
                    let read: i64 = inputs.iter().map(|it| it.bytes).sum();
                    assert!(inputs.len() > 1 && read < 2 * FULL_BYTES, "seed {seed}");
                    let output = file(inputs.iter().map(|it| it.rows).sum());
                    (written, files) = (written + output.bytes, files + 1 - inputs.len() as i64);
                    partition.bytes -= read;
                    partition.add(output);
                }
            }
            planned = files;
        }
        written as f64 / size(&partitions) as f64
    }

    #[test]
    fn a_day_of_commits_leaves_few_files_and_copies_each_row_a_few_times() {
        let (mut seed, mut worst) = (0, 0.0_f64);
        for rows in [1, 10, 100, 1000, 3000, 7000, 12_000, 50_000, 200_000, 450_000] {
            for (spread, commits_per_partition) in
                [(0, COMMITS), (3, COMMITS), (12, COMMITS), (0, 120), (6, 1000)]
            {
                for changes_schema in [false, true] {
                    seed += 1;
                    let copies =
                        run(&Load { rows, spread, commits_per_partition, changes_schema }, seed);
                    assert!(copies <= 5.0, "seed {seed}: {copies} with {rows} rows a commit");
                    worst = worst.max(copies);
                }
            }
        }
        println!("merges wrote at most {worst:.2} times a table's size");
    }

    #[test]
    fn a_cold_partition_is_merged_but_not_again_for_one_late_file() {
        let file = |rows| Candidate { bytes: rows, rows, file: () };
        let mut partition = Partition { is_active: true, ..Partition::new() };
        (0..20).for_each(|_| partition.add(file(5)));
        assert!(partition.take_merge().is_none());
        partition.is_active = false;
        assert_eq!(partition.take_merge().unwrap().len(), 20);
        partition.add(file(100));
        partition.add(file(5));
        assert!(partition.take_merge().is_none());
    }
}
