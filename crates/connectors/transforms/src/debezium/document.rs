//! `ExtractNewDocumentState`, which turns a change event of MongoDB into the document.

use super::bson::Reader;
use super::change::{self, DELETED, Extra, OnDelete, Rules};
use super::shape::{Gaps, Shape};
use super::{NAME_ADJUSTMENT, event_name};
use crate::cache::{Memo, Plans};
use crate::data::{Entries, Row, Side, at, entries, entry, field, put};
use crate::error::{Result, failure};
use crate::kafka::flatten::Flatten;
use crate::plugin::{Built, Transform, maybe_empty};
use headwater_connector::formats::{Schema, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Kind, Record, Setting, Settings};
use std::collections::BTreeSet;

const ARRAYS: Setting = Setting::text("array.encoding", "With document, items may differ in type.")
    .one_of(&["array", "document"])
    .or("array");
const FLATTEN: Setting =
    Setting::new("flatten.struct", Kind::Boolean, "Lifts nested fields to the top.").or("false");
const DELIMITER: Setting =
    Setting::text("flatten.struct.delimiter", "The text between flattened names.").or("_");
const WITH_ID: Setting = Setting::new(
    "delete.tombstone.handling.mode.rewrite-with-id",
    Kind::Boolean,
    "Whether a rewritten delete has the field _id.",
)
.or("false");
const REMOVED_AS_NULL: Setting = Setting::new(
    "removed.fields.as.null",
    Kind::Boolean,
    "Whether a top-level field that an update removes becomes null, so that a sink clears its column.",
)
.or("false");
pub(crate) const SETTINGS: &[Setting] = &[
    change::MODE,
    change::OLD_MODE,
    change::OLD_DROP,
    change::FIELDS,
    change::FIELDS_PREFIX,
    change::HEADERS,
    change::HEADERS_PREFIX,
    ARRAYS,
    FLATTEN,
    DELIMITER,
    WITH_ID,
    REMOVED_AS_NULL,
    NAME_ADJUSTMENT,
    Setting::ignored("replace.null.with.default"),
];

pub(super) const GAPS: Gaps =
    Gaps { null: Some(Type::String), empty_array: Some(Type::String), names_empty: false };
const ID: &str = "_id";

struct ExtractNewDocumentState {
    rules: Rules,
    reader: Reader,
    flatten: Option<(Flatten, String)>,
    with_id: bool,
    removed_as_null: bool,
    keys: Plans<(Row, usize)>,
    plans: Plans<Plan>,
    plans_made: u64,
    /// By the plan's number, which is 0 for a key, and the signature of the shape.
    schemas: Memo<(u64, Vec<u8>), Schema>,
}

struct Plan {
    number: u64,
    event: Row,
    before: Option<usize>,
    after: usize,
    /// The position of `updateDescription`, and in it those of the updated and the removed fields.
    update: [usize; 3],
    fields: Vec<Extra>,
    headers: Vec<Extra>,
}

pub(crate) fn build(settings: &Settings) -> Built {
    let delimiter = maybe_empty(settings, DELIMITER).unwrap_or_default();
    let flatten = || (Flatten::new(Side::Value, delimiter), delimiter.to_owned());
    let reader = Reader::new(settings.text(ARRAYS) == "document");
    Ok(Box::new(ExtractNewDocumentState {
        rules: Rules::new(settings)?,
        reader: reader.map_err(|it| Finding::new(ARRAYS.name, it))?,
        flatten: settings.flag(FLATTEN).then(flatten),
        with_id: settings.flag(WITH_ID),
        removed_as_null: settings.flag(REMOVED_AS_NULL),
        keys: Plans::default(),
        plans: Plans::default(),
        plans_made: 0,
        schemas: Memo::default(),
    }))
}

impl Transform for ExtractNewDocumentState {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let is_key = |schema: &&Schema| schema.name().is_some_and(|name| name.ends_with(".Key"));
        let Some(schema) = record.key.schema.as_ref().filter(is_key) else { return Ok(true) };
        let is_tombstone = record.value.value.is_null();
        if !is_tombstone && record.value.schema.as_ref().and_then(event_name).is_none() {
            return Ok(true);
        }
        let make = || Ok((Row::new(schema, true)?, field(schema, "id")?.index()));
        let (row, position) = self.keys.get(schema, make)?;
        let id = match at(row.open(&mut record.key.value)?, *position) {
            Value::String(json) => self.reader.read(json)?,
            other => return Err(failure!("the key's id is {}, not JSON", other.type_name())),
        };
        let goes_on = if is_tombstone {
            record.value = Data::NULL;
            self.rules.tombstone(&mut record.headers)
        } else {
            self.extract(record, &id)?
        };
        if !goes_on {
            return Ok(false);
        }
        let mut key = Value::Map(vec![(ByteString::from_static("id").into(), id)]);
        let shape = Shape::of(&mut key, GAPS)?;
        // Debezium names the structs in a key after the key's name, which is null.
        let make = || Ok(shape.fields("null", GAPS)?.build()?);
        record.key = Data::new(remembered(&mut self.schemas, 0, &shape, make)?, key);
        self.flatten.as_mut().map_or(Ok(true), |(flatten, _)| flatten.apply(record))
    }
}

