//! The SQL statement that gives the last value of each key of a topic's table, without the deleted keys.
//!
//! The statement names only columns that the table has. It has the placeholder `{table}` before any name of a user.

use super::Table;
use crate::exact::{KEY_FIELD, Role};
use crate::item::{CANONICAL_KEY, GENERATION, GENERATIONS_PER_TOPIC, KAFKA_COLUMN, KIND};
use crate::schema::{Field, Kind};
use headwater_connector::{Json, json};

/// The statement is stored with the task's status, so a longer list of columns becomes `*`.
const LIST_BYTES_MAX: usize = 2048;
/// The hexadecimal digits before a key's content: a registry's id, or the schema in Connect's JSON.
const SCHEMA_PATTERN: &str = "^00.{8}|^7B22736368656D6122.*227061796C6F6164223A";

impl Table {
    /// The fact `current_rows`.
    pub fn current_rows(&self) -> Option<&Json> {
        let fact = || {
            let columns = Columns::new(&self.layout.row)?;
            Some(json!({"statement": columns.statement(), "is_cdc": columns.is_cdc()}))
        };
        self.layout.current_rows.get_or_init(fact).as_ref()
    }
}

struct Columns<'a> {
    row: &'a Field,
    kafka: &'a Field,
    /// The struct with the value's fields, and its path. That is `payload` in Connect's JSON with schemas.
    value: (&'a Field, String),
    /// No column begins with it, so it begins the statement's own names.
    prefix: String,
}

impl<'a> Columns<'a> {
    fn new(row: &'a Field) -> Option<Self> {
        let kafka = row.child(KAFKA_COLUMN).filter(|it| it.child("key").is_some())?;
        let payload = columns_of(row, "payload").find(|it| it.kind == Kind::Struct);
        let value = match payload.filter(|_| columns_of(row, "schema").next().is_some()) {
            Some(payload) => (payload, path("t", payload)),
            None => (row, "t".to_owned()),
        };
        let is_free = |prefix: &String| {
            !row.children.iter().any(|it| it.name.to_lowercase().starts_with(prefix))
        };
        let numbered = (2..=row.children.len() + 1).map(|it| format!("_row{it}_"));
        let prefix = ["_row_".to_owned()].into_iter().chain(numbered).find(is_free)?;
        Some(Self { row, kafka, value, prefix })
    }

    /// The column of a value's field that has this type.
    fn field(&self, name: &str, kind: Kind) -> Option<String> {
        let column = columns_of(self.value.0, name).find(|it| it.kind == kind)?;
        Some(path(&self.value.1, column))
    }

    /// The column `op` of Debezium's change events. Those of MongoDB have their documents as text.
    fn operation(&self) -> Option<String> {
        let has = |kind| ["before", "after"].iter().any(|it| self.field(it, kind).is_some());
        let has_source = self.field("source", Kind::Struct).is_some();
        self.field("op", Kind::String)
            .filter(|_| has(Kind::Struct) || has(Kind::String) && has_source)
    }

    /// The conditions for the field `__deleted`, which Debezium's transforms add.
    fn undeleted(&self) -> impl Iterator<Item = String> {
        [(Kind::String, "'true'"), (Kind::Boolean, "true")].into_iter().filter_map(|(kind, yes)| {
            Some(format!("{} IS DISTINCT FROM {yes}", self.field("__deleted", kind)?))
        })
    }

    fn is_cdc(&self) -> bool {
        self.operation().is_some() || self.undeleted().next().is_some()
    }

