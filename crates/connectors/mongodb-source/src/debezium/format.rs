//! Turns documents and events into Debezium's records, and obeys signals.

use super::config::Config;
use super::records::{CONNECTOR, Collection, Templates, mark_last, transaction_of};
use super::{chunks, offset};
use crate::event::{Event, just_before, names, ordinal};
use crate::print::{Mode, Style};
use crate::reader::Format;
use headwater_connector::{Data, Error, Json, Record, SourceContext, async_trait};
use headwater_debezium::envelope::Emitter;
use headwater_debezium::gaps::Cause;
use headwater_debezium::incremental::{Incremental, STATUS, Signal};
use headwater_debezium::task::Warnings;
use headwater_formats::Value;
use headwater_mongodb::server::{Fault, Name, Server};
use mongodb::bson::{Document, RawBsonRef, RawDocument, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The task forgets the schemas of all collections when it has so many.
const COLLECTIONS_MAX: usize = 10_000;
/// The stage `$out` fills a collection with such a name, and then renames it.
const TEMPORARY_PREFIX: &str = "tmp.agg_out.";

pub(super) struct Envelopes<'a> {
    config: &'a Config,
    context: &'a dyn SourceContext,
    warnings: &'a Warnings<'a>,
    emitter: Emitter<'a>,
    templates: Templates,
    /// By full name. A collection that is not captured has `None`.
    collections: BTreeMap<String, Option<Arc<Collection>>>,
    /// The full name of the last collection that was looked up.
    full_name: String,
    /// The transaction that has had its record `BEGIN` and not its `END`.
    open: Option<Open>,
    incremental: Incremental<Record>,
    /// The collection whose snapshot of all documents ends with the last chunk.
    ending: Option<String>,
}

struct Open {
    id: String,
    time: Option<Timestamp>,
    millis: i64,
}

impl<'a> Envelopes<'a> {
    pub fn new(
        config: &'a Config,
        context: &'a dyn SourceContext,
        warnings: &'a Warnings<'a>,
        offset: Option<&Json>,
    ) -> Result<Self, Error> {
        let emitter = Emitter::new(&config.common, CONNECTOR)?;
        Ok(Self {
            config,
            context,
            warnings,
            templates: Templates::new(Arc::clone(&emitter.headers)),
            emitter,
            collections: BTreeMap::new(),
            full_name: String::new(),
            open: None,
            incremental: Incremental::new(&config.signals, offset)?,
            ending: None,
        })
    }

    fn collection(&mut self, database: &str, name: &str) -> Result<Option<Arc<Collection>>, Error> {
        self.full_name.clear();
        self.full_name.extend([database, ".", name]);
        if let Some(known) = self.collections.get(&self.full_name) {
            return Ok(known.clone());
        }
        if self.collections.len() == COLLECTIONS_MAX {
            self.collections.clear();
        }
        let name = Name { database: database.to_owned(), collection: name.to_owned() };
        let new = self.config.captures(&name).then(|| Collection::new(self.config, &name));
        let new = new.transpose()?.map(Arc::new);
        if new.is_some() {
            self.config.note_topic(self.context, &name);
        }
        self.collections.insert(self.full_name.clone(), new.clone());
        Ok(new)
    }

    fn push(&mut self, mut record: Record) {
        if record.template.is_none() {
            record.headers = self.emitter.headers.to_vec();
        }
        self.emitter.records.push(record);
    }

    /// The id of an event's transaction, if the config asks for it.
    fn transaction_id(&self, event: &Event<'_>) -> Result<Option<String>, Error> {
        if self.emitter.transactions.is_none() {
            return Ok(None);
        }
        Ok(transaction_of(event)?.map(|(session, number)| format!("{session}:{number}")))
    }

    /// Counts a change, and returns the field `transaction` of its envelope.
    fn count(&mut self, event: &Event<'_>, collection: &Collection) -> Result<Value, Error> {
        let id = self.transaction_id(event)?;
        let (Some(id), Some(transactions)) = (id, &mut self.emitter.transactions) else {
            return Ok(Value::Null);
        };
        if self.open.is_none() {
            let millis = event.millis().unwrap_or_default();
            self.emitter.records.push(transactions.begin(id.clone(), millis));
            self.open = Some(Open { id: id.clone(), time: event.time, millis });
        }
        Ok(transactions.count(&id, &collection.full_name))
    }

