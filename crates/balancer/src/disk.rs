//! The space of one log directory. A move takes its whole size on the target at once. The source's space counts as
//! free only when the broker reports it as free, so any subset of a plan's moves fits, in any order.

/// Bytes, rates and counts. Sums and differences of reported values cannot overflow it.
pub(crate) type Amount = i128;

/// Converts an amount for a report.
pub(crate) fn reported(amount: Amount) -> u64 {
    u64::try_from(amount.max(0)).unwrap_or(u64::MAX)
}

#[derive(Clone, Debug, Default)]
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
}

impl Disk {
    pub fn capacity(&self) -> Option<Amount> {
        Some(self.used + self.usable?)
    }

    /// Whether the load stays within `percent` with so many more bytes.
    pub fn takes(&self, bytes: Amount, percent: Amount) -> bool {
        let peak = self.used + self.incoming + self.growth + bytes;
        self.capacity().is_none_or(|capacity| peak * 100 <= capacity * percent)
    }

    /// Whether the moves copy more than it can hold.
    pub fn overflows(&self) -> bool {
        self.usable.is_some_and(|usable| self.incoming > usable)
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
