//! The way of one record through the transforms and the converters.

use super::environment::below;
use super::guard::Guard;
use super::registry;
use crate::connector_config::Checked;
use crate::convert::{
    ConvertError, Converter, HeaderConverter, KeyDecoder, Part, for_reading, would_change,
};
use crate::iceberg::is_managed;
use bytes::Bytes;
use headwater_connector::{ByteString, Data, Finding, Header, Origin, Properties, Record};
use headwater_formats::{Value, lossy_utf8};
use headwater_transforms::Chain;
use std::sync::Arc;

const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const SIMPLE: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";

/// A step has failed for one record.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    /// Java's name of the step.
    pub stage: &'static str,
    pub class: String,
    pub message: String,
    /// The record is not at fault, so it is never skipped.
    pub is_transient: bool,
}

/// A converter with its place in the pipeline.
struct Step<C> {
    converter: C,
    stage: &'static str,
    class: String,
    /// The converter may have the worker's login to a registry.
    is_privileged: bool,
}

impl<C> Step<C> {
    /// As in Java, a connector's settings for a converter count only if it also names the class.
    fn new(
        (name, stage, default): (&str, &'static str, &str),
        (worker, config): (&Properties, &Properties),
        checked: &mut Checked,
        new: impl FnOnce(&str, &Properties) -> Result<C, Vec<Finding>>,
    ) -> Option<Self> {
        let prefix = format!("{name}.");
        let class_in = |properties: &Properties| {
            properties.get(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
        };
        let (class, mut properties, origin) = match class_in(config) {
            Some(class) => {
                let own = below(config, &prefix);
                let unknown = crate::convert::warnings(&class, &own).into_iter();
                checked.warnings.extend(unknown.map(|it| it.below(&prefix)));
                (class, own, registry::Origin::Connector)
            }
            None => {
                let class = class_in(worker).unwrap_or_else(|| default.to_owned());
                (class, below(worker, &prefix), registry::Origin::Worker)
            }
        };
        let is_privileged = registry::inherit(worker, &mut properties, origin)
            || origin == registry::Origin::Worker;
        if origin == registry::Origin::Worker {
            let message = format!("it is ignored unless the connector also sets {name}");
            for (setting, value) in below(config, &prefix) {
                let mut finding = Finding::new(&setting, &message).below(&prefix);
                finding.is_ineffective = would_change(&class, &properties, &setting, &value);
                checked.warnings.push(finding);
            }
        }
        let converter = new(&class, &properties).map_err(|mut findings| {
            for finding in &mut findings {
                finding.name = match finding.name.as_str() {
                    "" => name.to_owned(),
                    full if full.starts_with(name) => continue,
                    own => format!("{prefix}{own}"),
                };
            }
            findings
        });
        Some(Self { converter: checked.keep(converter)?, stage, class, is_privileged })
    }

    fn fault(&self, error: &ConvertError) -> Fault {
        let (class, message) = (self.class.clone(), error.to_string());
        Fault { stage: self.stage, class, message, is_transient: error.is_transient() }
    }
}

/// The bytes of one record. The next record uses the buffers again.
#[derive(Default)]
pub(super) struct Encoded {
    key: (bool, Vec<u8>),
    value: (bool, Vec<u8>),
    headers: Vec<(ByteString, Option<Vec<u8>>)>,
    /// The headers of a template, while `headers` holds exactly their bytes.
    shared: Option<Arc<[Header]>>,
}

impl Encoded {
    pub fn bytes(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + value.as_ref().map_or(0, Vec::len));
        self.key.1.len() + self.value.1.len() + headers.sum::<usize>()
    }

    pub fn headers(&self) -> Vec<headwater_producer::Header<'_>> {
        let headers = self.headers.iter().map(|(name, value)| headwater_producer::Header {
            key: name.as_bytes(),
            value: value.as_deref(),
        });
        headers.collect()
    }

    pub fn record<'a>(
        &'a self,
        record: &'a Record,
        headers: &'a [headwater_producer::Header<'a>],
    ) -> headwater_producer::Record<'a> {
        headwater_producer::Record {
            topic: &record.topic,
            partition: record.partition,
            key: self.key.0.then_some(&self.key.1),
            value: self.value.0.then_some(&self.value.1),
            headers,
            timestamp_ms: record.timestamp.filter(|it| *it >= 0),
        }
    }
}

pub(crate) struct Pipeline {
    key: Step<Converter>,
    value: Step<Converter>,
    header: Step<HeaderConverter>,
    chain: Chain,
    /// Only the connector of a topic's table has it.
    keys: Option<KeyDecoder>,
}

