//! The handlers that apply change events.

use crate::documents::{ID, Parts, retain};
use crate::ids::Position;
use crate::settings::HANDLER;
use crate::statement::{Missing, Statement};
use headwater_connector::Settings;
use headwater_mongodb::parse;
use mongodb::bson::{Bson, Document, doc};

/// Debezium sends it for a large value that an update has not changed.
const UNAVAILABLE: &str = "__debezium_unavailable_value";
/// Its forms as text: itself, its bytes in JSON without a schema, in an array of UUIDs, and in an `hstore`.
const UNAVAILABLE_TEXTS: &[&str] = &[
    UNAVAILABLE,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];

/// The statements for an event, or the kind of an event for which there are none.
type Handled = Result<Vec<Statement>, String>;

pub(crate) enum Handler {
    /// MongoDB's own change events.
    ChangeStream,
    /// Debezium's events from MongoDB.
    Documents,
    /// Debezium's events from a relational database.
    Rows,
}

impl Handler {
    pub fn new(settings: &Settings) -> Option<Self> {
        Some(match settings.get(HANDLER)? {
            class if class.contains(".rdbms.") => Self::Rows,
            class if class.contains(".debezium.") => Self::Documents,
            _ => Self::ChangeStream,
        })
    }

    pub fn apply(
        &self,
        mut parts: Parts<'_>,
        position: &Position<'_>,
        removes_nulls: bool,
    ) -> Result<Handled, String> {
        let mut event = parts.value.take().unwrap_or_default();
        if matches!(self, Self::ChangeStream) {
            return change_stream(event);
        }
        let operation = match event.remove("op") {
            Some(Bson::String(it)) if matches!(it.as_str(), "c" | "r" | "u" | "d") => it,
            Some(Bson::String(it)) => {
                return Err(format!("the operation {it:.20} cannot be applied"));
            }
            None if event.contains_key("ddl") => return Ok(Err("ddl".to_owned())),
            None if event.is_empty() => return Ok(Ok(Vec::new())),
            _ => {
                return Err(
                    "the value has no op, so it is not a change event of Debezium".to_owned()
                );
            }
        };
        let key = if parts.has_key() { std::mem::take(parts.key()?) } else { Document::new() };
        match self {
            Self::Rows => Ok(Ok(vec![row(&operation, key, event, position, removes_nulls)?])),
            _ => Ok(Ok(document(&operation, &key, event)?)),
        }
    }
}

fn change_stream(mut event: Document) -> Result<Handled, String> {
    let operation = event.get_str("operationType").map(str::to_lowercase);
    let operation =
        operation.map_err(|_| "the value has no operationType, so it is not a change event")?;
    if !matches!(operation.as_str(), "insert" | "replace" | "update" | "delete") {
        return Ok(Err(operation));
    }
    let key = required(&mut event, "documentKey")?;
    Ok(Ok(match (operation.as_str(), take(&mut event, "fullDocument")?) {
        ("delete", _) => vec![Statement::Delete(key)],
        ("update", None) => update(&key, required(&mut event, "updateDescription")?)?,
        ("update", Some(whole)) => vec![Statement::Replace(key, whole, Missing::Skip)],
        (_, whole) => vec![Statement::Replace(
            key,
            whole.ok_or("the event has no fullDocument")?,
            Missing::Insert,
        )],
    }))
}

fn document(
    operation: &str,
    key: &Document,
    mut event: Document,
) -> Result<Vec<Statement>, String> {
    let id = key.get_str("id").map_err(|_| "the key has no string id")?;
    let filter = doc! {ID: parse::value(id).map_err(|it| format!("the key's id: {it}"))?};
    if operation == "d" {
        return Ok(vec![Statement::Delete(filter)]);
    }
    // Before version 2, Debezium sent the oplog's entry as a patch.
    match (take(&mut event, "after")?, take(&mut event, "patch")?) {
        (Some(whole), _) => Ok(vec![Statement::Replace(filter, whole, Missing::Insert)]),
        (None, Some(mut patch)) => {
            patch.remove("$v");
            if patch.contains_key(ID) {
                Ok(vec![Statement::Replace(filter, patch, Missing::Insert)])
            } else if !patch.is_empty() && patch.keys().all(|it| it == "$set" || it == "$unset") {
                Ok(vec![Statement::Update(filter, patch, Missing::Skip)])
            } else {
                Err("the patch has other parts than $set and $unset".to_owned())
            }
        }
        (None, None) if operation == "u" => {
            update(&filter, required(&mut event, "updateDescription")?)
        }
        (None, None) => Err("the event has no after".to_owned()),
    }
}