    fn end_transaction(&mut self) {
        if let (Some(open), Some(transactions)) = (self.open.take(), &self.emitter.transactions) {
            self.emitter.records.push(transactions.end(open.id, open.millis));
        }
    }

    fn release(&mut self, time: Timestamp) {
        let Some(records) = self.incremental.release(ordinal(time).into()) else { return };
        for record in records {
            self.push(record);
        }
        if let Some(ending) = self.ending.take() {
            self.warnings.end_repairs(|it| it == ending);
        }
    }

    async fn signal(&mut self, server: &Server, signal: &RawDocument) -> Result<(), Fault> {
        let text = |name| match signal.get(name).ok().flatten() {
            None | Some(RawBsonRef::Null) => Ok("".into()),
            Some(RawBsonRef::String(text)) => Ok(text.into()),
            Some(other) => Style::spaced(Mode::Relaxed).value(other),
        };
        if let Some(signal) = self.incremental.parse(&text("_id")?, &text("type")?, &text("data")?)
        {
            self.obey(server, signal).await?;
        }
        Ok(())
    }

    async fn obey(&mut self, server: &Server, signal: Signal) -> Result<(), Fault> {
        let captured: Vec<_> = self.config.captured(server).await?.iter().map(Name::full).collect();
        self.warnings.note_signal(&self.config.common, &signal, &captured).await;
        self.incremental.apply(signal, &captured);
        Ok(())
    }

    /// Reads the next chunk, if one is due.
    async fn read_chunk(&mut self, server: &Server) -> Result<(), Fault> {
        let Some(request) = self.incremental.request() else { return Ok(()) };
        let name = Name::parse(&request.table).unwrap_or_default();
        let Some(collection) = self.collection(&name.database, &name.collection)? else {
            self.incremental.skip("the connector does not capture it");
            return Ok(());
        };
        let time = server.time().await?;
        match chunks::read(server, (&name, &collection), &request, time).await.map_err(Error::from)
        {
            Ok((chunk, cursor)) => {
                if request.condition.is_none() && request.cursor.is_none() {
                    self.warnings.start_repairs(|it| it == request.table);
                }
                self.ending =
                    (request.condition.is_none() && cursor.is_none()).then_some(request.table);
                self.incremental.hold(chunk, cursor, ordinal(time).into());
            }
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(error) => self.incremental.skip(error),
        }
        Ok(())
    }

