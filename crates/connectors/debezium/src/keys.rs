//! Remembers the schemas that each table's key has had. It does no I/O.
//!
//! A converter may write the schema or its id into a key. So a migration from `int` to `bigint` would move each row to
//! another partition, and a consumer could read the row's older record last. Each record therefore carries its key in
//! the earlier schemas too, and the worker chooses the partition by the first of them.

use crate::gaps::load_field;
use crate::settings::Common;
use headwater_connector::{Data, Error, Json};
use headwater_formats::json::{EnvelopeReader, JsonCodec, JsonOptions};
use headwater_formats::{FormatError, Schema, SchemaBuilder, Type, Value};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The offset's field. Its first line is the version. Each further line has the ids of some tables, and then their
/// keys' schemas from the oldest on, each after a tab. A schema is an envelope of `JsonConverter` without names.
const FIELD: &str = "headwater_keys";
const VERSION: &str = "1";
/// A table's id is the start of its name's hash, in hexadecimal digits.
const ID_DIGITS: usize = 12;
/// Each batch carries the offset. Further tables are partitioned by their current keys.
const TEXT_BYTES_MAX: usize = 32 << 10;

/// The history of the keys of one task.
#[derive(Default)]
pub struct KeySchemas(Mutex<History>);

#[derive(Default)]
struct History {
    is_enabled: bool,
    /// The stored offset had the field.
    was_stored: bool,
    /// The distinct lists of schemas, as they are stored.
    lists: Vec<String>,
    /// By a table's id, the place of its list.
    tables: BTreeMap<String, usize>,
    /// The stored form, if it is up to date.
    text: Option<String>,
}

impl KeySchemas {
    /// Continues with the history in the stored offset.
    pub fn load(&self, common: &Common, offset: Option<&Json>) -> Result<(), Error> {
        if common.partitions_by_first_key {
            *self.0.lock() = History { is_enabled: true, ..History::load(offset)? };
        }
        Ok(())
    }

    /// Whether the history is needed, and the stored offset had none. The source must then describe each table's key
    /// before it sends a record.
    pub fn is_new(&self) -> bool {
        let history = self.0.lock();
        history.is_enabled && !history.was_stored
    }

    /// Whether the table's rows keep their partitions when the key's schema changes.
    pub fn has(&self, table: &str) -> bool {
        self.0.lock().tables.contains_key(&id(table))
    }

    /// Makes room if the history is nearly full, by forgetting the tables that are no longer `captured`.
    pub fn trim(&self, captured: impl Iterator<Item = impl AsRef<str>>) {
        let mut history = self.0.lock();
        if history.bytes() < TEXT_BYTES_MAX / 4 * 3 {
            return;
        }
        let ids: BTreeSet<_> = captured.map(|it| id(it.as_ref())).collect();
        let (tables, lists) =
            (std::mem::take(&mut history.tables), std::mem::take(&mut history.lists));
        history.text = None;
        for (id, place) in tables.into_iter().filter(|it| ids.contains(&it.0)) {
            history.insert(id, lists.get(place).cloned().unwrap_or_default());
        }
    }

    /// The source passes each offset through this method.
    pub fn store(&self, offset: &mut Json) {
        let mut history = self.0.lock();
        if let Some(fields) = offset.as_object_mut().filter(|_| history.is_enabled) {
            fields.insert(FIELD.to_owned(), history.text().into());
        }
    }

    /// Notes a schema of the table's key. If it has had others, this returns all that can hold its values, from the
    /// oldest on and with today's names.
    pub(crate) fn note(&self, table: &str, key: &Schema) -> Result<Vec<Schema>, Error> {
        let mut history = self.0.lock();
        if !history.is_enabled {
            return Ok(Vec::new());
        }
        let (id, own) = (id(table), encode(key)?);
        let list = history.tables.get(&id).and_then(|it| history.lists.get(*it));
        let list = list.cloned().unwrap_or_default();
        let known = || list.split('\t').skip(1);
        if known().all(|it| it != own) {
            history.insert(id, format!("{list}\t{own}"));
        }
        // The key may have returned to an earlier schema, so the later ones need their tombstones too.
        let form =
            |it: &str| if it == own { Some(key.clone()) } else { with_names(&decode(it)?, key) };
        let all: Vec<_> = known().filter_map(form).collect();
        Ok(if all.iter().all(|it| it == key) { Vec::new() } else { all })
    }
}

