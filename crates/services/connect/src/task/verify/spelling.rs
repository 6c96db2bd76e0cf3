//! One spelling for the texts that a database's log and its queries print in different ways.

use std::borrow::Cow;

/// No double has so many digits after its point.
const DOUBLE_DIGITS_MAX: usize = 1_100;

/// Drops the zeros at the end of a timestamp's fraction. In JSON it drops the spaces between tokens, and prints each
/// double in one way.
pub(super) fn canonical(text: &str) -> Cow<'_, str> {
    if let Some(time) = text.strip_suffix('Z')
        && time.contains('.')
        && text.parse::<jiff::Timestamp>().is_ok()
    {
        return format!("{}Z", time.trim_end_matches('0').trim_end_matches('.')).into();
    }
    let is_json = text.starts_with(['{', '['])
        && serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok();
    if is_json { compact(text).into() } else { text.into() }
}

fn compact(json: &str) -> String {
    let (mut out, mut word) = (String::with_capacity(json.len()), String::new());
    let (mut is_quoted, mut is_escaped) = (false, false);
    for next in json.chars() {
        if !is_quoted && (next.is_ascii_alphanumeric() || "+-.".contains(next)) {
            word.push(next);
            continue;
        }
        match double(&word) {
            Some(number) if number.fract() == 0.0 => out += &format!("{number:.0}"),
            Some(number) => out += &number.to_string(),
            None => out += &word,
        }
        word.clear();
        if is_quoted || !next.is_ascii_whitespace() {
            out.push(next);
        }
        is_quoted ^= next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
    }
    out
}

/// The double that a word stands for: with an exponent, or with all its digits as Debezium prints it.
fn double(word: &str) -> Option<f64> {
    let number = word.parse::<f64>().ok().filter(|it| it.is_finite())?;
    let digits = word.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let is_exact = || digits < DOUBLE_DIGITS_MAX && format!("{number:.digits$}") == word;
    (word.contains(['e', 'E']) || is_exact()).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spelling_is_dropped() {
        for (one, other, is_equal) in [
            ("2001-02-03T04:05:06.120Z", "2001-02-03T04:05:06.12Z", true),
            ("2001-02-03T04:05:10.000Z", "2001-02-03T04:05:10Z", true),
            ("2001-02-03T04:05:06.120Z", "2001-02-03T04:05:06.012Z", false),
            ("1.50Z", "1.5Z", false),
            (r#"{"a": [1, 10000000000.0, true]}"#, r#"{"a":[1,1.0E10,true]}"#, true),
            (r#"["\" a"]"#, r#"["\"a"]"#, false),
            ("[0.12345678901234567891]", "[0.12345678901234567892]", false),
            ("[1e20, 15000000000.0]", "[100000000000000000000,15000000000]", true),
            ("[12345678.9]", "[12345678.90000000037252902984619140625]", true),
            ("[a b]", "[ab]", false),
        ] {
            assert_eq!(canonical(one) == canonical(other), is_equal, "{one} {other}");
        }
    }
}
