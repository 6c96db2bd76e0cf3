//! Describes the records of each captured table as a consumer gets them, also for a table without rows.
//!
//! The source gives the schemas. The worker sends a made-up insert and delete through the transforms, and reads no row.

use super::digest::DELETED;
use super::scan::Scan;
use super::transforms::{Transforms, sends_tombstones};
use crate::config::joined;
use crate::connector_config::{Checked, NAME};
use crate::plugins::Plugin;
use crate::task::retention::Tables;
use crate::task::{Pipeline, Runtime, bounded, hide_error};
use bytes::Bytes;
use headwater_connector::internal::TableSchemas;
use headwater_connector::{Data, Error, Json, Progress, Properties, Record, ScanTable, json};
use headwater_formats::json::{JsonCodec, JsonOptions};
use headwater_formats::{Decimal, Logical, Schema, SchemaBuilder, Type, Value};
use std::collections::BTreeSet;

/// The value of a padded field. It shows the field's name after the transforms.
const PADDED: &str = "0 ";

impl Runtime {
    /// The answer of `GET /connectors/NAME/tables`. It leaves out the fields of each topic that `may_read` rejects.
    pub async fn tables(
        &self,
        name: &str,
        mut config: Properties,
        may_read: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Json, Error> {
        config.insert(NAME.name.to_owned(), name.to_owned());
        let (shared, (config, _)) = (&self.0, self.0.read(&config)?);
        let Plugin::Source(source) = &config.plugin else {
            return Err(Error::fatal("only a source has tables"));
        };
        let (given, mut checked) = (config.own.given(), Checked::default());
        Transforms::new(given).map_err(Error::fatal)?;
        let own = shared.worker.with_own_registry(given);
        let pipeline = Pipeline::new(&shared.worker.properties, &own, true, &mut checked);
        let mut pipeline = pipeline.ok_or_else(|| Error::fatal(joined(&checked.errors)))?;
        let (topics, progress) = (Tables::new(&config), Progress::default());
        let mut scan = Scan::new(name, shared.store.read(name).await?, &progress, None);
        scan.topics = Some(&topics);
        let scanned = bounded(source.scan(&config.own, &scan)).await;
        scanned.map_err(|error| hide_error(&config.secrets, &error))?;
        let rule = topics.rules().await?;
        let creates_topics = shared.worker.creates_topics
            && !given.contains_key("producer.override.bootstrap.servers");
        let mut tables = Vec::new();
        for table in scan.into_tables() {
            let described = describe(&table, &mut pipeline, sends_tombstones(given));
            tables.push(match described {
                Ok((topic, mut records)) if may_read(&topic) => {
                    let new = Some(rule(&topic)).filter(|_| creates_topics).map(|it| {
                        json!({"partitions": it.partitions, "replicas": it.replication_factor, "configs": it.configs})
                    });
                    if let Json::Object(records) = &mut records {
                        records.extend([("topic".into(), topic.into()), ("new_topic".into(), new.into())]);
                    }
                    json!({"name": table.name, "records": records})
                }
                Ok((topic, _)) => {
                    json!({"name": table.name, "error": format!("you need READ on the topic {topic}")})
                }
                Err(error) => json!({"name": table.name, "error": config.secrets.hide(&error)}),
            });
        }
        let [keys, values] =
            pipeline.formats().map(|it| json!({"class": it.0, "has_schemas": it.1}));
        Ok(json!({"key_converter": keys, "value_converter": values, "tables": tables}))
    }
}

/// The topic of a table, and the facts about its records.
fn describe(
    table: &ScanTable,
    pipeline: &mut Pipeline,
    has_tombstones: bool,
) -> Result<(String, Json), String> {
    let none = || table.unreadable.as_deref().unwrap_or("its records have no fixed fields");
    let schemas = table.schemas.clone().ok_or_else(none)??;
    let key = schemas.key.clone().map_or(Data::NULL, |it| {
        let value = sample(&it, &schemas.padded);
        Data::new(it, value)
    });
    let mut send = |value| {
        let sent = pipeline.transform(Record::new(table.topic.clone(), key.clone(), value));
        sent.map_err(|fault| format!("a transform fails: {}", fault.message))
    };
    let insert = send(event(&schemas, "c", "after"))?.ok_or("a transform drops its records")?;
    let delete = send(event(&schemas, "d", "before"))?.map(|it| it.value);
    let has_tombstone = has_tombstones && send(Data::NULL)?.is_some();
    let is_envelope = ["before", "after", "op"].iter().all(|it| field(&insert.value, it).is_some());
    let row = field(&insert.value, "after").filter(|_| is_envelope).unwrap_or(insert.value);
    let is_flagged = |it: &Data| field(it, DELETED).is_some_and(|it| it.value == "true".into());
    let has_flag = delete.as_ref().is_some_and(is_flagged);
    let shows_deletes =
        has_tombstone || has_flag || delete.is_some_and(|it| is_envelope || it.value.is_null());
    let key_names = schemas.key.iter().flat_map(Schema::fields).map(|it| it.name().to_owned());
    let key_names = Vec::from_iter(key_names);
    let mut padded = BTreeSet::new();
    for data in [&insert.key, &row] {
        let names = data.schema.iter().flat_map(Schema::fields).map(|it| it.name().to_owned());
        padded
            .extend(names.filter(|it| field(data, it).is_some_and(|it| it.value == PADDED.into())));
    }
    padded.extend(key_names.first().filter(|_| insert.key.value == PADDED.into()).cloned());
    let mut differences = BTreeSet::from_iter(table.expected.iter().map(|it| it.1.as_str()));
    differences.extend((!shows_deletes).then_some(
        "no record shows a delete; set delete.tombstone.handling.mode=tombstone on the transform",
    ));
    let facts = json!({
        "names": schemas.names,
        "primary_key": key_names,
        "key": insert.key.schema.as_ref().map(as_json).transpose()?,
        "row": as_json(row.schema.as_ref().ok_or("a transform removes its schema")?)?,
        "is_envelope": is_envelope,
        "has_deleted_field": has_flag,
        "padded": padded,
        "placeholder": table.placeholder.as_deref(),
        "differences": differences,
    });
    Ok((insert.topic.to_string(), facts))
}

/// A change event whose field `image` has a row.
fn event(schemas: &TableSchemas, operation: &'static str, image: &str) -> Data {
    let value = |name: &str, schema: &Schema| match name {
        "op" => operation.into(),
        _ if name == image || name == "source" => sample(schema, &schemas.padded),
        _ if schema.kind() == Type::Struct => Value::Null,
        _ => sample(schema, &[]),
    };
    let values = schemas.envelope.fields().map(|it| value(it.name(), &it.schema()));
    Data::new(schemas.envelope.clone(), Value::Struct(values.collect()))
}

/// A value of a schema. The schemas of tables are not recursive.
fn sample(schema: &Schema, padded: &[String]) -> Value {
    match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { scale }), _) => Decimal::new(0, scale).ok().into(),
        (Some(Logical::Date), _) => Value::Date(0),
        (Some(Logical::Time), _) => Value::Time(0),
        (Some(Logical::Timestamp), _) => Value::Timestamp(0),
        (_, Type::Boolean) => false.into(),
        (_, Type::Int8) => Value::Int8(0),
        (_, Type::Int16) => Value::Int16(0),
        (_, Type::Int32) => Value::Int32(0),
        (_, Type::Int64) => Value::Int64(0),
        (_, Type::Float32) => Value::Float32(0.0),
        (_, Type::Float64) => Value::Float64(0.0),
        (_, Type::Bytes) => Value::Bytes(Bytes::from_static(&[0])),
        (_, Type::Array) => Value::Array(Vec::new()),
        (_, Type::Map) => Value::Map(Vec::new()),
        (_, Type::Struct) => Value::Struct(Vec::from_iter(schema.fields().map(|field| {
            let is_padded = padded.iter().any(|it| it == field.name());
            match field.schema() {
                _ if is_padded => PADDED.into(),
                // A transform may parse the text.
                own if own.kind() == Type::String && own.is_optional() => Value::Null,
                own => sample(&own, &[]),
            }
        }))),
        _ => "0".into(),
    }
}

fn field(data: &Data, name: &str) -> Option<Data> {
    let (field, Value::Struct(values)) = (data.schema.as_ref()?.field(name)?, &data.value) else {
        return None;
    };
    Some(Data::new(field.schema().into_owned(), values.get(field.index())?.clone()))
}

/// The schema as the JSON converter writes it. An empty array is a payload for any items.
fn as_json(schema: &Schema) -> Result<Json, String> {
    let (array, mut text) = (SchemaBuilder::array(schema.clone()).build(), Vec::new());
    let codec = array.map(|it| JsonCodec::new(&it, JsonOptions::default()));
    let written = codec.and_then(|it| it.encode_envelope(&Value::Array(Vec::new()), &mut text));
    written.map_err(|error| error.to_string())?;
    let envelope: Json = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
    Ok(envelope.pointer("/schema/items").cloned().unwrap_or_default())
}
