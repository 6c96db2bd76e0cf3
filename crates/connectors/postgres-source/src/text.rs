//! Parses the texts in which PostgreSQL prints its values.

use headwater_debezium::modes::MICROS_PER_DAY;
use headwater_formats::time::days_of;

/// The numbers that Debezium sends for `infinity` and `-infinity`: milliseconds for a timestamp, days for a date.
const ENDLESS_MILLIS: (i128, i128) = (9_223_372_036_825_200_000, -9_223_372_036_832_400_000);
const ENDLESS_DAYS: (i32, i32) = (2_146_033_979, -2_147_472_691);

fn number(text: &str) -> Option<i64> {
    text.parse::<u32>().ok().map(i64::from)
}

/// `3` or `3.25` seconds, in microseconds.
fn seconds(text: &str) -> Option<i64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let missing = 6_u32.checked_sub(u32::try_from(part.len()).ok()?)?;
    Some(number(whole)? * 1_000_000 + number(part)? * 10_i64.pow(missing))
}

/// `01:02:03.5`, in microseconds.
pub(crate) fn time(text: &str) -> Option<i64> {
    let mut parts = text.splitn(3, ':');
    let hours = i64::from(parts.next()?.parse::<u8>().ok()?);
    let minutes = hours * 60 + parts.next().map_or(Some(0), number)?;
    let micros = minutes * 60_000_000 + parts.next().map_or(Some(0), seconds)?;
    (micros <= MICROS_PER_DAY).then_some(micros)
}

/// A time with or without a zone, in microseconds of UTC. It may lie outside the day.
pub(crate) fn zoned_time(text: &str) -> Option<i64> {
    match (text.split_once('+'), text.split_once('-')) {
        (Some((local, zone)), _) => Some(time(local)? - time(zone)?),
        (_, Some((local, zone))) => Some(time(local)? + time(zone)?),
        _ => time(text),
    }
}

fn era(text: &str) -> (&str, bool) {
    text.strip_suffix(" BC").map_or((text, false), |text| (text, true))
}

fn days(text: &str, is_bc: bool) -> Option<i64> {
    let mut parts = text.splitn(3, '-').map(number);
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    Some(days_of(if is_bc { 1 - year } else { year }, month, day))
}

/// Days since 1970.
pub(crate) fn date(text: &str) -> Option<i32> {
    match era(text) {
        ("infinity", _) => Some(ENDLESS_DAYS.0),
        ("-infinity", _) => Some(ENDLESS_DAYS.1),
        (text, is_bc) => days(text, is_bc)?.try_into().ok(),
    }
}

/// Microseconds since 1970.
pub(crate) fn timestamp(text: &str) -> Option<i128> {
    match era(text) {
        ("infinity", _) => Some(ENDLESS_MILLIS.0 * 1000),
        ("-infinity", _) => Some(ENDLESS_MILLIS.1 * 1000),
        (text, is_bc) => {
            let (date, time) = text.split_once(' ')?;
            let midnight = i128::from(days(date, is_bc)?) * i128::from(MICROS_PER_DAY);
            Some(midnight + i128::from(zoned_time(time)?))
        }
    }
}

/// The years, months, days, hours, minutes and microseconds of `P1Y-2DT3.5S`.
pub(crate) fn interval(text: &str) -> Option<[i64; 6]> {
    let text = text.strip_prefix('P')?;
    let (date, clock) = text.split_once('T').unwrap_or((text, ""));
    let mut parts = [0; 6];
    let mut places = parts.iter_mut();
    for (mut rest, units) in [(date, ['Y', 'M', 'D']), (clock, ['H', 'M', 'S'])] {
        for (unit, place) in units.into_iter().zip(&mut places) {
            let Some((amount, after)) = rest.split_once(unit) else { continue };
            let (sign, amount) = amount.strip_prefix('-').map_or((1, amount), |it| (-1, it));
            *place = sign * if unit == 'S' { seconds(amount)? } else { number(amount)? };
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(parts)
}

/// `\x00ff`.
pub(crate) fn bytea(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix("\\x")?).ok()
}

/// `1011` as the bytes of Java's `BitSet`: the lowest first, and no zeros at the end.
pub(crate) fn bits(text: &str) -> Vec<u8> {
    let byte = |bits: &[u8]| bits.iter().fold(0, |byte, bit| (byte << 1) | u8::from(*bit == b'1'));
    text.trim_start_matches('0').as_bytes().rchunks(8).map(byte).collect()
}

/// Money in any locale as a plain number. `digits` of its digits follow the point.
pub(crate) fn money(text: &str, digits: usize) -> String {
    let all: String = text.chars().filter(char::is_ascii_digit).collect();
    let mut plain = format!("{all:0>width$}", width = digits + 1);
    if digits > 0 {
        plain.insert(plain.len() - digits, '.');
    }
    if text.contains(['-', '(']) {
        plain.insert(0, '-');
    }
    plain
}

/// Takes a text in quotes, or a word up to the next comma, from the start of `rest`. The word `NULL` is null.
fn item(rest: &mut &str) -> Option<Option<String>> {
    let Some(quoted) = rest.strip_prefix('"') else {
        let (word, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
        *rest = after;
        return (!word.starts_with('{')).then(|| (word != "NULL").then(|| word.to_owned()));
    };
    let (mut text, mut chars) = (String::new(), quoted.chars());
    loop {
        match chars.next()? {
            '"' => break,
            '\\' => text.push(chars.next()?),
            other => text.push(other),
        }
    }
    *rest = chars.as_str();
    Some(Some(text))
}

/// The items of an array with one dimension.
pub(crate) fn array(text: &str) -> Option<Vec<Option<String>>> {
    // An array that does not start at 1 has its bounds in front.
    let text = if text.starts_with('[') { text.split_once('=')?.1 } else { text };
    let mut rest = text.strip_prefix('{')?.strip_suffix('}')?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        items.push(item(&mut rest)?);
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(items)
}

/// `"a"=>"1", "b"=>NULL`.
pub(crate) fn hstore(mut rest: &str) -> Option<Vec<(String, Option<String>)>> {
    let mut pairs = Vec::new();
    while !rest.is_empty() {
        let key = item(&mut rest)??;
        rest = rest.strip_prefix("=>")?;
        pairs.push((key, item(&mut rest)?));
        rest = rest.strip_prefix(", ").unwrap_or(rest);
    }
    Some(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn money_is_read_in_each_locale() {
        let cases =
            [("-$1,234.50", 2, "-1234.50"), ("1.234,50 €", 2, "1234.50"), ("(¥12)", 0, "-12")];
        for (text, digits, plain) in cases {
            assert_eq!(money(text, digits), plain);
        }
    }

    #[test]
    fn an_array_may_have_bounds_but_only_one_dimension() {
        assert_eq!(array("[0:1]={a,NULL}"), Some(vec![Some("a".to_owned()), None]));
        assert_eq!(array("{{1},{2}}"), None);
        assert_eq!(array(r#"{"a}"#), None);
    }

    #[test]
    fn texts_out_of_range_have_no_value() {
        assert_eq!(time("255:4294967295:4294967295.999999"), None);
        assert_eq!(date("4294967295-4294967295-4294967295"), None);
        assert_eq!(timestamp("2020-01-01 00:00:00.1234567"), None);
        assert_eq!(interval("infinity"), None);
        assert_eq!(bytea("\\x0"), None);
    }
}