impl ExtractNewDocumentState {
    /// Replaces the event by its document, and says whether the record goes on.
    fn extract(&mut self, record: &mut Record, id: &Value) -> Result<bool> {
        let Data { schema: Some(schema), value, .. } = &mut record.value else { return Ok(true) };
        let plan = self.plans.get(schema, || {
            self.plans_made += 1;
            Plan::new(schema, &self.rules, self.plans_made)
        })?;
        let event = plan.event.open(value)?;
        record.headers.extend(plan.headers.iter().map(|header| header.header(event)));
        let read = |value: &Value| match value {
            Value::String(json) => Ok(std::mem::take(entries(&mut self.reader.read(json)?)?)),
            Value::Null => Ok(Entries::new()),
            other => Err(failure!("the document is {}, not JSON", other.type_name())),
        };
        let add_id = |document: &mut Entries| {
            if entry(document, ID).is_null() {
                put(document, &ByteString::from_static(ID), id.clone());
            }
        };
        let [update, updated, removed] = plan.update;
        let (mut document, is_delete) = match (at(event, plan.after), at(event, update)) {
            (Value::Null, Value::Struct(update)) => {
                let mut document = read(at(update, updated))?;
                if let Value::Array(removed) = at(update, removed) {
                    let removed: BTreeSet<_> = removed.iter().map(Value::as_str).collect();
                    document.retain(|(name, _)| !removed.contains(&name.as_str()));
                }
                add_id(&mut document);
                if let Some((_, delimiter)) = &self.flatten {
                    for (name, _) in &mut document {
                        *name = name.as_str().unwrap_or_default().replace('.', delimiter).into();
                    }
                }
                (document, false)
            }
            (Value::Null, _) => match (self.rules.on_delete, plan.before) {
                (OnDelete::Drop, _) => return Ok(false),
                (OnDelete::Rewrite, Some(before)) => (read(at(event, before))?, true),
                _ => (Entries::new(), true),
            },
            (after, _) => (read(after)?, false),
        };
        if self.removed_as_null
            && let Value::Struct(update) = at(event, update)
            && let Value::Array(removed) = at(update, removed)
        {
            for name in removed.iter().filter_map(Value::as_str).filter(|it| !it.contains('.')) {
                // The document may be newer than the update, and have the field again.
                if entry(&document, name).is_null() {
                    put(&mut document, &name.into(), Value::Null);
                }
            }
        }
        if self.rules.on_delete == OnDelete::Rewrite {
            put(&mut document, &ByteString::from_static(DELETED), is_delete.into());
            if self.with_id {
                add_id(&mut document);
            }
        }
        if document.is_empty() {
            record.value = Data::NULL;
            return Ok(true);
        }
        let mut document = Value::Map(document);
        let shape = Shape::of(&mut document, GAPS)?;
        let result = remembered(&mut self.schemas, plan.number, &shape, || {
            let name = event_name(schema).unwrap_or_default();
            let mut result = shape.fields(name, GAPS)?.name(name);
            for extra in &plan.fields {
                result = result.field(&*extra.name, extra.schema.clone());
            }
            Ok(result.build()?)
        })?;
        if let Value::Struct(values) = &mut document {
            values.extend(plan.fields.iter().map(|field| field.value(event)));
        }
        record.value = Data::new(result, document);
        Ok(true)
    }
}

fn remembered(
    schemas: &mut Memo<(u64, Vec<u8>), Schema>,
    plan: u64,
    shape: &Shape,
    make: impl FnOnce() -> Result<Schema>,
) -> Result<Schema> {
    let key = (plan, shape.signature());
    let weight = Shape::weight(&key.1);
    schemas.get_or_make(key, weight, make)
}

impl Plan {
    fn new(event: &Schema, rules: &Rules, number: u64) -> Result<Self> {
        let (fields, headers) = rules.extras(event)?;
        let update = field(event, "updateDescription")?;
        let part = |name| field(&update.schema(), name).map(|part| part.index());
        Ok(Self {
            number,
            event: Row::new(event, false)?,
            before: event.field("before").map(|before| before.index()),
            after: field(event, "after")?.index(),
            update: [update.index(), part("updatedFields")?, part("removedFields")?],
            fields,
            headers,
        })
    }
}