impl History {
    fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let parse = |text: &str| {
            let (mut lines, mut history) = (text.lines(), Self::default());
            lines.next().filter(|it| *it == VERSION)?;
            for line in lines {
                let (ids, list) = line.split_at_checked(line.find('\t')?)?;
                let (ids, []) = ids.as_bytes().as_chunks::<ID_DIGITS>() else { return None };
                list.split('\t').skip(1).try_for_each(|it| decode(it).map(drop))?;
                for id in ids {
                    history.tables.insert(str::from_utf8(id).ok()?.to_owned(), history.lists.len());
                }
                history.lists.push(list.to_owned());
            }
            Some(Self { was_stored: true, ..history })
        };
        load_field(offset, FIELD, parse).map(Option::unwrap_or_default)
    }

    fn bytes(&self) -> usize {
        let lists: usize = self.lists.iter().map(|it| it.len() + 1).sum();
        VERSION.len() + lists + self.tables.len() * ID_DIGITS
    }

    fn insert(&mut self, id: String, list: String) {
        let place = self.lists.iter().position(|it| *it == list);
        let more = place.map_or(list.len() + 1, |_| 0)
            + if self.tables.contains_key(&id) { 0 } else { ID_DIGITS };
        if self.bytes() + more <= TEXT_BYTES_MAX {
            self.tables.insert(id, place.unwrap_or(self.lists.len()));
            self.lists.extend(place.is_none().then_some(list));
            self.text = None;
        }
    }

    fn text(&mut self) -> &str {
        self.text.get_or_insert_with(|| {
            let mut text = VERSION.to_owned();
            for (place, list) in self.lists.iter().enumerate() {
                let tables = self.tables.iter().filter(|it| *it.1 == place);
                let ids = String::from_iter(tables.map(|it| it.0.as_str()));
                if !ids.is_empty() {
                    text += &format!("\n{ids}{list}");
                }
            }
            text
        })
    }
}

/// Checks the history in an offset that a person wants to store.
pub(crate) fn check_offset(offset: &Json) -> Result<(), Error> {
    History::load(Some(offset)).map(drop)
}

/// Whether a column's values mean the same under both schemas, if they fit.
pub fn is_convertible(one: &Schema, other: &Schema) -> bool {
    let is_integer =
        |it: &Schema| matches!(it.kind(), Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64);
    (one.name(), one.parameter("scale")) == (other.name(), other.parameter("scale"))
        && (one.kind() == other.kind() || (is_integer(one) && is_integer(other)))
}

/// The key under an earlier schema, if its values fit.
pub(crate) fn convert(key: &Value, schema: &Schema) -> Option<Data> {
    let Value::Struct(values) = key else { return None };
    let convert = |(value, kind): (&Value, Type)| match (value.as_i64(), kind) {
        (Some(number), Type::Int8) => number.try_into().ok().map(Value::Int8),
        (Some(number), Type::Int16) => number.try_into().ok().map(Value::Int16),
        (Some(number), Type::Int32) => number.try_into().ok().map(Value::Int32),
        (Some(number), Type::Int64) => Some(Value::Int64(number)),
        _ => Some(value.clone()),
    };
    let kinds = schema.fields().map(|it| it.schema().kind());
    let key = Value::Struct(values.iter().zip(kinds).map(convert).collect::<Option<_>>()?);
    schema.check(&key).is_ok().then(|| Data::new(schema.clone(), key))
}

fn id(table: &str) -> String {
    let hash = u128::from_be_bytes(Md5::digest(table.as_bytes()).into());
    format!("{:0ID_DIGITS$x}", hash >> (128 - 4 * ID_DIGITS))
}

