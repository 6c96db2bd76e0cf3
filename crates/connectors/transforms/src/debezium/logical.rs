//! `ByLogicalTableRouter` and its new name `ToLogicalTopicRouter`, which merge the topics of several tables.

use super::event_name;
use crate::cache::{Memo, Plans};
use crate::data::{Row, like, with_fields};
use crate::error::{Result, failure};
use crate::kafka::route::RegexRouter;
use crate::plugin::{Built, Transform};
use headwater_connector::formats::{Schema, SchemaBuilder, Type};
use headwater_connector::internal::Adjustment;
use headwater_connector::{ByteString, Finding, Kind, Record, Setting, Settings, Syntax};

const REGEX: Setting = Setting::text("topic.regex", "A regular expression for the whole topic.")
    .required()
    .of(Syntax::TopicPattern);
const REPLACEMENT: Setting =
    Setting::text("topic.replacement", "The new topic.").required().of(Syntax::TopicPart);
const UNIQUE: Setting = Setting::new(
    "key.enforce.uniqueness",
    Kind::Boolean,
    "The key gets a field for the old topic.",
)
.or("true");
const KEY_FIELD: Setting = Setting::text("key.field.name", "The name of that field.");
const BY_TABLE_KEY_FIELD: Setting = KEY_FIELD.or("__dbz__physicalTableIdentifier");
const TO_TOPIC_KEY_FIELD: Setting = KEY_FIELD.or("__dbz__sourceIdentifier");
const KEY_REGEX: Setting =
    Setting::text("key.field.regex", "A regular expression that changes the old topic for it.");
const KEY_REPLACEMENT: Setting = Setting::text("key.field.replacement", "The field's value.");
const ADJUSTMENT: Setting =
    Setting::text("schema.name.adjustment.mode", "Replaces what Avro does not allow in a name.")
        .one_of(&["none", "avro", "avro_unicode"])
        .or("none");
pub(crate) const BY_TABLE: &[Setting] = &table(BY_TABLE_KEY_FIELD);
pub(crate) const TO_TOPIC: &[Setting] = &table(TO_TOPIC_KEY_FIELD);

const fn table(key_field: Setting) -> [Setting; 8] {
    let cache = Setting::ignored("logical.*.cache.size");
    [REGEX, REPLACEMENT, UNIQUE, key_field, KEY_REGEX, KEY_REPLACEMENT, ADJUSTMENT, cache]
}

struct LogicalRouter {
    topics: RegexRouter,
    key_field: Option<String>,
    identifiers: Option<RegexRouter>,
    adjustment: Adjustment,
    /// The number of each schema that has come in, and its row.
    plans: Plans<(u64, Row)>,
    plans_made: u64,
    /// By that number, whether it is a key's, and the new topic.
    schemas: Memo<(u64, bool, ByteString), Schema>,
}

pub(crate) fn by_table(settings: &Settings) -> Built {
    build(settings, BY_TABLE_KEY_FIELD)
}

pub(crate) fn to_topic(settings: &Settings) -> Built {
    build(settings, TO_TOPIC_KEY_FIELD)
}

fn build(settings: &Settings, key_field: Setting) -> Built {
    let identifiers = match (settings.get(KEY_REGEX), settings.get(KEY_REPLACEMENT)) {
        (None, _) => None,
        (_, None) => return Err(Finding::new(KEY_REPLACEMENT.name, "key.field.regex needs it")),
        _ => Some(RegexRouter::new(settings, KEY_REGEX, KEY_REPLACEMENT)?),
    };
    Ok(Box::new(LogicalRouter {
        topics: RegexRouter::new(settings, REGEX, REPLACEMENT)?,
        key_field: settings.flag(UNIQUE).then(|| settings.text(key_field).to_owned()),
        identifiers,
        adjustment: Adjustment::new(settings.text(ADJUSTMENT)),
        plans: Plans::default(),
        plans_made: 0,
        schemas: Memo::default(),
    }))
}

impl Transform for LogicalRouter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Some(topic) = self.topics.rewrite(&record.topic).filter(|it| !it.is_empty()) else {
            return Ok(true);
        };
        let adjustment = self.adjustment;
        let name = |part: &str| adjustment.schema(&format!("{topic}.{part}"));
        let mut plan = |schema: &Schema| {
            self.plans_made += 1;
            Ok((self.plans_made, Row::new(schema, false)?))
        };
        if record.key.value.is_null() {
            record.key.schema = None;
        } else {
            let old =
                record.key.schema.as_ref().ok_or_else(|| failure!("the key has no schema"))?;
            let (number, row) = self.plans.get(old, || plan(old))?;
            let values = row.open(&mut record.key.value)?;
            if self.key_field.is_some() {
                let identifier = self.identifiers.as_mut().map(|it| it.route(&record.topic));
                values.push(identifier.unwrap_or_else(|| record.topic.clone()).into());
            }
            let make = || key(old, name("Key"), self.key_field.as_deref());
            let id = (*number, true, topic.clone());
            record.key.schema = Some(self.schemas.get_or_make(id, values.len(), make)?);
        }
        if let Some(old) = record.value.schema.as_ref().filter(|it| event_name(it).is_some())
            && !record.value.value.is_null()
        {
            let (number, _) = self.plans.get(old, || plan(old))?;
            let weight = old.field("after").map_or(0, |it| it.schema().fields().len());
            let make = || envelope(old, name("Envelope"), &name("Value"));
            let id = (*number, false, topic.clone());
            record.value.schema = Some(self.schemas.get_or_make(id, weight, make)?);
        }
        record.topic = topic;
        Ok(true)
    }
}

/// A struct without fields that is like `schema` in all but its name.
fn renamed(schema: &Schema, name: impl Into<String>) -> SchemaBuilder {
    let builder = like(schema, Type::Struct).name(name.into());
    if schema.is_optional() { builder.optional() } else { builder }
}

fn key(old: &Schema, name: String, key_field: Option<&str>) -> Result<Schema> {
    let mut key = with_fields(renamed(old, name), old.fields());
    if let Some(field) = key_field {
        key = key.field(field, SchemaBuilder::new(Type::String).build()?);
    }
    Ok(key.build()?)
}

fn envelope(old: &Schema, name: String, row_name: &str) -> Result<Schema> {
    let mut envelope = renamed(old, name);
    // Both fields share one row, so that Avro defines its type once.
    let row = old.field("before").or_else(|| old.field("after")).map(|it| it.schema());
    let row = row.filter(|row| row.kind() == Type::Struct);
    let row =
        row.map(|row| with_fields(renamed(&row, row_name), row.fields()).build()).transpose()?;
    for field in old.fields() {
        let row = row.clone().filter(|_| matches!(field.name(), "before" | "after"));
        envelope = envelope.field(field.name(), row.unwrap_or_else(|| field.schema().into_owned()));
    }
    Ok(envelope.build()?)
}
