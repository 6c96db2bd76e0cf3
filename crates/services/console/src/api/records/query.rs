//! The question of a page or a download, and the offsets that it covers.

use super::convert::protobuf::ProtoChoice;
use super::decode::RecordFormats;
use super::filter::RecordFilter;
use super::leaders::{Leaders, after_loss, created_again};
use crate::calls::Long;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_types::TopicId;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use ts_rs::TS;

/// Offsets by partition.
pub(super) type Ranges = BTreeMap<i32, Range<i64>>;

/// The end of a range whose partition had no leader to tell it.
const OPEN_END: i64 = i64::MAX;

/// The offsets that a query covers.
pub(super) struct Span {
    pub id: TopicId,
    /// These end where the logs end now.
    pub online: Ranges,
    /// The partitions without a leader. A cursor keeps them, so that a later page can read them.
    pub offline: Ranges,
}

#[derive(Deserialize, TS)]
pub(super) struct RecordQuery {
    pub topic: String,
    /// `None` means all.
    pub partition: Option<i32>,
    pub start: RecordStart,
    /// Names the only offsets to read, as `PARTITION:FIRST-END` with `_` between them. With `TOPIC_ID.` in front it
    /// fits only that topic.
    pub cursor: Option<String>,
    pub is_committed_only: bool,
    pub filter: Option<RecordFilter>,
    pub formats: RecordFormats,
    /// The files and messages for the format `Protobuf`.
    #[ts(optional)]
    pub protobuf: Option<ProtoChoice>,
    /// The fields to show as columns.
    #[ts(optional)]
    pub columns: Option<Vec<String>>,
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
    /// The query for all records of a topic.
    pub fn whole(topic: &str, is_committed_only: bool) -> RecordQuery {
        RecordQuery {
            topic: topic.to_owned(),
            partition: None,
            start: RecordStart::Oldest,
            cursor: None,
            is_committed_only,
            filter: None,
            formats: RecordFormats::default(),
            protobuf: None,
            columns: None,
        }
    }

    pub async fn span(&self, session: &Session) -> Outcome<Span> {
        let (topic, wanted) = self.cursor.as_deref().map(parse_cursor).transpose()?.unzip();
        let Leaders { id, mut partitions, offline } =
            Leaders::of(&session.admin, &self.topic, self.partition).await?;
        if topic.flatten().is_some_and(|before| before != id) {
            return Err(created_again().remedy("Go back to the first page."));
        }
        partitions.retain(|it| wanted.as_ref().is_none_or(|wanted| wanted.contains_key(it)));
        let is_open = wanted.as_ref().is_none_or(|it| it.values().any(|it| it.end == OPEN_END));
        let first = match self.start {
            RecordStart::Time(Long(ms)) if is_open => OffsetSpec::Timestamp(ms),
            _ => OffsetSpec::Earliest,
        };
        let led = &partitions - &offline;
        let (firsts, ends) = tokio::try_join!(
            self.list(session, led.clone(), first, false),
            self.list(session, led, OffsetSpec::Latest, self.is_committed_only),
        )?;
        let mut span = Span { id, online: Ranges::new(), offline: Ranges::new() };
        for partition in partitions {
            let limits = match (wanted.as_ref().and_then(|it| it.get(&partition)), self.start) {
                (Some(range), _) => range.clone(),
                (None, RecordStart::Offset(Long(offset))) => offset.max(0)..OPEN_END,
                (None, _) => 0..OPEN_END,
            };
            if let (Some(first), Some(Some(end))) = (firsts.get(&partition), ends.get(&partition)) {
                let end = limits.end.min(*end);
                let first = first.map_or(end, |first| limits.start.max(first));
                span.online.insert(partition, first.min(end)..end);
            } else {
                span.offline.insert(partition, limits);
            }
        }
        Ok(span)
    }

    /// Whether an open transaction hides the newest records from this query.
    pub async fn is_held_back(&self, session: &Session, ranges: &Ranges) -> Outcome<bool> {
        if !self.is_committed_only || self.cursor.is_some() {
            return Ok(false);
        }
        // In this order a record that arrives between the two answers does not count.
        let partitions = ranges.keys().copied().collect();
        let all = self.list(session, partitions, OffsetSpec::Latest, false).await?;
        let partitions = all.keys().copied().collect();
        let stable = self.list(session, partitions, OffsetSpec::Latest, true).await?;
        Ok(stable.iter().any(|(partition, end)| Some(end) < all.get(partition)))
    }

    /// The first offset of a partition from a time on.
    pub async fn first_since(&self, session: &Session, at: i32, ms: i64) -> Outcome<Option<i64>> {
        let listed = self.list(session, [at].into(), OffsetSpec::Timestamp(ms), false).await?;
        Ok(listed.into_values().next().flatten())
    }

    /// Leaves out the partitions that lose their leader meanwhile.
    async fn list(
        &self,
        session: &Session,
        mut partitions: BTreeSet<i32>,
        place: OffsetSpec,
        read_committed: bool,
    ) -> Outcome<BTreeMap<i32, Option<i64>>> {
        let listed = loop {
            let places = partitions.iter().map(|it| (PartitionKey::new(&self.topic, *it), place));
            let call = ListOffsets { partitions: places.collect(), read_committed, timeout_ms: 0 };
            partitions = tokio::select! {
                listed = session.admin.list_offsets(call) => break listed,
                left = after_loss(&session.admin, &self.topic, &partitions) => left,
            };
        };
        listed.into_iter().map(|(key, listed)| Ok((key.partition, listed?.offset))).collect()
    }
}

/// The text for [`RecordQuery::cursor`]. There is none if no offset is left.
pub(super) fn cursor(id: TopicId, ranges: &Ranges) -> Option<String> {
    let left = ranges.iter().filter(|(_, range)| !range.is_empty());
    let parts: Vec<_> =
        left.map(|(at, range)| format!("{at}:{}-{}", range.start, range.end)).collect();
    (!parts.is_empty()).then(|| format!("{id}.{}", parts.join("_")))
}

fn parse_cursor(text: &str) -> Outcome<(Option<TopicId>, Ranges)> {
    let one = |part: &str| {
        let (partition, range) = part.split_once(':')?;
        let (first, end) = range.split_once('-')?;
        Some((partition.parse().ok()?, first.parse().ok()?..end.parse().ok()?))
    };
    let (id, ranges) = match text.split_once('.') {
        Some((id, ranges)) => (id.parse().ok().map(Some), ranges),
        None => (Some(None), text),
    };
    id.zip(ranges.split('_').map(one).collect()).ok_or_else(|| {
        Failure::bad("The address has invalid offsets").remedy("Go back to the first page.")
    })
}

/// The count of offsets.
pub(super) fn size(ranges: &Ranges) -> i64 {
    ranges.values().fold(0, |sum, range| sum.saturating_add((range.end - range.start).max(0)))
}
