//! The rules for disk space.
//!
//! A percentage alone says little: a laptop at 95 % may have room for years of records. So the rules compare the room
//! above the reserve with the size of the replicas, and with a fixed minimum.

use super::checks;
use super::findings::Finding;
use super::reports::Reports;
use headwater_protocol::extension::balancer::Reserve;
use headwater_types::BrokerId;

/// Less room than this is a warning. On a small disk the limit is [`LOW_DISK_PERCENT`] of its size.
const LOW_BYTES: u64 = 2 << 30;
const LOW_DISK_PERCENT: u64 = 5;

/// It is a warning if the replicas cannot grow by this share.
const LOW_GROWTH_PERCENT: u64 = 4;

/// It is advice if they cannot grow by this share, or if the room is below [`FILLING_DISK_PERCENT`] of the disk.
const FILLING_GROWTH_PERCENT: u64 = 15;
const FILLING_DISK_PERCENT: u64 = 2;

/// With less free space than this, even metadata may not fit.
const EXHAUSTED_BYTES: u64 = 256 << 10;

/// The disk of one log directory.
#[derive(Debug, Default)]
pub struct Disk {
    pub path: String,
    pub total_bytes: u64,
    /// The free space, including the reserve.
    pub usable_bytes: u64,
    /// The size of the directory's replicas. It may be 0 unless [`Disk::depends_on_replicas`].
    pub replica_bytes: u64,
    pub reserve: Reserve,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Space {
    Ample,
    Filling,
    Low,
    Full,
}

impl Disk {
    /// Whether the size of the replicas can change the verdict. Listing them is costly on a large broker.
    pub fn depends_on_replicas(&self) -> bool {
        self.space_with(0) != self.space_with(self.used_bytes())
    }

    /// Assumes the worst case, for a broker that has not listed its replicas.
    pub fn assume_only_replicas(&mut self) {
        self.replica_bytes = self.used_bytes();
    }

    /// Whether the reserve is used up too.
    pub fn is_exhausted(&self) -> bool {
        self.usable_bytes < EXHAUSTED_BYTES
    }

    fn used_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.usable_bytes)
    }

    fn space(&self) -> Space {
        self.space_with(self.replica_bytes)
    }

    fn space_with(&self, replica_bytes: u64) -> Space {
        let room = self.usable_bytes.saturating_sub(self.reserve.bytes);
        let least = LOW_BYTES.min(self.total_bytes / 100 * LOW_DISK_PERCENT);
        if self.reserve.is_full || room == 0 {
            Space::Full
        } else if room < least.max(replica_bytes / 100 * LOW_GROWTH_PERCENT) {
            Space::Low
        } else if room < replica_bytes / 100 * FILLING_GROWTH_PERCENT
            || room < self.total_bytes / 100 * FILLING_DISK_PERCENT
        {
            Space::Filling
        } else {
            Space::Ample
        }
    }
}

impl Reports {
    /// Whether a broker has a full log directory.
    pub fn is_full(&self, id: BrokerId) -> bool {
        let mut disks = self.answered.get(&id).into_iter().flat_map(|report| &report.disks);
        disks.any(|disk| disk.space() == Space::Full)
    }

    fn disks_with(&self, space: Space) -> Vec<String> {
        let mut subjects = Vec::new();
        for (id, report) in &self.answered {
            for disk in report.disks.iter().filter(|disk| disk.space() == space) {
                let [free, total] = [disk.usable_bytes, disk.total_bytes].map(size);
                let reserve = match disk.reserve.bytes {
                    0 => String::new(),
                    bytes => format!("; log.dir.reserved.bytes keeps {}", size(bytes)),
                };
                subjects.push(format!("{id}:{} ({free} of {total} free{reserve})", disk.path));
            }
        }
        subjects
    }
}

/// The findings, some of them without subjects.
pub fn findings(reports: &Reports) -> [Finding; 4] {
    let stuck = reports.answered.iter().filter(|(_, report)| report.health.is_metadata_stuck);
    [
        checks::DISK_FULL.finding(reports.disks_with(Space::Full)),
        checks::METADATA_DISK.finding(stuck.map(|(id, _)| id.to_string()).collect()),
        checks::DISK_LOW.finding(reports.disks_with(Space::Low)),
        checks::DISK_FILLING.finding(reports.disks_with(Space::Filling)),
    ]
}

fn size(bytes: u64) -> String {
    match bytes >> 20 {
        mib @ ..10_240 => format!("{mib} MiB"),
        mib => format!("{} GiB", mib >> 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_is_about_to_fill_is_a_warning() {
        // The size, the free space and the replicas, in MiB.
        for (total, usable, replicas, expected) in [
            (200, 4, 0, Space::Full),
            (200, 10, 190, Space::Full),
            (200, 15, 0, Space::Low),
            (200, 100, 100, Space::Ample),
            (500_000, 50_000, 100, Space::Ample),
            (500_000, 10_000, 100, Space::Filling),
            (500_000, 2_000, 100, Space::Low),
            (8_000_000, 1_600_000, 6_400_000, Space::Ample),
            (8_000_000, 800_000, 7_200_000, Space::Filling),
            (8_000_000, 160_000, 7_840_000, Space::Low),
        ] {
            let mut disk = Disk {
                total_bytes: total << 20,
                usable_bytes: usable << 20,
                reserve: Reserve { bytes: (total / 20).min(256) << 20, is_full: false },
                ..Disk::default()
            };
            if disk.depends_on_replicas() {
                disk.replica_bytes = replicas << 20;
            }
            assert_eq!(disk.space(), expected, "{disk:?}");
        }
    }
}