impl Pipeline {
    pub fn new(
        worker: &Properties,
        config: &Properties,
        is_source: bool,
        checked: &mut Checked,
    ) -> Option<Self> {
        let both = (worker, config);
        let converter = |class: &str, own: &Properties, part| match is_source {
            true => Converter::new(class, own, part),
            false => Converter::new(class, &for_reading(own), part),
        };
        let key =
            Step::new(("key.converter", "KEY_CONVERTER", JSON), both, checked, |class, own| {
                converter(class, own, Part::Key)
            });
        let names = ("value.converter", "VALUE_CONVERTER", JSON);
        let value =
            Step::new(names, both, checked, |class, own| converter(class, own, Part::Value));
        let names = ("header.converter", "HEADER_CONVERTER", SIMPLE);
        let header = Step::new(names, both, checked, HeaderConverter::new);
        let chain = checked.keep(Chain::new(config));
        let keys = is_managed(config).then(|| {
            let mut properties = Properties::new();
            registry::inherit(worker, &mut properties, registry::Origin::Worker);
            KeyDecoder::new(properties)
        });
        Some(Self { key: key?, value: value?, header: header?, chain: chain?, keys })
    }

    /// Makes the converters ask the guard before they use a subject. Another registry checks its own logins.
    pub(super) fn guarded(mut self, guard: &Guard) -> Self {
        for step in [&mut self.key, &mut self.value].into_iter().filter(|it| it.is_privileged) {
            step.converter.set_guard(guard);
        }
        self
    }

    /// The converters of keys and of values.
    pub(super) fn converters(&mut self) -> [&mut Converter; 2] {
        [&mut self.key.converter, &mut self.value.converter]
    }

