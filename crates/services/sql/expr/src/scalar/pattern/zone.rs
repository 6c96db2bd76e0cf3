//! Time zones, by the names that Java's `ZoneId` takes. The rules come from the machine's database.

use super::calendar::from_millis;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use std::borrow::Cow;

/// The largest offset that Java takes.
const OFFSET_SECONDS_MAX: i32 = 18 * 3600;

/// A zone, the start of its full name, and its short names in winter and in summer.
const NAMES: [(&str, &str, &str, &str); 20] = [
    ("America/New_York", "Eastern", "EST", "EDT"),
    ("America/Chicago", "Central", "CST", "CDT"),
    ("America/Denver", "Mountain", "MST", "MDT"),
    ("America/Los_Angeles", "Pacific", "PST", "PDT"),
    ("America/Anchorage", "Alaska", "AKST", "AKDT"),
    ("America/Halifax", "Atlantic", "AST", "ADT"),
    ("America/St_Johns", "Newfoundland", "NST", "NDT"),
    ("Pacific/Honolulu", "Hawaii-Aleutian", "HST", "HDT"),
    ("Europe/Lisbon", "Western European", "WET", "WEST"),
    ("Europe/Paris", "Central European", "CET", "CEST"),
    ("Europe/Bucharest", "Eastern European", "EET", "EEST"),
    ("Europe/London", "British", "BST", "BST"),
    ("Europe/Moscow", "Moscow", "MSK", "MSD"),
    ("Asia/Kolkata", "India", "IST", "IST"),
    ("Asia/Tokyo", "Japan", "JST", "JDT"),
    ("Asia/Seoul", "Korean", "KST", "KDT"),
    ("Australia/Perth", "Australian Western", "AWST", "AWDT"),
    ("Australia/Adelaide", "Australian Central", "ACST", "ACDT"),
    ("Australia/Sydney", "Australian Eastern", "AEST", "AEDT"),
    ("Pacific/Auckland", "New Zealand", "NZST", "NZDT"),
];

const UTC_IN_FULL: &str = "Coordinated Universal Time";
const GMT_IN_FULL: &str = "Greenwich Mean Time";

#[derive(Clone, Debug)]
pub(in crate::scalar) struct Zone {
    pub(super) id: Cow<'static, str>,
    rules: TimeZone,
}

impl Zone {
    pub const UTC: Self = Self { id: Cow::Borrowed("UTC"), rules: TimeZone::UTC };

    /// Takes a region such as `Europe/Berlin`, or an offset such as `+02:00` or `UTC+2`.
    pub fn new(name: &str) -> Result<Self, String> {
        Self::find(name).ok_or_else(|| {
            "the time zone is unknown; expected a name such as Europe/Berlin, UTC or +02:00".into()
        })
    }

    fn find(name: &str) -> Option<Self> {
        let prefix = ["UTC", "GMT", "UT"].into_iter().find(|it| name.starts_with(it));
        let rest = name.get(prefix.map_or(0, str::len)..)?;
        if name == "Z" || (prefix.is_some() && rest.is_empty()) {
            return Some(Self { id: name.to_owned().into(), rules: TimeZone::UTC });
        }
        if !rest.starts_with(['+', '-']) {
            let rules = TimeZone::get(name).ok().filter(|rules| !rules.is_unknown())?;
            return Some(Self { id: rules.iana_name()?.to_owned().into(), rules });
        }
        let (seconds, "") = read_offset(rest, 1, if rest.contains(':') { ":" } else { "" }, 1, 3)?
        else {
            return None;
        };
        let mut id = prefix.unwrap_or(if seconds == 0 { "Z" } else { "" }).to_owned();
        if seconds != 0 {
            write_offset(&mut id, seconds, 2, ":", 2, 3);
        }
        Some(Self { id: id.into(), rules: TimeZone::fixed(Offset::from_seconds(seconds).ok()?) })
    }

    /// Reads the zone at the start of `text`, by its id or by one of its names.
    pub(super) fn read(text: &str) -> Option<(Self, &str)> {
        let in_full = || {
            let mut names = vec![("UTC", UTC_IN_FULL.into()), ("GMT", GMT_IN_FULL.into())];
            for (id, stem, ..) in NAMES {
                let seasons = ["Standard", "Daylight", "Summer"];
                names.extend(seasons.map(|season| (id, format!("{stem} {season} Time"))));
            }
            names.into_iter().find_map(|(id, name): (_, String)| {
                let rest = super::parse::strip(text, &name)?;
                Some((Self::find(id)?, rest))
            })
        };
        let is_part = |it: &u8| it.is_ascii_alphanumeric() || b"/_+-:".contains(it);
        // No id of the database is longer.
        let longest = text.bytes().take(40).take_while(is_part).count();
        let by_id = |end| {
            let (name, rest) = text.split_at_checked(end)?;
            let is = |short: &str| short.eq_ignore_ascii_case(name);
            let short = NAMES.iter().find(|(.., winter, summer)| is(winter) || is(summer));
            let id =
                short.map(|(id, ..)| *id).or(["Z", "UTC", "GMT"].into_iter().find(|it| is(it)));
            Some((Self::find(id.unwrap_or(name))?, rest))
        };
        let is_phrase = text.get(longest..).is_some_and(|rest| rest.starts_with(' '));
        is_phrase.then(in_full).flatten().or_else(|| (1..=longest).rev().find_map(by_id))
    }