/// Applies an `updateDescription`. One update cannot both shorten an array and set its items.
fn update(filter: &Document, mut description: Document) -> Result<Vec<Statement>, String> {
    let set = take(&mut description, "updatedFields")?.unwrap_or_default();
    let paths = take(&mut description, "disambiguatedPaths")?.unwrap_or_default();
    let mut names = paths.values().filter_map(Bson::as_array).flatten().filter_map(Bson::as_str);
    let mut list = |name: &str| match description.remove(name) {
        Some(Bson::Array(items)) => Some(items),
        None | Some(Bson::Null) => Some(Vec::new()),
        Some(_) => None,
    };
    let removal = |path: &Bson| Some((path.as_str()?.to_owned(), Bson::from("")));
    let truncation = |array: &Bson| {
        let array = array.as_document()?;
        let size = array.get("newSize").or(array.get("size"))?;
        Some((
            array.get_str("field").ok()?.to_owned(),
            Bson::from(doc! {"$each": [], "$slice": size}),
        ))
    };
    let unset =
        list("removedFields").and_then(|it| it.iter().map(removal).collect::<Option<Document>>());
    let push = list("truncatedArrays")
        .and_then(|it| it.iter().map(truncation).collect::<Option<Document>>());
    let (Some(unset), Some(push), true) = (unset, push, description.is_empty()) else {
        return Err("updateDescription has a part that is unknown or not valid".to_owned());
    };
    if names.any(|name| name.contains('.')) {
        return Err("the update changes a field with a dot in its name: let the source send whole documents".to_owned());
    }
    let statement = |parts: Vec<(&str, Document)>| {
        let parts = parts.into_iter().filter(|it| !it.1.is_empty());
        let update: Document =
            parts.map(|(name, fields)| (name.to_owned(), fields.into())).collect();
        (!update.is_empty()).then(|| Statement::Update(filter.clone(), update, Missing::Skip))
    };
    Ok([vec![("$push", push)], vec![("$set", set), ("$unset", unset)]]
        .into_iter()
        .filter_map(statement)
        .collect())
}

/// The key's columns become `_id`. A table without a key has its rows found by all their old values.
fn row(
    operation: &str,
    key: Document,
    mut event: Document,
    position: &Position<'_>,
    removes_nulls: bool,
) -> Result<Statement, String> {
    let filter = match operation {
        _ if !key.is_empty() => doc! {ID: &key},
        "c" | "r" => doc! {ID: position.object_id()},
        _ => required(&mut event, "before")?,
    };
    if operation == "d" {
        return Ok(Statement::Delete(filter));
    }
    let after =
        required(&mut event, "after")?.into_iter().filter(|(name, _)| !key.contains_key(name));
    let mut after: Document = after.collect();
    if operation != "u" || !after.values().any(is_unavailable) {
        return Ok(Statement::Replace(filter, after, Missing::Insert));
    }
    retain(&mut after, |_, value| !is_unavailable(value));
    if after.keys().any(|name| name.contains('.')) {
        return Err("the update lacks a large value, and a column has a dot in its name: set REPLICA IDENTITY FULL".to_owned());
    }
    let (unset, set): (Document, Document) =
        after.into_iter().partition(|it| removes_nulls && it.1 == Bson::Null);
    Ok(Statement::Update(filter, doc! {"$set": set, "$unset": unset}, Missing::Insert))
}

fn is_unavailable(value: &Bson) -> bool {
    // An array of numbers has one number for each byte of the text.
    let number = |it: &Bson| match it {
        Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_) => {
            it.to_string().parse::<f64>().ok()
        }
        _ => None,
    };
    match value {
        Bson::String(text) => UNAVAILABLE_TEXTS.contains(&text.as_str()),
        Bson::Binary(it) => it.bytes == UNAVAILABLE.as_bytes(),
        Bson::Document(fields) => fields.contains_key(UNAVAILABLE),
        Bson::Array(items) => match items.as_slice() {
            [only] => is_unavailable(only),
            all => all.iter().map(number).eq(UNAVAILABLE.bytes().map(|it| Some(f64::from(it)))),
        },
        _ => false,
    }
}

/// Takes a document out of an event. A source with a schema sends it as JSON text.
fn take(event: &mut Document, name: &str) -> Result<Option<Document>, String> {
    match event.remove(name) {
        None | Some(Bson::Null) => Ok(None),
        Some(Bson::Document(document)) => Ok(Some(document)),
        Some(Bson::String(text)) => {
            parse::document(&text).map(Some).map_err(|it| format!("the event's {name}: {it}"))
        }
        Some(_) => Err(format!("the event's {name} is not a document")),
    }
}

fn required(event: &mut Document, name: &str) -> Result<Document, String> {
    take(event, name)?.filter(|it| !it.is_empty()).ok_or_else(|| format!("the event has no {name}"))
}
