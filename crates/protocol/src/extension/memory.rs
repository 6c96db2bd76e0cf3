//! The tagged field of DescribeLogDirs behind `cluster memory` and the memory findings of `cluster health`.
//!
//! Newer brokers may append to the value.

use crate::wire::{EncodeError, Reader, TaggedFields, Writer};
use bytes::Bytes;

/// The tag of [`NodeMemory`] in the response. An empty field with this tag in the request asks for it.
const MEMORY_TAG: u32 = 10_700;

/// A budget or the pool is almost full from this share on.
const ALMOST_FULL_PERCENT: u128 = 80;

/// A refusal is recent for so long.
pub const RECENT_REFUSAL_S: u64 = 300;

/// The memory of a broker's process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeMemory {
    /// The limit of the process.
    pub limit_bytes: Option<u64>,
    /// `None` if the operating system does not tell.
    pub resident_bytes: Option<u64>,
    /// The size to which the budgets together could grow now.
    pub pool_bytes: Option<u64>,
    /// The part of the pool that is taken.
    pub pool_used_bytes: u64,
    /// The budgets of the broker, and of the services in its process.
    pub budgets: Vec<BudgetMemory>,
}

/// The memory of one kind of work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BudgetMemory {
    /// Its label in the metrics.
    pub name: String,
    /// The bytes that it holds.
    pub used_bytes: u64,
    /// The size to which it could grow now. `None` if nothing bounds it.
    pub ceiling_bytes: Option<u64>,
    /// The setting that has fixed its ceiling.
    pub setting: Option<String>,
    /// The refusals since the process started.
    pub refusals: u64,
    /// The time since the last one.
    pub refused_ago_s: Option<u64>,
    /// Whether its work waits or makes do with less at the ceiling.
    pub is_elastic: bool,
    /// The largest holders with their bytes, the largest first.
    pub holders: Vec<(String, u64)>,
}

impl NodeMemory {
    /// Asks for it in the fields of a request.
    pub fn request(fields: &mut TaggedFields) {
        fields.insert(MEMORY_TAG, Bytes::new());
    }

    /// Whether the fields of a request ask for it.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(MEMORY_TAG).is_some()
    }

    /// Whether the budgets together have taken 80 % of the pool.
    pub fn is_almost_full(&self) -> bool {
        is_almost_full(self.pool_used_bytes, self.pool_bytes)
    }

    /// Adds it to the fields of a response, unless a name is too long.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        for number in [self.limit_bytes, self.resident_bytes, self.pool_bytes] {
            write_number(&mut writer, number);
        }
        write_number(&mut writer, Some(self.pool_used_bytes));
        writer.i32(i32::try_from(self.budgets.len()).unwrap_or(i32::MAX));
        let written = self.budgets.iter().try_for_each(|budget| budget.write(&mut writer));
        if let Ok(bytes) = written.and_then(|()| writer.into_bytes()) {
            fields.insert(MEMORY_TAG, bytes);
        }
    }

    /// Reads it from the fields of a response. Apache Kafka and older brokers do not send it.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let reader = &mut Reader::new(fields.get(MEMORY_TAG)?.clone());
        Some(Self {
            limit_bytes: read_number(reader)?,
            resident_bytes: read_number(reader)?,
            pool_bytes: read_number(reader)?,
            pool_used_bytes: read_number(reader)??,
            budgets: read_list(reader, BudgetMemory::read)?,
        })
    }
}

impl BudgetMemory {
    /// Whether it holds 80 % of its ceiling, and will refuse clients at the ceiling.
    pub fn is_almost_full(&self) -> bool {
        !self.is_elastic && is_almost_full(self.used_bytes, self.ceiling_bytes)
    }

    /// Whether it has refused a client within [`RECENT_REFUSAL_S`].
    pub fn has_refused_recently(&self) -> bool {
        self.refused_ago_s.is_some_and(|ago_s| ago_s < RECENT_REFUSAL_S)
    }

    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.string(&self.name)?;
        write_number(writer, Some(self.used_bytes));
        write_number(writer, self.ceiling_bytes);
        writer.string(self.setting.as_deref().unwrap_or_default())?;
        write_number(writer, Some(self.refusals));
        write_number(writer, self.refused_ago_s);
        writer.bool(self.is_elastic);
        writer.i32(i32::try_from(self.holders.len()).unwrap_or(i32::MAX));
        for (name, bytes) in &self.holders {
            writer.string(name)?;
            write_number(writer, Some(*bytes));
        }
        Ok(())
    }

    fn read(reader: &mut Reader) -> Option<Self> {
        Some(Self {
            name: read_text(reader)?,
            used_bytes: read_number(reader)??,
            ceiling_bytes: read_number(reader)?,
            setting: Some(read_text(reader)?).filter(|name| !name.is_empty()),
            refusals: read_number(reader)??,
            refused_ago_s: read_number(reader)?,
            is_elastic: reader.bool().ok()?,
            holders: read_list(reader, |it| Some((read_text(it)?, read_number(it)??)))?,
        })
    }
}

fn is_almost_full(used_bytes: u64, most_bytes: Option<u64>) -> bool {
    let is_near =
        |most: u64| u128::from(used_bytes) * 100 >= u128::from(most) * ALMOST_FULL_PERCENT;
    used_bytes > 0 && most_bytes.is_some_and(is_near)
}

/// A missing number is -1.
fn write_number(writer: &mut Writer, number: Option<u64>) {
    writer.i64(number.map_or(-1, |number| i64::try_from(number).unwrap_or(i64::MAX)));
}

/// The outer `None` means that the value ends early.
fn read_number(reader: &mut Reader) -> Option<Option<u64>> {
    reader.i64().ok().map(|number| u64::try_from(number).ok())
}

fn read_text(reader: &mut Reader) -> Option<String> {
    reader.string().ok().map(|text| String::from(&*text))
}

fn read_list<T>(reader: &mut Reader, read: impl Fn(&mut Reader) -> Option<T>) -> Option<Vec<T>> {
    let mut all = Vec::new();
    for _ in 0..reader.i32().ok()? {
        all.push(read(reader)?);
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_memory_round_trips_and_a_truncated_value_is_ignored() {
        let groups = BudgetMemory {
            name: "groups".into(),
            used_bytes: 5,
            ceiling_bytes: Some(6),
            setting: Some("a.b".into()),
            refusals: 8,
            refused_ago_s: Some(0),
            is_elastic: true,
            holders: vec![("User:a".into(), 4), (String::new(), 1)],
        };
        let sent = NodeMemory {
            limit_bytes: Some(1),
            resident_bytes: None,
            pool_bytes: Some(3),
            pool_used_bytes: 4,
            budgets: vec![BudgetMemory::default(), groups],
        };
        let mut fields = TaggedFields::default();
        sent.add_to(&mut fields);
        assert_eq!(NodeMemory::find_in(&fields), Some(sent));
        let whole = fields.get(MEMORY_TAG).unwrap();
        for length in 0..whole.len() {
            let mut truncated = TaggedFields::default();
            truncated.insert(MEMORY_TAG, whole.slice(..length));
            assert_eq!(NodeMemory::find_in(&truncated), None);
        }
    }
}
