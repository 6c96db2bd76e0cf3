//! `PRINT`: the records of a topic as text, in the formats that they seem to have.

use super::push::Place;
use super::reader::Reader;
use super::record::Record;
use super::{Reply, on_own_thread};
use crate::access::{Caller, SchemaAccess};
use crate::refusal::Outcome;
use crate::registry::Remote;
use crate::session::Session;
use crate::shared::Shared;
use bytes::Bytes;
use headwater_client::admin::OffsetSpec;
use headwater_sql_formats::{Guesser, Part};
use headwater_sql_plan::pull::Ending;
use headwater_sql_syntax::Text;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Print {
    pub topic: String,
    pub from_beginning: bool,
    pub interval: Option<u64>,
    pub limit: Option<u64>,
}

impl Print {
    pub async fn start(self, shared: Arc<Shared>, session: Session, mut reply: Reply) -> Outcome {
        let sql = format!("PRINT {};", Text(&self.topic));
        let caller = session.caller.clone();
        let place = Place::take(shared, session.caller, vec![self.topic.clone()], "PRINT_", sql)?;
        on_own_thread(async move {
            let outcome =
                place.attend(reply.left(), self.run(&place.shared, caller, &mut reply)).await;
            reply.end(outcome).await;
        })
    }

    async fn run(
        &self,
        shared: &Shared,
        caller: Caller,
        reply: &mut Reply,
    ) -> Outcome<Option<Ending>> {
        let start = if self.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let mut reader = Reader::open(shared, [(self.topic.clone(), start)].into()).await?;
        let [mut keys, mut values] =
            [Part::Key, Part::Value].map(|part| Guessers::new(shared, part.subject(&self.topic)));
        let mut access = SchemaAccess::new(caller);
        let (mut remaining, mut count, mut told) = (self.limit.unwrap_or(u64::MAX), 0_u64, None);
        reply.begin_text();
        while remaining > 0 {
            let Some(record) = reader.next(Record::timestamp) else {
                reply.flush().await;
                reader.fill().await?;
                continue;
            };
            count += 1;
            if !(count - 1).is_multiple_of(self.interval.unwrap_or(1)) {
                continue;
            }
            let time = jiff::Timestamp::from_millisecond(record.timestamp()).ok();
            let time = time.map_or("N/A".into(), |it| it.strftime("%Y/%m/%d %T%.3f Z").to_string());
            let (partition, (key, value)) = (record.partition(), record.into_parts());
            let keys = keys.choose(shared, &mut access, key.as_ref()).await;
            let values = values.choose(shared, &mut access, value.as_ref()).await;
            let (key, value) = (keys.text(key.as_ref()), values.text(value.as_ref()));
            let formats = [keys.formats(), values.formats()];
            if told.as_ref() != Some(&formats) {
                for (part, names) in ["Key", "Value"].into_iter().zip(&formats) {
                    let names =
                        if names.is_empty() { "unknown".into() } else { names.join(" or ") };
                    reply.add(format!("{part} format: {names}"));
                }
                told = Some(formats);
            }
            let line =
                format!("rowtime: {time}, key: {key}, value: {value}, partition: {partition}");
            reply.line(line).await;
            remaining -= 1;
        }
        Ok(None)
    }
}

/// The guessers of the keys, or of the values. Any producer can put the id of any schema into a record.
struct Guessers {
    subject: Arc<str>,
    with_schemas: Guesser,
    without_schemas: Guesser,
}

impl Guessers {
    fn new(shared: &Shared, subject: String) -> Self {
        Self {
            subject: subject.as_str().into(),
            with_schemas: Guesser::new(Arc::clone(&shared.registry)).with_subject(subject),
            without_schemas: Guesser::new(Remote::shared(&None, Duration::ZERO)),
        }
    }

    async fn choose(
        &mut self,
        shared: &Shared,
        access: &mut SchemaAccess,
        bytes: Option<&Bytes>,
    ) -> &mut Guesser {
        match bytes.and_then(Guesser::schema_id) {
            Some(id) if !access.allows(shared, &self.subject, id).await => {
                &mut self.without_schemas
            }
            _ => &mut self.with_schemas,
        }
    }
}
