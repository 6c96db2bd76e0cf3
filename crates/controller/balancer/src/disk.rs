//! The space of log directories. A move takes its whole size on the target at once. The source's space counts as
//! free only when the broker reports it as free, so any subset of a plan's moves fits, in any order.

/// Bytes, rates and counts. Sums and differences of reported values cannot overflow it.
pub(crate) type Amount = i128;

/// Converts an amount for a report.
pub(crate) fn reported(amount: Amount) -> u64 {
    u64::try_from(amount.max(0)).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Disk {
    /// The free bytes. If they are unknown, everything fits.
    pub usable: Option<Amount>,
    /// The size of the logs that are here now.
    pub used: Amount,
    /// The part of `used` that does not move away.
    pub kept: Amount,
    /// The bytes that running and planned moves still copy here.
    pub incoming: Amount,
    /// The bytes that producers add to those partitions during the copy.
    pub growth: Amount,
    /// The bytes that its partitions gain before retention shrinks them again.
    pub headroom: Amount,
    pub is_cordoned: bool,
}

impl Disk {
    pub fn capacity(&self) -> Option<Amount> {
        Some(self.used + self.usable?)
    }

    fn room(&self) -> Amount {
        self.usable.map_or(Amount::MAX, |usable| (usable - self.incoming).max(0))
    }

    /// Whether the load stays within `percent` with this many more bytes. A full disk takes no empty replica either.
    pub fn takes(&self, bytes: Amount, percent: Amount) -> bool {
        let peak = self.used + self.incoming + self.growth + bytes;
        self.usable != Some(0)
            && self.capacity().is_none_or(|capacity| peak * 100 <= capacity * percent)
    }

    /// Whether the moves copy more than it can hold.
    pub fn overflows(&self) -> bool {
        self.passes(100)
    }

    /// Whether the moves take its load beyond `percent`.
    pub fn passes(&self, percent: Amount) -> bool {
        self.capacity().is_some_and(|all| (self.used + self.incoming) * 100 > all * percent)
    }

    /// The bytes above `percent` after all moves. `freed` may be missing from the reported free space.
    pub fn excess(&self, percent: Amount, freed: Amount) -> Amount {
        let above = |capacity| self.kept + self.incoming - (capacity + freed) * percent / 100;
        self.capacity().map_or(0, above)
    }

    /// The load after all moves.
    pub fn percent(&self) -> Option<Amount> {
        Some(((self.kept + self.incoming) * 100).checked_div(self.capacity()?).unwrap_or(100))
    }
}

/// The log directories of one broker. The broker chooses the one for a new replica: it divides each directory's free
/// space by the replicas that are being copied there, and treats differences below a tenth as none.
#[derive(Clone)]
pub(crate) struct Storage {
    /// At least one.
    pub disks: Vec<Disk>,
    /// The replicas whose directory is not known yet.
    pub unplaced: Disk,
    /// The replicas that are being copied, or will be.
    pub growing: Amount,
    /// The size of the replicas that have left lately. The reported free space may not include it yet.
    pub freed: Amount,
}

impl Storage {
    fn open(&self) -> impl Iterator<Item = &Disk> {
        self.disks.iter().filter(|disk| !disk.is_cordoned)
    }

    /// One directory, or the sum of those that get new replicas.
    pub fn get(&self, index: Option<usize>) -> Disk {
        let add = |sum: Disk, disk: &Disk| Disk {
            usable: sum.usable.zip(disk.usable).map(|(sum, more)| sum + more),
            used: sum.used + disk.used,
            kept: sum.kept + disk.kept,
            incoming: sum.incoming + disk.incoming,
            growth: sum.growth + disk.growth,
            headroom: sum.headroom + disk.headroom,
            is_cordoned: false,
        };
        index.map_or_else(
            || self.open().fold(Disk { usable: Some(0), ..self.unplaced }, add),
            |index| self.disks[index],
        )
    }

    pub fn get_mut(&mut self, index: Option<usize>) -> &mut Disk {
        index.map_or(&mut self.unplaced, |index| &mut self.disks[index])
    }

    /// The size of the largest replica that fits. A replica cannot span directories.
    pub fn room(&self, index: Option<usize>) -> Amount {
        let room = self.get(index).room();
        if index.is_some() { room } else { room.min(self.largest_room()) }
    }

    pub fn largest_room(&self) -> Amount {
        self.open().map(Disk::room).max().unwrap_or(0)
    }

    /// Whether a new replica keeps each directory within `percent`, whichever the broker chooses.
    pub fn takes_anywhere(&self, bytes: Amount, percent: Amount) -> bool {
        let unplaced = self.unplaced.incoming + self.unplaced.growth;
        let chosen_min = (self.largest_room() - unplaced) / 10 * 9 / (self.growing + 1);
        self.open().all(|disk| {
            let freed = self.freed + disk.used - disk.kept;
            disk.usable < Some(chosen_min - freed) || disk.takes(unplaced + bytes, percent)
        })
    }
}
