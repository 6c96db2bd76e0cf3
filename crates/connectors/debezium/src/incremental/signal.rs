//! The settings for signals, and the meaning of one signal.

use super::plan::Wanted;
use super::topic::{self, Channel};
use headwater_connector::internal::Pattern;
use headwater_connector::{Json, Kind, Setting, Settings};

/// The longest `data` of a signal.
pub(super) const DATA_BYTES_MAX: usize = 64 << 10;

const COLLECTION: Setting = Setting::list(
    "signal.data.collection",
    "The full name of the table or collection whose inserts are signals, such as `execute-snapshot`.",
);
const CHUNK_SIZE: Setting = Setting::new(
    "incremental.snapshot.chunk.size",
    Kind::Int,
    "The most rows that one query of a signal's snapshot reads. A chunk also ends at 1 MiB.",
)
.between(1, i32::MAX as i64)
.or("1024");

/// The settings of a source that takes signals.
pub const SETTINGS: &[Setting] = &[
    COLLECTION,
    CHUNK_SIZE,
    topic::CHANNELS,
    topic::TOPIC,
    topic::SERVERS,
    topic::GROUP,
    topic::CONSUMER,
    Setting::ignored("signal.kafka.poll.timeout.ms"),
    Setting::ignored("signal.poll.interval.ms"),
    Setting::ignored("signal.emit.failure.*"),
    Setting::ignored("incremental.snapshot.allow.schema.changes"),
    Setting::ignored("incremental.snapshot.watermarking.strategy"),
    // The connector writes no watermarks.
    Setting::ignored("read.only"),
];

/// The values of [`SETTINGS`].
#[derive(Clone)]
pub struct Signals {
    channels: Vec<String>,
    pub(super) kafka: Option<Channel>,
    pub(super) chunk_size: usize,
}

impl Signals {
    /// Reads the settings.
    pub fn new(settings: &Settings) -> Self {
        let tables = settings.list(COLLECTION).into_iter().map(unquote);
        Self {
            channels: tables.filter(|_| topic::is_enabled(settings, "source")).collect(),
            kafka: Channel::new(settings),
            chunk_size: usize::try_from(settings.number(CHUNK_SIZE)).unwrap_or(1).max(1),
        }
    }

    /// The full names of the tables for signals, without quotes.
    pub fn channels(&self) -> &[String] {
        &self.channels
    }

    /// Whether the inserts into the table with this full name are signals.
    pub fn is_channel(&self, table: &str) -> bool {
        self.channels.iter().any(|own| own == table)
    }
}

/// A signal that asks for something.
#[derive(Debug)]
pub struct Signal {
    pub(super) id: String,
    pub(super) action: Action,
    /// The position after a signal from the topic.
    pub(super) position: Option<String>,
}

#[derive(Debug)]
pub(super) enum Action {
    Execute(Order),
    /// Without names, all snapshots stop.
    Stop(Vec<Name>),
    Pause,
    Resume,
}

/// The data of `execute-snapshot`.
#[derive(Debug)]
pub(super) struct Order {
    names: Vec<Name>,
    conditions: Vec<(Name, String)>,
    /// The sender has recreated the topics of these tables.
    is_recreated: bool,
}

impl Signal {
    pub(super) fn parse(id: &str, kind: &str, data: &str) -> Result<Option<Self>, String> {
        let action = match kind {
            "execute-snapshot" => Action::Execute(Order::parse(&object(data)?)?),
            "stop-snapshot" => Action::Stop(names(&object(data)?)?),
            "pause-snapshot" => Action::Pause,
            "resume-snapshot" => Action::Resume,
            "log" => {
                let data = object(data)?;
                let text = data.get("message").and_then(Json::as_str);
                tracing::info!(id, text, "a signal has arrived");
                return Ok(None);
            }
            // Debezium's own watermarks.
            "snapshot-window-open" | "snapshot-window-close" => return Ok(None),
            _ => {
                return Err(format!(
                    "its type '{kind}' is not execute-snapshot, stop-snapshot, pause-snapshot, resume-snapshot or log"
                ));
            }
        };
        Ok(Some(Self { id: id.to_owned(), action, position: None }))
    }

    /// Whether the sender has recreated the table's topic.
    pub(crate) fn has_recreated(&self, table: &str) -> bool {
        matches!(&self.action, Action::Execute(order)
            if order.is_recreated && order.names.iter().any(|it| it.has(table)))
    }
}

fn object(data: &str) -> Result<Json, String> {
    if data.len() > DATA_BYTES_MAX {
        return Err(format!("its data is longer than {DATA_BYTES_MAX} bytes"));
    }
    match serde_json::from_str(if data.trim().is_empty() { "{}" } else { data }) {
        Ok(object @ Json::Object(_)) => Ok(object),
        Ok(_) => Err("its data is not a JSON object".to_owned()),
        Err(error) => Err(format!("its data is not JSON: {error}")),
    }
}

fn list<'a>(data: &'a Json, field: &str) -> Result<&'a [Json], String> {
    match data.get(field) {
        None | Some(Json::Null) => Ok(&[]),
        Some(Json::Array(items)) => Ok(items),
        Some(_) => Err(format!("{field} must be a list")),
    }
}

