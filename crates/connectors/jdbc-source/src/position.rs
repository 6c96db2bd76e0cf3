//! A table's position, its offset, and whether it still fits the table. Nothing here does I/O.
//!
//! An offset has the original's fields, which Java reads too. Our own fields name the server and the table, and
//! describe the anchor: the newest row that is not beyond the position.

use crate::time::{self, Clock, Times};
use headwater_connector::{Error, Json, json};
use jiff::SignedDuration;
use jiff::civil::DateTime;

const VERSION: i64 = 1;
/// It begins the identity of a view, and of a table whose policies hide rows.
pub(crate) const FILTERED: &str = "filtered/";
/// A row's fingerprint covers so many columns.
const FINGERPRINT_COLUMNS_MAX: usize = 32;

/// The values by which the mode orders the rows. A part that the mode does not use is `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub time: Option<DateTime>,
    pub id: Option<i64>,
}

/// The identity of a table. It changes with a failover, and when the table is created, truncated or rewritten.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub server: String,
    /// It is empty for a query.
    pub table: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub key: Key,
    /// It is empty in the modes with a timestamp, which tells rows apart well enough.
    pub fingerprint: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// All rows up to this key were sent.
    pub key: Key,
    /// Java's offsets have none, and so no anchor either.
    pub origin: Option<Origin>,
    pub anchor: Option<Anchor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Fits,
    /// Ordinary changes or lost rows could both explain the reason.
    Doubtful(&'static str),
    Mismatch(&'static str),
}

/// The parts of a key that the mode uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub clock: Option<Clock>,
    pub has_id: bool,
}

impl Position {
    /// Gives `None` if the offset has nothing that this mode uses.
    pub(crate) fn parse(offset: &Json, shape: Shape, times: &Times) -> Result<Option<Self>, Error> {
        check(offset)?;
        let number = |name| offset.get(name).and_then(Json::as_i64);
        let text = |name| offset.get(name).and_then(Json::as_str);
        let instant = number("timestamp").map(|millis| match number("timestamp_nanos") {
            Some(nanos) => {
                SignedDuration::from_secs(millis.div_euclid(1000))
                    + SignedDuration::from_nanos(nanos)
            }
            None => SignedDuration::from_millis(millis),
        });
        let key = |time: Option<DateTime>, id: Option<i64>| match shape.clock {
            Some(_) => {
                Some(Key { time: Some(time?), id: shape.has_id.then(|| id.unwrap_or(i64::MIN)) })
            }
            None => Some(Key { time: None, id: Some(id?) }),
        };
        let time = instant.zip(shape.clock).map(|(instant, clock)| times.reading(instant, clock));
        let origin = text("origin_server").zip(text("origin_table"));
        let anchor = key(text("anchor_time").and_then(time::parse), number("anchor_id"));
        let fingerprint = text("anchor_row").unwrap_or_default().to_owned();
        Ok(key(time, number("incrementing")).map(|key| Self {
            key,
            origin: origin
                .map(|(server, table)| Origin { server: server.into(), table: table.into() }),
            anchor: anchor.map(|key| Anchor { key, fingerprint }),
        }))
    }

    pub(crate) fn offset(&self, shape: Shape, times: &Times) -> Json {
        let instant = self
            .key
            .time
            .zip(shape.clock)
            .map(|(time, clock)| times.instant_at_most(time, clock).as_nanos());
        let (origin, anchor) = (self.origin.as_ref(), self.anchor.as_ref());
        let mut offset = json!({
            "incrementing": self.key.id,
            "timestamp": instant.map(|nanos| nanos.div_euclid(1_000_000) as i64),
            "timestamp_nanos": instant.map(|nanos| nanos.rem_euclid(1_000_000_000) as i64),
            "version": VERSION,
            "origin_server": origin.map(|it| &it.server),
            "origin_table": origin.map(|it| &it.table),
            "anchor_id": anchor.and_then(|it| it.key.id),
            "anchor_time": anchor.and_then(|it| it.key.time).map(|it| it.to_string()),
            "anchor_row": anchor.map(|it| &it.fingerprint).filter(|it| !it.is_empty()),
        });
        if let Some(fields) = offset.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        offset
    }

    /// Compares the position with the table's origin and anchor of today.
    ///
    /// In one table's history the anchor can only be updated or deleted, so its key never grows.
    pub(crate) fn judge(
        &self,
        origin: &Origin,
        anchor: Option<&Anchor>,
        has_later_rows: bool,
    ) -> Verdict {
        let Some(anchor) = anchor else { return Verdict::Fits };
        let Some(known) = &self.origin else {
            let is_beyond = !has_later_rows && anchor.key < self.key;
            return if is_beyond {
                Verdict::Doubtful("lies beyond the newest row")
            } else {
                Verdict::Fits
            };
        };
        let (is_replaced, has_time) = (known != origin, self.key.time.is_some());
        match &self.anchor {
            Some(old) if old.key == anchor.key && old.may_be(anchor) => Verdict::Fits,
            Some(old) if old.key >= anchor.key => {
                let reason =
                    "belongs to another server or to an earlier table, whose last row differs";
                match (is_replaced, has_time && has_later_rows) {
                    (false, _) => Verdict::Fits,
                    // An update may have moved the anchor beyond the position.
                    (true, true) => Verdict::Doubtful(reason),
                    (true, false) => Verdict::Mismatch(reason),
                }
            }
            _ => {
                let reason = "lies beyond rows that were added later";
                // An application may write an old timestamp, and a filter may let an old row in.
                let is_filtered = origin.table.is_empty() || origin.table.starts_with(FILTERED);
                let may_be_ordinary = !is_replaced && (has_time || is_filtered);
                if may_be_ordinary { Verdict::Doubtful(reason) } else { Verdict::Mismatch(reason) }
            }
        }
    }
}

