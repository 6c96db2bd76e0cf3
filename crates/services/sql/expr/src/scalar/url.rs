//! Functions of URLs. They take a URL apart as `java.net.URI` does, and never normalise it.

use super::Result;
use crate::{Category, Functions, check_bytes};
use headwater_formats::Value;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters that a form escapes, and the space, which becomes a plus.
const FORM: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');

type Part = for<'a> fn(&Url<'a>) -> Option<&'a str>;

const PARTS: [(&str, Part, &str); 5] = [
    ("URL_EXTRACT_PROTOCOL", |url| url.scheme, "Returns the scheme of a URL, such as https."),
    ("URL_EXTRACT_HOST", |url| Some(url.server()?.0), "Returns the host of a URL."),
    ("URL_EXTRACT_PATH", |url| url.path, "Returns the decoded path of a URL."),
    ("URL_EXTRACT_QUERY", |url| url.query, "Returns the decoded part of a URL after the ?."),
    ("URL_EXTRACT_FRAGMENT", |url| url.fragment, "Returns the decoded part of a URL after the #."),
];

pub(super) fn register(f: &mut Functions) {
    for (name, part, description) in PARTS {
        f.define(name, Category::Url, description).scalar("(url STRING) -> STRING", move |a| {
            Ok(part(&Url::new(a.str(0)?)?).map(decode).into())
        });
    }
    f.define("URL_EXTRACT_PORT", Category::Url, "Returns the port of a URL, if it names one.")
        .scalar("(url STRING) -> INT", |a| {
            Ok(Url::new(a.str(0)?)?.server().and_then(|(_, port)| port).into())
        });
    f.define("URL_EXTRACT_PARAMETER", Category::Url, "Returns the first value of a parameter.")
        .scalar("(url STRING, name STRING) -> STRING", |a| {
            let (url, wanted) = (Url::new(a.str(0)?)?, a.str(1)?);
            let pairs = url.query.into_iter().flat_map(|query| query.split('&'));
            let mut pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
            Ok(pairs.find(|(name, _)| decode(name) == wanted).map(|(_, it)| decode(it)).into())
        });
    f.define("URL_ENCODE_PARAM", Category::Url, "Escapes a text for use in the query of a URL.")
        .scalar("(text STRING) -> STRING", |a| {
            let parts = utf8_percent_encode(a.str(0)?, FORM);
            check_bytes(parts.clone().map(str::len).sum())?;
            Ok(parts.to_string().replace(' ', "+").into())
        });
    f.define("URL_DECODE_PARAM", Category::Url, "Undoes URL_ENCODE_PARAM.")
        .scalar("(text STRING) -> STRING", |a| {
            Ok(Value::from(decode(&with_valid_escapes(a.str(0)?)?.replace('+', " "))))
        });
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into()
}

fn with_valid_escapes(text: &str) -> Result<&str> {
    let is_escape = |it: &str| it.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.split('%').skip(1).all(is_escape);
    if is_valid { Ok(text) } else { Err("a % needs two hexadecimal digits after it".into()) }
}

#[derive(Default)]
struct Url<'a> {
    scheme: Option<&'a str>,
    authority: Option<&'a str>,
    path: Option<&'a str>,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

impl<'a> Url<'a> {
    fn new(text: &'a str) -> Result<Self> {
        let is_illegal =
            |it: char| it.is_control() || it.is_whitespace() || "\"<>\\^`{|}".contains(it);
        if with_valid_escapes(text)?.contains(is_illegal) || text.matches('#').count() > 1 {
            return Err("the URL has a character that needs an escape".into());
        }
        let cut =
            |text: &'a str, at| text.split_once(at).map_or((text, None), |(x, y)| (x, Some(y)));
        let (mut rest, fragment) = cut(text, '#');
        let mut url = Self { fragment, ..Self::default() };
        if let Some((scheme, after)) = rest.split_once(':').filter(|it| !it.0.contains(['/', '?']))
        {
            let is_legal = |it: char| it.is_ascii_alphanumeric() || "+-.".contains(it);
            let starts_well = scheme.starts_with(|it: char| it.is_ascii_alphabetic());
            if !starts_well || !scheme.chars().all(is_legal) || after.is_empty() {
                return Err("the URL does not start with a scheme such as https://".into());
            }
            (url.scheme, rest) = (Some(scheme), after);
            // An address such as mailto:a@b has no further parts.
            if !rest.starts_with('/') {
                return Ok(url);
            }
        }
        (rest, url.query) = cut(rest, '?');
        if let Some(after) = rest.strip_prefix("//") {
            let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
            (url.authority, rest) = (Some(authority), path);
        }
        url.path = Some(rest);
        Ok(url)
    }

    /// The host and the port, if the authority has that form.
    fn server(&self) -> Option<(&'a str, Option<i32>)> {
        let server = self.authority?.rsplit('@').next()?;
        let split = server.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
        let (host, port) = split.unwrap_or((server, ""));
        let is_valid = !host.is_empty() && port.bytes().all(|it| it.is_ascii_digit());
        is_valid.then(|| (host, port.parse().ok()))
    }
}
