//! The header that carries event time through a repartition topic.

use crate::data::Reader;

/// The name includes the version of the value's format.
pub(crate) const HEADER: &str = "__wm1";

/// A record's place in the order of event time. The stamps of one task never decrease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    /// The largest timestamp that the task has sent, or -1.
    pub time: i64,
    /// The task's partition. It decides between equal times.
    pub partition: i32,
}

impl Stamp {
    pub const MIN: Self = Self { time: i64::MIN, partition: i32::MIN };

    pub fn write(self, out: &mut Vec<u8>) {
        out.extend(self.time.to_be_bytes());
        out.extend(self.partition.to_be_bytes());
    }

    pub fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { time: reader.long().ok()?, partition: reader.int().ok()? })
    }
}

/// The value of the header.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Stamps {
    pub own: Stamp,
    /// All records with a smaller stamp were written before this one.
    pub watermark: Stamp,
}

impl Stamps {
    /// For a record without the header. It waits for nothing.
    pub const NONE: Self = Self { own: Stamp::MIN, watermark: Stamp::MIN };

    pub fn write(self, out: &mut Vec<u8>) {
        out.clear();
        self.own.write(out);
        self.watermark.write(out);
    }

    pub fn parse(value: &[u8]) -> Option<Self> {
        let reader = &mut Reader(value);
        Some(Self { own: Stamp::read(reader)?, watermark: Stamp::read(reader)? })
    }
}
