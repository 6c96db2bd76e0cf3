//! The question of a page or a download, and the offsets that it covers.

use super::decode::RecordFormats;
use super::filter::RecordFilter;
use crate::calls::Long;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::core::admin::{ListOffsets, OffsetSpec, PartitionKey};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::Range;
use ts_rs::TS;

/// Offsets by partition.
pub(super) type Ranges = BTreeMap<i32, Range<i64>>;

#[derive(Deserialize, TS)]
pub(super) struct RecordQuery {
    pub topic: String,
    /// `None` means all.
    pub partition: Option<i32>,
    pub start: RecordStart,
    /// Names the only offsets to read, as `PARTITION:FIRST-END` with `_` between them.
    pub cursor: Option<String>,
    pub is_committed_only: bool,
    pub filter: Option<RecordFilter>,
    pub formats: RecordFormats,
}

#[derive(Clone, Copy, PartialEq, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub(super) enum RecordStart {
    Newest,
    Oldest,
    Offset(Long),
    /// Milliseconds since 1970.
    Time(Long),
}

impl RecordQuery {
    /// The offsets to read. They end where the logs end now.
    pub async fn ranges(&self, session: &Session) -> Outcome<Ranges> {
        let wanted = self.cursor.as_deref().map(parse_cursor).transpose()?;
        let mut partitions = partitions(session, &self.topic, self.partition).await?;
        partitions.retain(|it| wanted.as_ref().is_none_or(|wanted| wanted.contains_key(it)));
        let first = match self.start {
            RecordStart::Time(Long(ms)) if wanted.is_none() => OffsetSpec::Timestamp(ms),
            _ => OffsetSpec::Earliest,
        };
        let (firsts, ends) = tokio::try_join!(
            self.list(session, &partitions, first, false),
            self.list(session, &partitions, OffsetSpec::Latest, self.is_committed_only),
        )?;
        let range = |(partition, end): (i32, i64)| {
            let limits = match (wanted.as_ref().and_then(|it| it.get(&partition)), self.start) {
                (Some(range), _) => range.clone(),
                (None, RecordStart::Offset(Long(offset))) => offset..end,
                (None, _) => 0..end,
            };
            let end = end.min(limits.end);
            let first = firsts.get(&partition).map_or(end, |first| limits.start.max(*first));
            (partition, first.min(end)..end)
        };
        Ok(ends.into_iter().map(range).collect())
    }

    /// Whether an open transaction hides the newest records from this query.
    pub async fn is_held_back(&self, session: &Session, ranges: &Ranges) -> Outcome<bool> {
        if !self.is_committed_only || self.cursor.is_some() {
            return Ok(false);
        }
        // In this order a record that arrives between the two answers does not count.
        let partitions: Vec<i32> = ranges.keys().copied().collect();
        let all = self.list(session, &partitions, OffsetSpec::Latest, false).await?;
        let stable = self.list(session, &partitions, OffsetSpec::Latest, true).await?;
        Ok(stable.iter().any(|(partition, end)| Some(end) < all.get(partition)))
    }

    async fn list(
        &self,
        session: &Session,
        partitions: &[i32],
        place: OffsetSpec,
        read_committed: bool,
    ) -> Outcome<BTreeMap<i32, i64>> {
        let partitions = partitions.iter().map(|it| (PartitionKey::new(&self.topic, *it), place));
        let call = ListOffsets { partitions: partitions.collect(), read_committed, timeout_ms: 0 };
        let mut offsets = BTreeMap::new();
        for (key, listed) in session.admin.list_offsets(call).await {
            offsets.extend(listed?.offset.map(|offset| (key.partition, offset)));
        }
        Ok(offsets)
    }
}

/// The partitions of a topic that exists, or only the chosen one.
pub(super) async fn partitions(
    session: &Session,
    topic: &str,
    chosen: Option<i32>,
) -> Outcome<Vec<i32>> {
    let described = session.admin.describe_topics([topic.to_owned()]).await.into_values().next();
    let all = described.transpose()?.into_iter().flat_map(|it| it.partitions).map(|it| it.index);
    let found: Vec<i32> = all.filter(|it| chosen.is_none_or(|chosen| chosen == *it)).collect();
    match chosen {
        Some(chosen) if found.is_empty() => {
            Err(Failure::missing(format!("The topic {topic} has no partition {chosen}")))
        }
        _ => Ok(found),
    }
}

/// The text for [`RecordQuery::cursor`]. There is none if no offset is left.
pub(super) fn cursor(ranges: &Ranges) -> Option<String> {
    let left = ranges.iter().filter(|(_, range)| !range.is_empty());
    let parts: Vec<_> =
        left.map(|(at, range)| format!("{at}:{}-{}", range.start, range.end)).collect();
    (!parts.is_empty()).then(|| parts.join("_"))
}

fn parse_cursor(text: &str) -> Outcome<Ranges> {
    let one = |part: &str| {
        let (partition, range) = part.split_once(':')?;
        let (first, end) = range.split_once('-')?;
        Some((partition.parse().ok()?, first.parse().ok()?..end.parse().ok()?))
    };
    text.split('_').map(one).collect::<Option<_>>().ok_or_else(|| {
        Failure::bad("The address names no valid offsets").remedy("Go back to the first page.")
    })
}

/// The count of offsets.
pub(super) fn size(ranges: &Ranges) -> i64 {
    ranges.values().fold(0, |sum, range| sum.saturating_add((range.end - range.start).max(0)))
}