/// Without their names, the keys of most tables are equal.
fn encode(key: &Schema) -> Result<String, FormatError> {
    let fields = key.fields().fold(SchemaBuilder::new(Type::Struct), |all, it| {
        all.field(it.index().to_string(), it.schema().into_owned())
    });
    let mut out = Vec::new();
    JsonCodec::new(&fields.optional().build()?, JsonOptions::default())
        .encode_envelope(&Value::Null, &mut out)?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

fn decode(text: &str) -> Option<Schema> {
    EnvelopeReader::new(JsonOptions::default()).decode(&text.to_owned().into()).ok()?.0
}

fn with_names(earlier: &Schema, now: &Schema) -> Option<Schema> {
    if earlier.fields().len() != now.fields().len() {
        return None;
    }
    let mut key = SchemaBuilder::new(Type::Struct).name(now.name()?);
    for (then, now) in earlier.fields().zip(now.fields()) {
        let schema = Some(then.schema()).filter(|it| is_convertible(it, &now.schema()))?;
        key = key.field(now.name(), schema.into_owned());
    }
    key.build().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::COMMON;
    use headwater_connector::{Settings, json};

    fn key(id: SchemaBuilder) -> Schema {
        let key = SchemaBuilder::new(Type::Struct).name("Key");
        key.field("id", id.build().unwrap()).build().unwrap()
    }

    fn restart(keys: &KeySchemas) -> (KeySchemas, Json) {
        let given = [("topic.prefix".to_owned(), "shop".to_owned())].into();
        let common = Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap();
        let (next, mut offset) = (KeySchemas::default(), json!({}));
        keys.store(&mut offset);
        next.load(&common, Some(&offset)).unwrap();
        (next, offset)
    }

    #[test]
    fn a_key_has_each_earlier_form_that_fits() {
        let small = key(SchemaBuilder::new(Type::Int16).default_value(Value::Int16(0)).doc("a\tb"));
        let [text, int, long] =
            [Type::String, Type::Int32, Type::Int64].map(|it| key(SchemaBuilder::new(it)));
        let mut keys = KeySchemas::default();
        for schema in [&small, &text, &int, &long] {
            keys = restart(&keys).0;
            keys.note("s.a", schema).unwrap();
        }
        let earlier = keys.note("s.a", &long).unwrap();
        assert_eq!(earlier, [small.clone(), int, long.clone()]);
        assert_eq!(keys.note("s.a", &small).unwrap(), earlier);
        assert_eq!(keys.note("s.a", &text).unwrap(), []);
        assert_eq!(keys.note("s.b", &long).unwrap(), []);
        let forms = |id: i64| {
            let key = Value::Struct(vec![id.into()]);
            Vec::from_iter(earlier.iter().filter_map(|it| convert(&key, it)).map(|it| it.value))
        };
        assert_eq!(
            forms(7),
            [Value::Int16(7), Value::Int32(7), Value::Int64(7)].map(|it| Value::Struct(vec![it]))
        );
        assert_eq!([forms(1 << 20).len(), forms(1 << 40).len()], [2, 1]);
    }

    #[test]
    fn the_stored_form_is_fixed_and_bounded() {
        let (keys, int) = (restart(&KeySchemas::default()).0, key(SchemaBuilder::new(Type::Int32)));
        keys.note("a", &int).unwrap();
        let schema = r#"{"schema":{"type":"struct","fields":[{"type":"int32","optional":false,"field":"0"}],"optional":true},"payload":null}"#;
        assert_eq!(restart(&keys).1[FIELD], format!("1\n0cc175b9c0f1\t{schema}"));
        for text in ["2", "1\n0cc175b9c0f1", "1\n0cc175b9c0f1\t{}", &format!("1\n0c\t{schema}")] {
            assert!(check_offset(&json!({FIELD: text})).is_err(), "{text}");
        }
        (0..3000).for_each(|it| drop(keys.note(&format!("t{it}"), &int)));
        let (keys, offset) = restart(&keys);
        assert!(offset[FIELD].as_str().unwrap().len() <= TEXT_BYTES_MAX);
        assert!(keys.has("t2500") && !keys.has("t2999"));
        keys.trim(["t7"].into_iter());
        keys.note("t2999", &int).unwrap();
        assert_eq!(["t7", "t8", "t2999"].map(|it| restart(&keys).0.has(it)), [true, false, true]);
    }
}