    fn statement(&self) -> String {
        let (p, key) = (&self.prefix, self.key());
        let generation = match self.kafka.child(GENERATION) {
            Some(_) => "coalesce(_kafka.generation, 0)",
            None => "0",
        };
        let mut conditions = vec![format!("{p}rank = 1")];
        match self.operation() {
            // A tombstone has no operation.
            Some(op) => conditions.push(format!("{op} <> 'd'")),
            None => conditions.extend([self.has_value()].into_iter().chain(self.undeleted())),
        }
        // A snapshot sends no deletes. So one into a new log replaces the rows of the earlier logs.
        let (mut start, mut refill) = (String::new(), String::new());
        let op = self.operation().or_else(|| self.field("__op", Kind::String));
        if let Some(op) = op.filter(|_| self.kafka.child(GENERATION).is_some()) {
            start = format!(
                "\n    min(_kafka.offset) OVER (PARTITION BY _kafka.partition, {generation}) AS {p}start,"
            );
            refill = format!(
                "\n    max(CASE WHEN {op} = 'r' AND {p}start = 0 THEN {p}generation ELSE 0 END) \
                 OVER (PARTITION BY _kafka.partition) AS {p}refill,"
            );
            conditions.push(format!("{p}generation >= {p}refill"));
        }
        let (after, columns) = match self.operation().and(self.field("after", Kind::Struct)) {
            // DuckDB expands only a struct that has a plain name.
            Some(after) => (format!(" {after} AS {p}after,"), format!("{p}after.*")),
            None => {
                let all = list(self.row.children.iter(), "", ", ");
                (String::new(), all.unwrap_or_else(|| "*".to_owned()))
            }
        };
        let conditions = conditions.join(" AND ");
        // A restore raises the generation of single partitions. So between partitions only a newer topic counts.
        format!(
            "WITH keyed AS (
  SELECT {key} AS {p}key,{start}
    {generation} AS {p}generation, *
  FROM {{table}} WHERE _kafka.key IS NOT NULL
), by_partition AS (
  SELECT row_number() OVER (PARTITION BY {p}key, _kafka.partition ORDER BY {p}generation DESC, _kafka.offset DESC) AS {p}age,{refill} *
  FROM keyed t
), by_key AS (
  SELECT row_number() OVER (PARTITION BY {p}key
    ORDER BY floor({p}generation / {GENERATIONS_PER_TOPIC}) DESC, _kafka.timestamp DESC, _kafka.partition DESC) AS {p}rank,{after} *
  FROM by_partition t WHERE {p}age = 1
)
SELECT {columns} FROM by_key t
WHERE {conditions}"
        )
    }

    /// The expression that is equal for the rows of one key.
    ///
    /// A row lacks its canonical key if it is older than that column, or if the registry was down. It then takes that of
    /// a row with the same bytes. A change event may also take that of a row with the same bytes after the schema.
    fn key(&self) -> String {
        let content = format!("regexp_replace(hex(_kafka.key), '{SCHEMA_PATTERN}', '')");
        if self.kafka.child(CANONICAL_KEY).is_some() {
            let key = format!("{KAFKA_COLUMN}.{CANONICAL_KEY}");
            // Outside CDC, another schema may be another type of key.
            let undecoded = match self.is_cdc() {
                true => format!("hex(max({key}) OVER (PARTITION BY {content})),\n      {content}"),
                false => "hex(_kafka.key)".to_owned(),
            };
            format!(
                "coalesce(hex({key}),
      hex(max({key}) OVER (PARTITION BY _kafka.key)),
      {undecoded})"
            )
        } else if self.kafka.child(GENERATION).is_none() && self.operation().is_some() {
            // No key was decoded yet. The keys of change events are never plain binary.
            content
        } else {
            "_kafka.key".to_owned()
        }
    }

    /// The condition for a row that is no tombstone. In a row without a kind, only the nulls show a tombstone.
    fn has_value(&self) -> String {
        let kind = self.kafka.child(KIND);
        // A table that was created with these fields has their ids in a row.
        let ids = ["headers", GENERATION].map(|it| self.kafka.child(it).map(|it| it.id));
        let first_new_id = match (kind, ids) {
            (Some(_), [Some(headers), Some(id)]) if id.checked_sub(headers) == Some(1) => {
                return "_kafka.kind IS DISTINCT FROM 'tombstone'".to_owned();
            }
            (Some(kind), _) => kind.id,
            (None, _) => i32::MAX,
        };
        let is_own =
            |it: &Field| it.name == KAFKA_COLUMN || Role::of(it).field() == Some(KEY_FIELD);
        let older = self.row.children.iter().filter(|it| !is_own(it) && it.id < first_new_id);
        let tests = list(older, " IS NOT NULL", " OR ").unwrap_or_else(|| {
            // Only DuckDB has a short form.
            let others = format!("NOT starts_with(c, '{}') AND c <> '_kafka'", self.prefix);
            format!("list_count([UNPACK(CAST(COLUMNS(lambda c: {others}) AS VARCHAR))]) > 0")
        });
        match (kind, tests.is_empty()) {
            (None, true) => "false".to_owned(),
            (None, false) => format!("({tests})"),
            (Some(_), true) => "_kafka.kind = 'value'".to_owned(),
            (Some(_), false) => format!("coalesce(_kafka.kind = 'value', {tests})"),
        }
    }
}

fn columns_of<'a>(parent: &'a Field, field: &str) -> impl Iterator<Item = &'a Field> {
    parent.children.iter().filter(move |it| Role::of(it) == Role::Values(field))
}

/// Joins the columns, each with `suffix`. Gives `None` if that is too long, or if a terminal could not show it.
fn list<'a>(
    columns: impl Iterator<Item = &'a Field>,
    suffix: &str,
    separator: &str,
) -> Option<String> {
    let text = Vec::from_iter(columns.map(|it| path("t", it) + suffix)).join(separator);
    Some(text).filter(|it| it.len() <= LIST_BYTES_MAX && !it.contains(char::is_control))
}

/// A keyword may follow a dot. Spark also refuses a quoted name there, which it would otherwise take for a string.
fn path(parent: &str, column: &Field) -> String {
    format!("{parent}.{}", quoted(&column.name))
}

/// A plain name has no quotes, because Spark's differ from the standard's.
fn quoted(name: &str) -> String {
    let is_plain = name.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}
