//! The place of a stream in its topic: the next offset of each partition, written as `0:17,1:42`.

use crate::call::Call;
use crate::refusal::{Outcome, Refusal};
use headwater_client::admin::OffsetSpec;
use headwater_consumer::Isolation;
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::fmt;

pub(super) struct Cursor(pub BTreeMap<i32, i64>);

/// The ends of partitions. A consumer of committed records stops at `readable`.
pub(super) struct Ends {
    written: BTreeMap<i32, i64>,
    readable: BTreeMap<i32, i64>,
}

impl Ends {
    pub async fn look_up(call: &Call, partitions: &[i32]) -> Outcome<Self> {
        // In this order, a record that arrives in between does not look like a hidden one.
        let written = call.offsets(partitions, OffsetSpec::Latest, false).await?;
        let readable = match call.shared.config.consumer.1.settings.isolation {
            Isolation::ReadCommitted => call.offsets(partitions, OffsetSpec::Latest, true).await?,
            Isolation::ReadUncommitted => written.clone(),
        };
        Ok(Self { written, readable })
    }

    /// The offsets from which open transactions hide the records.
    pub fn open_transactions(&self) -> Cursor {
        let mut open = self.readable.clone();
        open.retain(|index, end| self.written.get(index).is_some_and(|written| *end < *written));
        Cursor(open)
    }
}

impl Cursor {
    /// Turns `from` into offsets at once. A client that reconnects before the first record then misses nothing.
    pub async fn resolve(call: &Call, ends: Ends, from: &str) -> Outcome<Self> {
        if from == "latest" {
            return Ok(Self(ends.readable));
        }
        let mut ends = ends.written;
        let partitions = &Vec::from_iter(ends.keys().copied());
        let firsts = call.offsets(partitions, OffsetSpec::Earliest, false).await?;
        let first = |index: &i32| firsts.get(index).copied().unwrap_or_default();
        if from == "earliest" {
            return Ok(Self(firsts));
        } else if let Some(offset) = from.parse::<i64>().ok().filter(|offset| *offset >= 0) {
            ends.iter_mut().for_each(|(index, end)| *end = offset.max(first(index)).min(*end));
        } else if let Ok(time) = from.parse::<Timestamp>() {
            let spec = OffsetSpec::Timestamp(time.as_millisecond().max(0));
            ends.extend(call.offsets(partitions, spec, false).await?);
        } else if let Some(Self(named)) = Self::parse(from) {
            for (index, end) in &mut ends {
                // A partition that the cursor lacks was added later.
                let (first, offset) = (first(index), named.get(index).copied());
                if let Some(offset) = offset.filter(|offset| !(first..=*end).contains(offset)) {
                    let message = format!(
                        "The partition {index} reaches from {first} to {end}, so it lacks the offset {offset}"
                    );
                    return Err(Refusal::new(416, message));
                }
                *end = offset.unwrap_or(first);
            }
        } else {
            let message = "from must be earliest, latest, an offset, a time such as \
                           2024-05-01T12:00:00Z, or offsets by partition such as 0:17,1:42";
            return Err(Refusal::new(400, message));
        }
        Ok(Self(ends))
    }

    fn parse(text: &str) -> Option<Self> {
        let pair = |pair: &str| {
            let (index, offset) = pair.split_once(':')?;
            Some((index.parse().ok()?, offset.parse().ok()?))
        };
        text.split(',').map(pair).collect::<Option<_>>().map(Self)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (index, offset) in &self.0 {
            write!(f, "{separator}{index}:{offset}")?;
            separator = ",";
        }
        Ok(())
    }
}
