//! `PRINT`: the records of a topic as text, in the formats that they seem to have.

use super::push::Place;
use super::reader::Reader;
use super::{Reply, on_own_thread};
use crate::refusal::Outcome;
use crate::session::Session;
use crate::shared::Shared;
use headwater_client::admin::OffsetSpec;
use headwater_consumer::Record;
use headwater_sql_formats::Guesser;
use headwater_sql_query::Ending;
use headwater_sql_syntax::Text;
use std::sync::Arc;

pub(super) struct Print {
    pub topic: String,
    pub from_beginning: bool,
    pub interval: Option<u64>,
    pub limit: Option<u64>,
}

impl Print {
    pub async fn start(self, shared: Arc<Shared>, session: Session, mut reply: Reply) -> Outcome {
        let sql = format!("PRINT {};", Text(&self.topic));
        let place = Place::take(shared, session.caller, vec![self.topic.clone()], "PRINT_", sql)?;
        on_own_thread(async move {
            let outcome = place.attend(reply.left(), self.run(&place.shared, &mut reply)).await;
            reply.end(outcome).await;
        })
    }

    async fn run(&self, shared: &Shared, reply: &mut Reply) -> Outcome<Option<Ending>> {
        let start = if self.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let mut reader = Reader::open(&shared.admin, [(self.topic.clone(), start)].into()).await?;
        let [mut keys, mut values] = [(); 2].map(|()| Guesser::new(Arc::clone(&shared.registry)));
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
