//! One spelling for the texts that a database's log and its queries print in different ways.

use std::borrow::Cow;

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
        // Other numbers may have more digits than a double.
        let is_double = word.contains(['e', 'E']) || word.ends_with(".0");
        match word.parse::<f64>() {
            Ok(number) if is_double && number.is_finite() => out += &format!("{number:e}"),
            _ => out += &word,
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
            ("[a b]", "[ab]", false),
        ] {
            assert_eq!(canonical(one) == canonical(other), is_equal, "{one} {other}");
        }
    }
}