    /// The full class of the key's converter and of the value's, and whether their records name a schema.
    pub(super) fn formats(&mut self) -> [(&'static str, bool); 2] {
        [&mut self.key, &mut self.value].map(|step| {
            let is_schemaless = step.converter.as_json().is_some_and(|it| !it.has_envelope);
            (crate::convert::full_name(&step.class), !is_schemaless)
        })
    }

    /// Lets a sink that uses no key read a windowed table.
    pub(super) fn ignore_windows(&mut self) {
        self.key.converter.ignore_trailing_bytes();
    }

    pub(super) fn has_transforms(&self) -> bool {
        !self.chain.is_empty()
    }

    pub(super) fn transform(&mut self, mut record: Record) -> Result<Option<Record>, Fault> {
        if self.chain.is_empty() {
            return Ok(Some(record));
        }
        record.complete();
        self.chain.apply(record).map_err(|error| Fault {
            stage: "TRANSFORMATION",
            class: error.class.to_owned(),
            message: error.to_string(),
            is_transient: false,
        })
    }

    /// Encodes a record as JSON, and reuses the bytes of its template. After `None` the caller completes the record
    /// and calls [`encode`](Self::encode), which handles all other records and reports all errors.
    pub(super) fn encode_template(&mut self, record: &Record, out: &mut Encoded) -> Option<()> {
        let template = record.template.as_ref().filter(|_| record.headers.is_empty())?;
        let json = self.value.converter.as_json()?;
        out.key.1.clear();
        out.key.0 = self.key.converter.encode_local(&record.key, &mut out.key.1)?;
        out.value.1.clear();
        json.encode_template(template, &record.value, &mut out.value.1)?;
        out.value.0 = true;
        if out.shared.as_ref().is_none_or(|it| !Arc::ptr_eq(it, &template.headers)) {
            self.encode_headers(&record.topic, &template.headers, out).ok()?;
            out.shared = Some(Arc::clone(&template.headers));
        }
        Some(())
    }

    fn encode_headers(
        &mut self,
        topic: &str,
        headers: &[Header],
        out: &mut Encoded,
    ) -> Result<(), Fault> {
        out.shared = None;
        out.headers.resize_with(headers.len(), Default::default);
        for (Header { name, data, .. }, (key, value)) in headers.iter().zip(&mut out.headers) {
            let mut bytes = value.take().unwrap_or_default();
            bytes.clear();
            let encoded = self.header.converter.encode(topic, name, data, &mut bytes);
            let has_value = encoded.map_err(|error| self.header.fault(&error))?;
            (*key, *value) = (name.clone(), has_value.then_some(bytes));
        }
        Ok(())
    }

    /// A null key has no bytes.
    pub(super) async fn encode_key(
        &mut self,
        topic: &str,
        key: &Data,
    ) -> Result<Option<Vec<u8>>, Fault> {
        let mut bytes = Vec::new();
        let encoded = self.key.converter.encode(topic, key, &mut bytes).await;
        Ok(encoded.map_err(|error| self.key.fault(&error))?.then_some(bytes))
    }

    /// The record has no template.
    pub(super) async fn encode(&mut self, record: &Record, out: &mut Encoded) -> Result<(), Fault> {
        self.encode_headers(&record.topic, &record.headers, out)?;
        let parts = [
            (&mut self.key, &record.key, &mut out.key),
            (&mut self.value, &record.value, &mut out.value),
        ];
        for (step, data, (is_there, bytes)) in parts {
            bytes.clear();
            let encoded = step.converter.encode(&record.topic, data, bytes).await;
            *is_there = encoded.map_err(|error| step.fault(&error))?;
            step.converter.add_headers(&mut out.headers);
        }
        Ok(())
    }

    /// Fills a record that has only its topic. A record is too large to be returned cheaply.
    pub(super) async fn decode(
        &mut self,
        raw: &headwater_consumer::Record,
        record: &mut Record,
    ) -> Result<(), Fault> {
        let topic = &record.topic;
        for step in [&mut self.key, &mut self.value] {
            step.converter.read_headers(raw.headers().map(|it| (it.key, it.value)));
        }
        let (key, value) = raw.clone().into_parts();
        record.key = match self.key.converter.decode(topic, key.as_ref()).await {
            Ok(key) => key,
            Err(error) => {
                // The box keeps the future of each record small.
                let error =
                    Box::pin(self.key.converter.explain_key(topic, key.as_ref(), error)).await;
                return Err(self.key.fault(&error));
            }
        };
        let decoded = self.value.converter.decode(topic, value.as_ref()).await;
        record.value = decoded.map_err(|error| self.value.fault(&error))?;
        if let Some(keys) = &mut self.keys {
            record.has_value_bytes = value.is_some();
            if let Value::Bytes(key) = &record.key.value {
                record.decoded_key = keys.decode(topic, key).await;
            }
        }
        record.headers.clear();
        for header in raw.headers() {
            let name = lossy_utf8(header.key);
            let bytes = header.value.map(Bytes::copy_from_slice);
            let data = self.header.converter.decode(topic, &name, bytes.as_ref());
            let data = data.map_err(|error| self.header.fault(&error))?;
            record.headers.push(Header::new(&*name, data));
        }
        record.partition = Some(raw.partition());
        record.timestamp = Some(raw.timestamp()).filter(|it| *it >= 0);
        record.origin = Some(Origin::new(topic.clone(), raw.partition(), raw.offset()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::internal::Template;
    use headwater_formats::{Schema, SchemaBuilder, Type};

    fn pipeline(settings: &[(&str, &str)]) -> Pipeline {
        let both: Properties =
            settings.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        Pipeline::new(&both, &both, true, &mut Checked::default()).unwrap()
    }

    /// A value with a number, and at `outer` a struct of three texts whose default is `default`.
    fn schema(outer: usize, default: &str) -> Schema {
        let text =
            SchemaBuilder::new(Type::String).optional().default_value(default).build().unwrap();
        let field = |all: SchemaBuilder, name: &str| all.field(name, text.clone());
        let block = ["a", "b", "c"].into_iter().fold(SchemaBuilder::new(Type::Struct), field);
        let id = SchemaBuilder::new(Type::Int32).build().unwrap();
        let mut fields = vec![("id", id)];
        fields.insert(outer, ("source", block.build().unwrap()));
        let all = SchemaBuilder::new(Type::Struct);
        fields.into_iter().fold(all, |all, it| all.field(it.0, it.1)).build().unwrap()
    }

    fn template(header: &str, place: [usize; 2], first: Value) -> Arc<Template> {
        let headers = vec![Header::new("shared", Data::schemaless(header))];
        Template::new(headers.into(), place, Value::Struct(vec![first, Value::Null, "\"".into()]))
    }

    fn record(schema: &Schema, template: &Arc<Template>, own: Value) -> Record {
        let mut fields = vec![Value::Int32(7)];
        fields.insert(template.place[0], own);
        let value = Data::new(schema.clone(), Value::Struct(fields));
        let mut record = Record::new("t", Data::schemaless(1), value);
        record.template = Some(Arc::clone(template));
        record
    }

    /// Compares the outlet's way with that of complete records, and tells which records have used their template.
    async fn compare(settings: &[(&str, &str)], records: &[Record]) -> Vec<bool> {
        let (mut own, mut plain) = (pipeline(settings), pipeline(settings));
        let (mut out, mut expected, mut used) =
            (Encoded::default(), Encoded::default(), Vec::new());
        for record in records {
            let mut whole = record.clone();
            whole.complete();
            let is_valid = plain.encode(&whole, &mut expected).await.is_ok();
            let is_used = own.encode_template(record, &mut out).is_some();
            assert_eq!(is_used || own.encode(&whole, &mut out).await.is_ok(), is_valid);
            if is_valid {
                assert_eq!((&out.key, &out.value), (&expected.key, &expected.value));
                assert_eq!(out.headers, expected.headers);
            }
            used.push(is_used);
        }
        used
    }

    #[tokio::test]
    async fn a_template_gives_the_bytes_of_the_complete_record() {
        for place in [[0, 0], [0, 1], [0, 2], [1, 0], [1, 1], [1, 2]] {
            let (old, new) = (schema(place[0], "old"), schema(place[0], "new"));
            let (one, two) = (template("1", place, "x".into()), template("2", place, "y".into()));
            let mut tombstone = record(&old, &one, Value::Null);
            tombstone.value = Data::NULL;
            let mut with_header = record(&old, &one, Value::Null);
            with_header.headers.push(Header::new("own", Data::schemaless("0")));
            let cases = [
                (record(&old, &one, "new schema".into()), false),
                (record(&old, &one, "first".into()), true),
                (record(&old, &one, Value::Null), true),
                (record(&new, &one, "new schema".into()), false),
                (record(&new, &one, "other default".into()), true),
                (record(&old, &one, "old default".into()), true),
                (record(&old, &two, "other template".into()), true),
                (tombstone, false),
                (with_header, false),
                (record(&old, &two, "after other headers".into()), true),
                (record(&old, &two, Value::Boolean(true)), false),
                (record(&old, &two, "after an error".into()), true),
            ];
            let (records, used): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
            for setting in ["true", "false"] {
                let settings =
                    [("value.converter", JSON), ("value.converter.schemas.enable", setting)];
                assert_eq!(compare(&settings, &records).await, used);
            }
            let text = [("value.converter", "org.apache.kafka.connect.storage.StringConverter")];
            assert!(!compare(&text, &records).await.contains(&true));
        }
    }

    #[tokio::test]
    async fn a_template_that_does_not_fit_is_not_used() {
        let (schema, good) = (schema(0, ""), template("", [0, 1], "x".into()));
        let wrong_type = template("", [0, 1], Value::Boolean(true));
        let short = Template::new(good.headers.clone(), [0, 0], Value::Struct(vec![Value::Null]));
        let templates = [&good, &good, &wrong_type, &good, &short, &good];
        let records = templates.map(|it| record(&schema, it, Value::Null));
        assert_eq!(compare(&[], &records).await, [false, true, false, true, false, true]);
    }

    #[test]
    fn a_transform_gets_the_complete_record() {
        let class = "org.apache.kafka.connect.transforms.ExtractField$Value";
        let settings =
            [("transforms", "a"), ("transforms.a.type", class), ("transforms.a.field", "source")];
        let given = record(&schema(1, ""), &template("1", [1, 1], "x".into()), "own".into());
        let record = pipeline(&settings).transform(given).unwrap().unwrap();
        assert_eq!(record.value.value, Value::Struct(vec!["x".into(), "own".into(), "\"".into()]));
        assert_eq!(record.headers, [Header::new("shared", Data::schemaless("1"))]);
        assert_eq!(record.template, None);
    }

    #[tokio::test]
    async fn a_record_has_nothing_of_the_headers_before() {
        let none = Properties::new();
        let mut pipeline = Pipeline::new(&none, &none, true, &mut Checked::default()).unwrap();
        let mut out = Encoded::default();
        let lists: [&[(&str, Option<&str>)]; 4] = [
            &[("a", Some("a long text")), ("b", None)],
            &[("c", Some("short")), ("b", Some("")), ("d", Some("more"))],
            &[("c", None)],
            &[],
        ];
        for list in lists {
            let mut record = Record::new("t", Data::NULL, Data::NULL);
            record.headers.extend(list.iter().map(|it| Header::new(it.0, Data::schemaless(it.1))));
            pipeline.encode(&record, &mut out).await.unwrap();
            let expected = list.iter().map(|(name, value)| headwater_producer::Header {
                key: name.as_bytes(),
                value: value.map(str::as_bytes),
            });
            assert_eq!(out.headers(), expected.collect::<Vec<_>>());
        }
    }
}
