//! The place of a stream in its topic: the next offset of each partition, written as `0:17,1:42`.

use crate::call::Call;
use crate::refusal::{Outcome, Refusal};
use headwater_client::admin::OffsetSpec;
use headwater_consumer::Isolation;
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::fmt;

pub(super) struct Cursor(pub BTreeMap<i32, i64>);

impl Cursor {
    /// Turns `from` into offsets at once. A client that reconnects before the first record then misses nothing.
    pub async fn resolve(call: &Call, partitions: &[i32], from: &str) -> Outcome<Self> {
        let committed =
            call.shared.config.consumer.1.settings.isolation == Isolation::ReadCommitted;
        let firsts = call.offsets(partitions, OffsetSpec::Earliest, committed).await?;
        let mut ends = call.offsets(partitions, OffsetSpec::Latest, committed).await?;
        let first = |index: &i32| firsts.get(index).copied().unwrap_or_default();
        if from == "earliest" {
            return Ok(Self(firsts));
        } else if let Some(offset) = from.parse::<i64>().ok().filter(|offset| *offset >= 0) {
            ends.iter_mut().for_each(|(index, end)| *end = offset.max(first(index)).min(*end));
        } else if let Ok(time) = from.parse::<Timestamp>() {
            let spec = OffsetSpec::Timestamp(time.as_millisecond().max(0));
            ends.extend(call.offsets(partitions, spec, committed).await?);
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
        } else if from != "latest" {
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