    /// The format has no record for a drop or a rename, so the status names the collection.
    fn warn_of(&mut self, event: &Event<'_>) -> Result<(), Error> {
        let to = names(event.whole.get_document("to").ok());
        for (database, name) in [(event.database, event.collection), to] {
            let is_lasting = !name.is_empty() && !name.starts_with(TEMPORARY_PREFIX);
            if is_lasting && self.collection(database, name)?.is_some() {
                let warning = format!(
                    "a {} has removed or replaced the documents of {database}.{name}, and its topic does not show that",
                    event.operation
                );
                self.context.progress().set("warning", warning);
                self.incremental.discard(&self.full_name);
                self.warnings.note_gap(&self.full_name, Cause::Replaced);
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Format for Envelopes<'_> {
    fn records(&mut self) -> &mut Vec<Record> {
        &mut self.emitter.records
    }

    fn captures(&self, name: &Name) -> bool {
        self.config.captures(name)
    }

    fn captures_database(&self, database: &str) -> bool {
        self.config.databases.allows(database)
    }

    /// A task that started within a transaction would count its changes from 1 again.
    fn offset(&self, token: &RawDocument, is_in_snapshot: bool) -> Result<Option<Json>, Error> {
        Ok((self.open.is_none() || is_in_snapshot).then(|| {
            let mut offset = offset::write(token, is_in_snapshot);
            self.incremental.store(&mut offset);
            self.warnings.store_gaps(&mut offset);
            offset
        }))
    }

    async fn queries(&self, server: &Server) -> Result<Vec<(Name, Vec<Document>)>, Fault> {
        let query = |name: Name| {
            let stages = self.config.snapshot_stages(&name);
            (name, stages)
        };
        let names = self.config.captured(server).await?.into_iter();
        Ok(names.filter(|it| self.config.common.is_in_snapshot(&it.full())).map(query).collect())
    }

    fn copy(&mut self, name: &Name, document: &RawDocument) -> Result<(), Error> {
        if let Some(collection) = self.collection(&name.database, &name.collection)? {
            let record = collection.read(document, "true", Some(&mut self.templates))?;
            self.push(record);
        }
        Ok(())
    }

    fn end_snapshot(&mut self) {
        self.emitter.records.last_mut().map(mark_last);
        // No gap arises during the snapshot, so its end may stand for its start.
        self.warnings.start_repairs(|it| self.config.common.is_in_snapshot(it));
        self.warnings.end_repairs(|it| self.config.common.is_in_snapshot(it));
        // A transaction and a chunk can be left from before a gap in the log. That chunk is older than the snapshot.
        self.open = None;
        if let Some(table) = self.incremental.table().map(str::to_owned) {
            self.incremental.discard(&table);
        }
    }

    fn before(&mut self, event: &Event<'_>) -> Result<(), Error> {
        if let Some(open) = &self.open
            && self.transaction_id(event)?.as_ref() != Some(&open.id)
        {
            self.end_transaction();
        }
        match (event.time, self.incremental.table().map(str::to_owned)) {
            (_, None) => {}
            (Some(time), _) => self.release(just_before(time)),
            // A pipeline has removed the time, so the change may be newer than the chunk.
            (None, Some(table)) => self.incremental.discard(&table),
        }
        Ok(())
    }

    async fn change(&mut self, server: &Server, event: &Event<'_>) -> Result<(), Fault> {
        let operation = match event.operation {
            "insert" => "c",
            "update" | "replace" => "u",
            "delete" => "d",
            "drop" | "rename" => return Ok(self.warn_of(event)?),
            _ if event.operation.is_empty() => "",
            _ => return Ok(()),
        };
        if operation.is_empty() || event.collection.is_empty() {
            return Err(Error::fatal("cursor.pipeline must keep operationType and ns").into());
        }
        let collection = self.collection(event.database, event.collection)?;
        if let ("c", Some(Some(signal))) = (operation, event.after)
            && self.config.signals.is_channel(&self.full_name)
        {
            // Each event allocates this method's future, so the rare large one has its own box.
            Box::pin(self.signal(server, signal)).await?;
        }
        let common = &self.config.common;
        let Some(collection) = collection.filter(|_| !common.skips(operation)) else {
            return Ok(());
        };
        let transaction = self.count(event, &collection)?;
        let record = collection.change(event, operation, transaction, &mut self.templates)?;
        let tombstone = (operation == "d" && common.has_tombstones)
            .then(|| Record::new(record.topic.clone(), record.key.clone(), Data::NULL));
        self.push(record);
        if let Some(tombstone) = tombstone {
            self.push(tombstone);
        }
        Ok(())
    }

    async fn reached(&mut self, server: &Server, time: Timestamp) -> Result<bool, Fault> {
        if self.open.as_ref().is_some_and(|open| open.time.is_some_and(|it| it <= time)) {
            self.end_transaction();
        }
        self.release(time);
        while let Some(signal) = self.incremental.poll(self.context)? {
            self.obey(server, signal).await?;
        }
        self.read_chunk(server).await?;
        self.release(time);
        self.context.progress().set(STATUS, self.incremental.status());
        let holds = self.incremental.table().is_some_and(|it| self.incremental.holds(it));
        Ok(holds || self.incremental.request().is_some())
    }

    fn heartbeat(&mut self, _token: &RawDocument) -> Result<(), Error> {
        Ok(self.emitter.heartbeat()?)
    }
}