    /// The offset from UTC at an instant.
    pub fn offset_seconds(&self, millis: i64) -> i32 {
        self.rules.to_offset(instant(millis)).seconds()
    }

    /// The instant at which the zone's clocks show `local`. A time that comes twice is the earlier
    /// one, and a time that the clocks skip moves forward.
    pub fn instant_of(&self, local: i64) -> Result<i64, String> {
        let offset = match self.rules.to_ambiguous_timestamp(from_millis(local)?).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        };
        Ok(local - i64::from(offset.seconds()) * 1000)
    }

    pub(super) fn short_name(&self, millis: i64) -> String {
        if self.rules.iana_name().is_none() || self.rules == TimeZone::UTC {
            return self.id.to_string();
        }
        self.rules.to_offset_info(instant(millis)).abbreviation().into()
    }

    /// The full name where [`NAMES`] has it, else the id.
    pub(super) fn full_name(&self, millis: i64) -> String {
        let short = self.short_name(millis);
        // China and Chicago are both CST, so the offset must agree too.
        let offset = self.offset_seconds(millis);
        let near = |id| {
            Self::find(id).is_some_and(|it| (it.offset_seconds(millis) - offset).abs() <= 3600)
        };
        let known = NAMES.iter().find(|it| (short == it.2 || short == it.3) && near(it.0));
        match (short.as_str(), known) {
            ("UTC", _) => UTC_IN_FULL.into(),
            ("GMT", _) => GMT_IN_FULL.into(),
            (_, None) => self.id.to_string(),
            (_, Some((id, stem, ..))) => {
                let is_summer = self.rules.to_offset_info(instant(millis)).dst().is_dst();
                let summer = if id.starts_with("Europe") { "Summer" } else { "Daylight" };
                format!("{stem} {} Time", if is_summer { summer } else { "Standard" })
            }
        }
    }
}

/// The range of `Timestamp` ends a day before the calendar does. No zone changes on that day.
fn instant(millis: i64) -> Timestamp {
    let end = if millis < 0 { Timestamp::MIN } else { Timestamp::MAX };
    Timestamp::from_second(millis.div_euclid(1000)).unwrap_or(end)
}

/// Writes the sign and `min` to `max` of hours, minutes and seconds. It leaves out trailing zeros.
pub(super) fn write_offset(
    out: &mut String,
    seconds: i32,
    hour_digits: usize,
    separator: &str,
    min: usize,
    max: usize,
) {
    let all = seconds.unsigned_abs();
    let parts = [all / 3600, all / 60 % 60, all % 60];
    let needed = parts.iter().take(max).rposition(|part| *part != 0).map_or(0, |last| last + 1);
    let sign = if seconds < 0 { "-" } else { "+" };
    for (index, part) in parts.iter().take(needed.max(min)).enumerate() {
        let (before, digits) = if index == 0 { (sign, hour_digits) } else { (separator, 2) };
        out.push_str(&format!("{before}{part:0digits$}"));
    }
}

/// Reads the form that [`write_offset`] writes, and returns the seconds and the rest of the text.
pub(super) fn read_offset<'a>(
    text: &'a str,
    hour_digits: usize,
    separator: &str,
    min: usize,
    max: usize,
) -> Option<(i32, &'a str)> {
    let digits = |text: &'a str, min| {
        let count = text.bytes().take(2).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = text.split_at_checked(count).filter(|_| count >= min)?;
        Some((digits.parse::<i32>().ok().filter(|part| *part < 60)?, rest))
    };
    let (hours, mut rest) = digits(text.strip_prefix(['+', '-'])?, hour_digits)?;
    let mut seconds = hours * 3600;
    for (index, unit) in (1..max).zip([60, 1]) {
        match rest.strip_prefix(separator).and_then(|rest| digits(rest, 2)) {
            Some((part, after)) => (seconds, rest) = (seconds + part * unit, after),
            None if index < min => return None,
            None => break,
        }
    }
    let signed = if text.starts_with('-') { -seconds } else { seconds };
    (seconds <= OFFSET_SECONDS_MAX).then_some((signed, rest))
}

/// The separator and the least and most parts of an offset whose pattern has `count` letters.
pub(super) fn offset_form(count: usize) -> (&'static str, usize, usize) {
    (if count == 3 || count == 5 { ":" } else { "" }, count.min(2), if count < 4 { 2 } else { 3 })
}
