//! Turns events into the records and offsets of MongoDB's own connector.

use super::avro::{DEFAULT_KEY, DEFAULT_VALUE};
use super::output::Output;
use super::settings::*;
use super::topics::Topics;
use crate::elements::each_field;
use crate::event::{Event, Start};
use crate::history::History;
use crate::print::{Mode, Style};
use crate::reader::{Format, Plan, Stored};
use crate::stream::Scope;
use headwater_connector::internal::Pattern;
use headwater_connector::{
    Data, Error, Finding, Json, Record, Settings, SourceContext, async_trait, json,
};
use headwater_debezium::{optional, required};
use headwater_formats::{Type, Value};
use headwater_mongodb::parse;
use headwater_mongodb::server::{Fault, Name, Server};
use mongodb::bson::raw::cstr;
use mongodb::bson::{Document, RawDocument, RawDocumentBuf, doc};

const TOKENS: Style = Style::spaced(Mode::Relaxed);

pub(super) struct Events<'a> {
    /// The worker, if the topics have the documents by their keys.
    worker: Option<&'a dyn SourceContext>,
    records: Vec<Record>,
    topics: Topics,
    key: Output,
    value: Output,
    has_document_keys: bool,
    has_only_documents: bool,
    has_tombstones: bool,
    heartbeat_topic: String,
    scope: Scope,
    copied: Pattern,
    /// The stages of a copy before and after the one that turns a document into an event.
    stages: [Vec<Document>; 2],
}

impl<'a> Events<'a> {
    pub fn new(settings: &Settings, plan: &Plan) -> Result<Self, Finding> {
        let first = parse::pipeline(settings.text(COPY_PIPELINE));
        let first = first.map_err(|reason| Finding::new(COPY_PIPELINE.name, reason))?;
        let copied = Pattern::anywhere(settings.text(COPY_NAMES));
        let value = match settings.flag(INFER) && settings.text(VALUE_FORMAT) == "schema" {
            true => Output::inferring(settings),
            false => Output::new(settings, VALUE_FORMAT, VALUE_SCHEMA, DEFAULT_VALUE)?,
        };
        Ok(Self {
            worker: None,
            records: Vec::new(),
            topics: Topics::new(settings)?,
            key: Output::new(settings, KEY_FORMAT, KEY_SCHEMA, DEFAULT_KEY)?,
            value,
            has_document_keys: settings.flag(DOCUMENT_KEY),
            has_only_documents: settings.flag(DOCUMENTS_ONLY),
            has_tombstones: settings.flag(TOMBSTONES),
            heartbeat_topic: settings.text(HEARTBEAT_TOPIC).to_owned(),
            scope: plan.watch.scope.clone(),
            copied: copied.map_err(|reason| Finding::new(COPY_NAMES.name, reason))?,
            stages: [first, plan.watch.pipeline.clone()],
        })
    }

    /// Names the topics to the worker from now on, if they are copies of their collections.
    pub async fn note_topics(&mut self, server: &Server, context: &'a dyn SourceContext) {
        let has_keys = self.has_document_keys && !self.key.has_schema();
        if !(has_keys && self.has_only_documents && self.has_tombstones) {
            return;
        }
        self.worker = Some(context);
        // A user who may not list the collections can still stream their changes.
        for name in self.scope.collections(server, &|_| true).await.unwrap_or_default() {
            let topic = self.topics.get(&name.database, &name.collection);
            context
                .note_table(&topic, self.topics.needed(&topic, &name.database, &name.collection));
        }
    }

    fn add(&mut self, event: &Event<'_>) -> Result<(), Error> {
        match (event.database, event.operation) {
            ("", "invalidate") => return Ok(()),
            ("", _) => {
                return Err(Error::fatal("the pipeline must keep ns, which gives the topic"));
            }
            _ => {}
        }
        let value = match event.after {
            _ if !self.has_only_documents => self.value.data(event.whole)?,
            Some(Some(document)) => self.value.data(document)?,
            None if self.has_tombstones => Data::NULL,
            _ => return Ok(()),
        };
        let key = match event.key.filter(|_| self.has_document_keys) {
            _ if self.key.has_schema() => self.key.data(event.whole)?,
            Some(key) => self.key.data(key)?,
            None => {
                let mut key = RawDocumentBuf::new();
                each_field(event.whole, |name, value| {
                    if name == "_id" {
                        key.append(cstr!("_id"), value);
                    }
                    Ok(())
                })?;
                self.key.data(&key)?
            }
        };
        let topic = self.topics.get(event.database, event.collection);
        // A drop or a rename has no document, and its key is its resume token.
        if let Some(worker) = self.worker.filter(|_| event.key.is_some()) {
            worker.note_table(&topic, self.topics.needed(&topic, event.database, event.collection));
        }
        self.records.push(Record::new(topic, key, value));
        Ok(())
    }
}

#[async_trait]
impl Format for Events<'_> {
    fn records(&mut self) -> &mut Vec<Record> {
        &mut self.records
    }

    fn captures(&self, name: &Name) -> bool {
        self.scope.has(name)
    }

    /// The original has a document's id in the offset of a copy. This one has the token from before the copy.
    fn offset(&self, token: &RawDocument, is_in_snapshot: bool) -> Result<Option<Json>, Error> {
        let token = TOKENS.document(token)?;
        Ok(Some(match is_in_snapshot {
            true => json!({"_id": *token, "copy": "true"}),
            false => json!({"_id": *token}),
        }))
    }

    async fn queries(&self, server: &Server) -> Result<Vec<(Name, Vec<Document>)>, Fault> {
        let query = |name: Name| {
            let event = doc! {"$replaceRoot": {"newRoot": {
                "_id": {"_id": "$_id", "copyingData": true}, "operationType": "insert",
                "documentKey": {"_id": "$_id"}, "fullDocument": "$$ROOT",
                "ns": {"$literal": {"db": &name.database, "coll": &name.collection}},
            }}};
            let [first, last] = self.stages.clone();
            (name, [first, vec![event], last].concat())
        };
        let names = self.scope.collections(server, &|_| true).await?.into_iter();
        Ok(names.filter(|it| self.copied.matches(&it.full())).map(query).collect())
    }

    fn copy(&mut self, _: &Name, event: &RawDocument) -> Result<(), Error> {
        self.add(&Event::parse(event)?)
    }

    async fn change(&mut self, _: &Server, event: &Event<'_>) -> Result<(), Fault> {
        Ok(self.add(event)?)
    }

    fn heartbeat(&mut self, token: &RawDocument) -> Result<(), Error> {
        let key = Data::new(required(Type::String)?, TOKENS.document(token)?);
        let value = Data::new(optional(Type::Bytes)?, Value::Null);
        self.records.push(Record::new(self.heartbeat_topic.as_str(), key, value));
        Ok(())
    }
}

pub(super) fn parse_offset(offset: Option<&Json>) -> Result<Stored, Error> {
    let Some(offset) = offset.filter(|it| !it.is_null()) else { return Ok(Stored::default()) };
    let token = offset.get("_id").and_then(Json::as_str).and_then(|it| parse::document(it).ok());
    let token = token.filter(|it| it.contains_key("_data")).and_then(|it| it.try_into().ok());
    let stored = Stored {
        start: token.map(Start::After),
        is_in_snapshot: offset.get("copy").is_some(),
        history: History::parse(offset)?,
    };
    match stored.start.is_some() || stored.is_in_snapshot {
        true => Ok(stored),
        false => Err(Error::fatal(
            "the offset's _id is not a resume token in JSON: correct it, or reset it",
        )),
    }
}