impl Anchor {
    /// Whether the columns that both rows have are equal.
    fn may_be(&self, other: &Self) -> bool {
        let names = || other.fingerprint.split(' ').map(|it| it.get(..4));
        let mut shared = self
            .fingerprint
            .split(' ')
            .filter(|it| it.len() > 4 && names().any(|name| name == it.get(..4)));
        shared.all(|column| other.fingerprint.contains(column))
    }
}

/// Two short checksums for each column, of its name and of its value. They outlast an added or dropped column.
pub(crate) fn fingerprint<'a>(cells: impl Iterator<Item = (&'a str, Option<&'a [u8]>)>) -> String {
    let sum = |bytes: &[u8]| crc32fast::hash(bytes) as u16;
    let column = |(name, value): (&str, Option<&[u8]>)| {
        format!("{:04x}{:04x}", sum(name.as_bytes()), value.map_or(u16::MAX, sum))
    };
    cells.take(FINGERPRINT_COLUMNS_MAX).map(column).collect::<Vec<_>>().join(" ")
}

pub(crate) fn check(offset: &Json) -> Result<(), Error> {
    for (name, range) in [
        ("incrementing", i64::MIN..=i64::MAX),
        ("timestamp", i64::MIN..=i64::MAX),
        ("timestamp_nanos", 0..=999_999_999),
        ("version", VERSION..=VERSION),
    ] {
        let value = offset.get(name).filter(|it| !it.is_null());
        if value.is_some_and(|it| !it.as_i64().is_some_and(|it| range.contains(&it))) {
            let (least, greatest) = range.into_inner();
            return Err(Error::fatal(format!(
                "the offset's field {name} must be a whole number from {least} to {greatest}"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::settings;

    fn anchor(id: i64, cells: &[(&str, &str)]) -> Anchor {
        let cells = cells.iter().map(|(name, value)| (*name, Some(value.as_bytes())));
        Anchor { key: Key { time: None, id: Some(id) }, fingerprint: fingerprint(cells) }
    }

    #[test]
    fn javas_offset_is_read_and_written_with_its_own_fields() {
        let times = Times::new(&settings(&[("db.timezone", "+02:00")])).unwrap();
        let shape = Shape { clock: Some(Clock::Local), has_id: true };
        let java = json!({"incrementing": 7, "timestamp": 1_700_000_000_123_i64, "timestamp_nanos": 123_456_000});
        let mut position = Position::parse(&java, shape, &times).unwrap().unwrap();
        assert_eq!(
            position.key,
            Key { time: time::parse("2023-11-15 00:13:20.123456"), id: Some(7) }
        );
        position.origin = Some(Origin::default());
        position.anchor = Some(Anchor { key: position.key, fingerprint: String::new() });
        let offset = position.offset(shape, &times);
        java.as_object().unwrap().iter().for_each(|(name, value)| assert_eq!(&offset[name], value));
        assert_eq!(Position::parse(&offset, shape, &times), Ok(Some(position)));
        assert_eq!(Position::parse(&json!({"incrementing": 7}), shape, &times), Ok(None));
        for millis in [i64::MIN, i64::MAX] {
            assert!(Position::parse(&json!({"timestamp": millis}), shape, &times).is_ok());
        }
        for bad in
            [json!({"incrementing": "7"}), json!({"timestamp_nanos": -1}), json!({"version": 2})]
        {
            assert!(check(&bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_evidence_of_another_history_is_a_mismatch() {
        let origin = |table: &str| Origin { server: "s".into(), table: table.into() };
        let sent = anchor(9, &[("a", "x"), ("b", "y")]);
        let position = Position { key: sent.key, origin: Some(origin("1")), anchor: Some(sent) };
        let fits =
            |table, anchor| position.judge(&origin(table), Some(&anchor), true) == Verdict::Fits;
        assert!(fits("1", anchor(9, &[("a", "updated"), ("b", "y")])));
        assert!(fits("1", anchor(8, &[])));
        assert!(fits("2", anchor(9, &[("a", "x"), ("added", "z")])));
        assert!(!fits("2", anchor(9, &[("a", "other"), ("b", "y")])));
        assert!(!fits("2", anchor(8, &[])));
        let emptied = Position { anchor: None, ..position.clone() };
        assert!(matches!(
            emptied.judge(&origin("1"), Some(&anchor(1, &[])), false),
            Verdict::Mismatch(_)
        ));
        assert_eq!(position.judge(&origin("2"), None, false), Verdict::Fits);
    }
}
