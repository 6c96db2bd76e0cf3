//! Reads a file of tests. Each member must be known, and have its type.

use crate::expected::Expected;
use crate::{SeparateFiles, members};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::json::Json;
use headwater_sql_plan::Settings;
use headwater_streams::Header;
use std::fmt;
use std::io::Read;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 64 << 20;
const VARIANTS_MAX: usize = 1_000;

pub(crate) fn read_text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read it: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20));
    }
    headwater_types::text::decode(&bytes).map_err(|error| error.to_string())
}

fn read_json(file: &Path) -> Result<Json, String> {
    let text = read_text(file)?;
    let json =
        Json::parse_with_comments(&text).map_err(|error| format!("it is not JSON: {error}"))?;
    members::check_repeats(&text).map(|()| json)
}

/// Joins the three files to one test.
pub(crate) fn read_separate(files: &SeparateFiles<'_>) -> Result<Json, String> {
    let statements = Json::Array(vec![Json::String(read_text(files.statements)?)]);
    let mut members = vec![("statements".to_owned(), statements)];
    for (name, file) in [("inputs", files.inputs), ("outputs", Some(files.outputs))] {
        let Some(file) = file else { continue };
        let records = read_json(file).and_then(|root| match list(&root, name)? {
            [] => Err(format!(r#"expected an object with records: {{"{name}": [...]}}"#)),
            records => Ok(Json::Array(records.to_vec())),
        });
        members
            .push((name.to_owned(), records.map_err(|why| format!("{}: {why}", file.display()))?));
    }
    Ok(Json::Object(members))
}

/// The members of the file's list `tests`.
pub(crate) fn read_tests(file: &Path) -> Result<Vec<Json>, String> {
    let root = read_json(file)?;
    members::FILE.check(&root)?;
    match root.get("tests").and_then(Json::as_array) {
        Some([]) => Err(r#"its list "tests" is empty"#.to_owned()),
        Some(tests) => Ok(tests.to_vec()),
        None => Err(r#"expected an object with a list of tests: {"tests": [...]}"#.to_owned()),
    }
}

/// The texts for `{FORMAT}` and `{CONFIG}` in one run of a test.
#[derive(Clone, Default)]
pub(crate) struct Variant(Vec<(&'static str, String)>);

pub(crate) fn variants(test: &Json) -> Result<Vec<Variant>, String> {
    let mut all = vec![Variant::default()];
    for (member, mark) in [("format", "{FORMAT}"), ("config", "{CONFIG}")] {
        let choices = list(test, member)?;
        if all.len() * choices.len() > VARIANTS_MAX {
            return Err(format!(r#""format" and "config" give more than {VARIANTS_MAX} runs"#));
        }
        if !choices.is_empty() {
            let with =
                |old: &Variant, choice| Variant([&old.0[..], &[(mark, plain(choice))]].concat());
            all = all.iter().flat_map(|old| choices.iter().map(|it| with(old, it))).collect();
        }
    }
    Ok(all)
}

impl Variant {
    /// A copy of `json` with this run's texts in place of the marks.
    pub fn fill(&self, json: &Json) -> Json {
        match json {
            Json::String(text) => Json::String(
                self.0.iter().fold(text.clone(), |it, (mark, by)| it.replace(mark, by)),
            ),
            Json::Array(items) => Json::Array(items.iter().map(|item| self.fill(item)).collect()),
            Json::Object(members) => Json::Object(
                members.iter().map(|(name, it)| (name.clone(), self.fill(it))).collect(),
            ),
            other => other.clone(),
        }
    }
}

impl fmt::Display for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(_, text)| write!(f, "[{text}] "))
    }
}

/// One run of a test.
#[derive(Default)]
pub(crate) struct Case<'a> {
    pub is_enabled: bool,
    pub statements: Vec<&'a str>,
    pub settings: Settings,
    pub topics: &'a [Json],
    pub inputs: Vec<Record<'a>>,
    /// The inputs come only after the first push query has started.
    pub inputs_wait: bool,
    pub outputs: Option<Vec<Record<'a>>>,
    pub responses: &'a [Json],
    pub post: Option<&'a Json>,
    pub expected_error: Option<Expected<'a>>,
}

impl<'a> Case<'a> {
    pub fn parse(test: &'a Json) -> Result<Self, String> {
        members::TEST.check(test)?;
        let statements: Option<Vec<_>> =
            list(test, "statements")?.iter().map(Json::as_str).collect();
        let statements = statements.filter(|statements| !statements.is_empty());
        let properties = member(test, "properties", "an object", Json::as_object)?;
        let properties = properties.unwrap_or_default().iter();
        let records = |name| -> Result<Vec<Record<'a>>, String> {
            let records = list(test, name)?.iter().zip(1..);
            let place = |number, why| format!(r#"record {number} of "{name}": {why}"#);
            records
                .map(|(it, number)| Record::parse(it).map_err(|why| place(number, why)))
                .collect()
        };
        let wait = object(test, "inputConditions")?.map(|it| flag(it, "waitForActivePushQuery"));
        Ok(Self {
            is_enabled: flag(test, "enabled")?.unwrap_or(true),
            statements: statements.ok_or(r#"a test needs "statements", a list of texts"#)?,
            settings: properties.map(|(name, value)| (name.clone(), plain(value))).collect(),
            topics: list(test, "topics")?,
            inputs: records("inputs")?,
            inputs_wait: wait.transpose()?.flatten().unwrap_or(false),
            outputs: test.get("outputs").map(|_| records("outputs")).transpose()?,
            responses: list(test, "responses")?,
            post: object(test, "post")?,
            expected_error: expected_error(test)?,
        })
    }
}

fn expected_error(test: &Json) -> Result<Option<Expected<'_>>, String> {
    let of_rest_api = object(test, "expectedError")?;
    let Some(error) = object(test, "expectedException")?.or(of_rest_api) else { return Ok(None) };
    Ok(Some(Expected {
        class: text(error, "type")?.unwrap_or_default(),
        message: text(error, "message")?.unwrap_or_default(),
        is_of_rest_api: of_rest_api.is_some(),
    }))
}

/// An input or an expected output.
pub(crate) struct Record<'a> {
    pub topic: &'a str,
    pub key: &'a Json,
    pub value: &'a Json,
    pub timestamp: Option<i64>,
    pub headers: Option<Vec<Header>>,
    pub window: Option<Window>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Window {
    pub start: i64,
    pub end: i64,
    pub is_session: bool,
}

impl<'a> Record<'a> {
    fn parse(json: &'a Json) -> Result<Self, String> {
        static NULL: Json = Json::Null;
        let headers = member(json, "headers", "a list", Json::as_array)?;
        Ok(Self {
            topic: text(json, "topic")?.ok_or(r#"a record needs a "topic""#)?,
            key: json.get("key").unwrap_or(&NULL),
            value: json.get("value").unwrap_or(&NULL),
            timestamp: number(json, "timestamp")?,
            headers: headers.map(|headers| headers.iter().map(header).collect()).transpose()?,
            window: object(json, "window")?.map(window).transpose()?,
        })
    }
}

fn header(json: &Json) -> Result<Header, String> {
    let name = text(json, "KEY")?.or(text(json, "key")?).ok_or(r#"a header needs a "KEY""#)?;
    let Some(value) = text(json, "VALUE")?.or(text(json, "value")?) else {
        return Ok(Header::null(name));
    };
    let value =
        STANDARD.decode(value).map_err(|_| format!("the header {name} is not in Base64"))?;
    Ok(Header::new(name, value))
}

fn window(json: &Json) -> Result<Window, String> {
    let kind = text(json, "type")?.map(str::to_lowercase);
    match (number(json, "start")?, number(json, "end")?, kind.as_deref()) {
        (Some(start), Some(end), Some(kind @ ("time" | "session"))) => {
            Ok(Window { start, end, is_session: kind == "session" })
        }
        _ => Err(r#"a window needs "start", "end", and the "type" "time" or "session""#.to_owned()),
    }
}

/// A member of an object, read by `read`. A missing member and `null` give `None`.
fn member<'a, T>(
    json: &'a Json,
    name: &str,
    what: &str,
    read: impl FnOnce(&'a Json) -> Option<T>,
) -> Result<Option<T>, String> {
    if json.as_object().is_none() {
        return Err(format!("expected an object, but found {}", short(json)));
    }
    let Some(value) = json.get(name).filter(|value| !value.is_null()) else { return Ok(None) };
    read(value).map(Some).ok_or_else(|| format!(r#""{name}" must be {what}, not {}"#, short(value)))
}

pub(crate) fn list<'a>(json: &'a Json, name: &str) -> Result<&'a [Json], String> {
    member(json, name, "a list", Json::as_array).map(Option::unwrap_or_default)
}

pub(crate) fn object<'a>(json: &'a Json, name: &str) -> Result<Option<&'a Json>, String> {
    member(json, name, "an object", |it| it.as_object().map(|_| it))
}

pub(crate) fn text<'a>(json: &'a Json, name: &str) -> Result<Option<&'a str>, String> {
    member(json, name, "a text", Json::as_str)
}

pub(crate) fn flag(json: &Json, name: &str) -> Result<Option<bool>, String> {
    member(json, name, "true or false", Json::as_bool)
}

pub(crate) fn number<T: TryFrom<i64>>(json: &Json, name: &str) -> Result<Option<T>, String> {
    member(json, name, "a whole number", |it| it.as_i64()?.try_into().ok())
}

/// A text without its quotes, or else the JSON.
pub(crate) fn plain(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

/// The start of a text that may be too long for a line of the report.
pub(crate) fn short(text: impl fmt::Display) -> String {
    const CHARS_MAX: usize = 600;
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(CHARS_MAX) {
        text.replace_range(end.., "...");
    }
    text
}