fn names(data: &Json) -> Result<Vec<Name>, String> {
    let is_incremental =
        |kind: &Json| kind.as_str().is_some_and(|it| it.eq_ignore_ascii_case("incremental"));
    if !data.get("type").is_none_or(|kind| kind.is_null() || is_incremental(kind)) {
        return Err("the snapshot's type must be incremental".to_owned());
    }
    let items = list(data, "data-collections")?;
    let name = |item: &Json| item.as_str().map(|text| Name::new(text, Role::Table, items.len()));
    let names = items.iter().map(name).collect::<Option<_>>();
    names.ok_or_else(|| "data-collections must be a list of texts".to_owned())
}

impl Order {
    fn parse(data: &Json) -> Result<Self, String> {
        let names = names(data)?;
        if names.is_empty() {
            return Err("data-collections must name a table".to_owned());
        }
        // A condition under a mistyped or an old name would let all rows through.
        let mut fields = data.as_object().into_iter().flat_map(|fields| fields.keys());
        let is_mistyped = |field: &&String| {
            let small = field.to_lowercase();
            (small.contains("condition") || small == "filter") && *field != "additional-conditions"
        };
        if let Some(field) = fields.find(is_mistyped) {
            return Err(format!("{field} is unknown; use additional-conditions"));
        }
        let items = list(data, "additional-conditions")?;
        let condition = |item: &Json| {
            let text = |field| item.get(field).and_then(Json::as_str);
            let name = Name::new(text("data-collection")?, Role::Condition, items.len());
            Some((name, text("filter")?.to_owned()))
        };
        let conditions =
            items.iter().map(condition).collect::<Option<_>>().ok_or(
                "each of additional-conditions needs the texts data-collection and filter",
            )?;
        let is_recreated = data.get("topics-recreated").map_or(Some(false), Json::as_bool);
        let is_recreated = is_recreated.ok_or("topics-recreated must be true or false")?;
        Ok(Self { names, conditions, is_recreated })
    }

    /// The tables in the order of the signal's names. The first condition that names a table counts.
    pub(super) fn tables(&self, captured: &[String]) -> Result<Vec<Wanted>, String> {
        let mut left: Vec<_> = captured.iter().collect();
        let mut tables = Vec::new();
        for name in &self.names {
            tables.extend(left.extract_if(.., |table| name.has(table)));
        }
        if tables.is_empty() {
            return Err(self.unmatched(captured).unwrap_or_default());
        }
        let is_idle = |name: &Name| !tables.iter().any(|table| name.has(table));
        if let Some((name, _)) = self.conditions.iter().find(|(name, _)| is_idle(name)) {
            return Err(format!("the condition for '{}' fits none of its tables", name.text));
        }
        let wanted = |table: &String| {
            let found = self.conditions.iter().find(|(name, _)| name.has(table));
            let condition = found.map(|(_, it)| it.clone()).filter(|it| !it.trim().is_empty());
            Wanted { table: table.clone(), condition }
        };
        Ok(tables.into_iter().map(wanted).collect())
    }

    /// The complaint about the first name that has no table.
    pub(super) fn unmatched(&self, captured: &[String]) -> Option<String> {
        let name = self.names.iter().find(|name| !captured.iter().any(|table| name.has(table)))?;
        Some(format!("no captured table has the name '{}'; check the include lists", name.text))
    }
}

/// Debezium matches the names of conditions in any case, and other names exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Table,
    Condition,
}

/// The full name of a table, with or without quotes, or a regular expression for such names.
#[derive(Debug)]
pub(super) struct Name {
    text: String,
    unquoted: String,
    role: Role,
    pattern: Option<Pattern>,
}

impl Name {
    /// `count` is the length of the name's list.
    fn new(text: &str, role: Role, count: usize) -> Self {
        let (text, flags) = (text.trim(), if role == Role::Condition { "is" } else { "s" });
        let pattern = Pattern::whole_among(count, flags, text).ok();
        Self { text: text.to_owned(), unquoted: unquote(text), role, pattern }
    }

    pub(super) fn has(&self, table: &str) -> bool {
        // A condition hides rows.
        let matches =
            if self.role == Role::Condition { Pattern::may_match } else { Pattern::matches };
        table == self.text
            || table == self.unquoted
            || self.pattern.as_ref().is_some_and(|it| matches(it, table))
    }
}

/// Removes the quotes of PostgreSQL or MySQL around the parts of a name. A doubled quote stands for itself.
fn unquote(name: &str) -> String {
    let (mut out, mut open) = (String::new(), None);
    let mut letters = name.chars().peekable();
    while let Some(letter) = letters.next() {
        match open {
            None if matches!(letter, '"' | '`') && (out.is_empty() || out.ends_with('.')) => {
                open = Some(letter);
            }
            Some(quote) if letter == quote && letters.next_if_eq(&quote).is_none() => open = None,
            _ => out.push(letter),
        }
    }
    out
}
