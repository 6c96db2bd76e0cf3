//! Checks a JSON object and splits it into its members, in one pass.
//!
//! A filter spends most of its time here. This code accepts only JSON that the decoder accepts too, and gives no reason
//! for a refusal. The caller then asks the decoder.
//!
//! The shared `Scanner` does not serve here. It takes numbers such as `007`, and it needs over twice the time.

/// An object with more members, or with a value at a greater depth, is refused.
const MEMBERS_MAX: usize = 4_096;
const DEPTH_MAX: usize = 32;

/// The key with its quotes, and the text of the value.
pub(super) type Member<'a> = (&'a str, &'a str);

pub(super) fn split(json: &str) -> Option<Vec<Member<'_>>> {
    let between = |from: &[u8], to: &[u8]| json.get(json.len() - from.len()..json.len() - to.len());
    let mut members = Vec::with_capacity(16);
    let rest = list(space(json.as_bytes()).strip_prefix(b"{")?, b'}', |start| {
        let key_end = string(start)?;
        let text = colon(key_end)?;
        let end = value(text, 1)?;
        members.push((between(start, key_end)?, between(text, end)?));
        (members.len() <= MEMBERS_MAX).then_some(end)
    })?;
    space(rest).is_empty().then_some(members)
}

// Each function below skips what its name says, and gives the bytes behind it.

#[inline(always)]
fn value(json: &[u8], depth: usize) -> Option<&[u8]> {
    match json {
        [b'"', ..] => string(json),
        [b'{' | b'[', ..] => nested(json, depth + 1),
        [b't', b'r', b'u', b'e', rest @ ..]
        | [b'f', b'a', b'l', b's', b'e', rest @ ..]
        | [b'n', b'u', b'l', b'l', rest @ ..] => Some(rest),
        _ => number(json),
    }
}

fn nested(json: &[u8], depth: usize) -> Option<&[u8]> {
    match json {
        _ if depth > DEPTH_MAX => None,
        [b'{', rest @ ..] => list(rest, b'}', |it| value(colon(string(it)?)?, depth)),
        _ => list(json.get(1..)?, b']', |it| value(it, depth)),
    }
}

#[inline(always)]
fn list<'a>(
    json: &'a [u8],
    close: u8,
    mut item: impl FnMut(&'a [u8]) -> Option<&'a [u8]>,
) -> Option<&'a [u8]> {
    let mut json = space(json);
    if json.first() == Some(&close) {
        return json.get(1..);
    }
    loop {
        match space(item(json)?).split_first()? {
            (b',', rest) => json = space(rest),
            (byte, rest) => return (*byte == close).then_some(rest),
        }
    }
}

#[inline(always)]
fn string(json: &[u8]) -> Option<&[u8]> {
    let mut json = json.strip_prefix(b"\"")?;
    loop {
        json = match plain(json) {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => rest,
            [b'\\', b'u', rest @ ..] if rest.get(..4)?.iter().all(u8::is_ascii_hexdigit) => rest,
            _ => return None,
        };
    }
}

/// Stops at a quote, a backslash or a control character. It tests eight bytes at once.
#[inline(always)]
fn plain(mut json: &[u8]) -> &[u8] {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    let below = |word: u64, limit| word.wrapping_sub(each(limit)) & !word & each(0x80);
    while let Some((word, rest)) = json.split_first_chunk() {
        let word = u64::from_le_bytes(*word);
        match below(word, b' ') | below(word ^ each(b'"'), 1) | below(word ^ each(b'\\'), 1) {
            0 => json = rest,
            stops => return json.get(stops.trailing_zeros() as usize / 8..).unwrap_or_default(),
        }
    }
    skip(json, |byte| !matches!(byte, ..b' ' | b'"' | b'\\'))
}

#[inline(always)]
fn number(json: &[u8]) -> Option<&[u8]> {
    let json = json.strip_prefix(b"-").unwrap_or(json);
    let mut json = json.strip_prefix(b"0").or_else(|| digits(json))?;
    if let [b'.', rest @ ..] = json {
        json = digits(rest)?;
    }
    match json {
        [b'e' | b'E', b'+' | b'-', rest @ ..] | [b'e' | b'E', rest @ ..] => digits(rest),
        _ => Some(json),
    }
}

fn digits(json: &[u8]) -> Option<&[u8]> {
    Some(skip(json, |byte| byte.is_ascii_digit())).filter(|rest| rest.len() < json.len())
}

fn colon(json: &[u8]) -> Option<&[u8]> {
    space(json).strip_prefix(b":").map(space)
}

fn space(json: &[u8]) -> &[u8] {
    skip(json, |byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'))
}

fn skip(mut json: &[u8], is_skipped: impl Fn(u8) -> bool) -> &[u8] {
    while let [byte, rest @ ..] = json
        && is_skipped(*byte)
    {
        json = rest;
    }
    json
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;
    use std::collections::BTreeMap;

    #[test]
    fn it_agrees_with_serde_after_any_change_of_one_byte() {
        let sample = r#" {"a" :[1,-0.5e+3, {"b":null},[],{ }],"long enough é":"\u00e9\ud800\n\\\"x","c":true,"d":false,"e":10E2} "#;
        for at in 0..sample.len() {
            for (byte, removed) in
                (0..=127).flat_map(|it| [(Some(it), 0), (Some(it), 1), (None, 1)])
            {
                let mut bytes = Vec::from(sample);
                bytes.splice(at..at + removed, byte);
                let Ok(json) = str::from_utf8(&bytes) else { continue };
                let wanted = serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok();
                let wanted = wanted.map(|it| it.into_iter().map(|(key, text)| (key, text.get())));
                let found = super::split(json).map(|it| {
                    it.into_iter().map(|(key, text)| (serde_json::from_str(key).unwrap(), text))
                });
                assert_eq!(
                    found.map(BTreeMap::from_iter),
                    wanted.map(BTreeMap::from_iter),
                    "{json}"
                );
            }
        }
    }

    #[test]
    fn it_refuses_deep_values() {
        assert_eq!(super::split(&r#"{"a":["#.repeat(100_000)), None);
    }
}
