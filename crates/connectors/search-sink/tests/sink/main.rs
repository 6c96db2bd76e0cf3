//! The sink against a scripted server, and against OpenSearch and Elasticsearch.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod real;
mod scripted;

use headwater_connector::{
    Connector, Data, Error, Origin, Properties, Record, Settings, Sink, SinkContext, SinkTask,
    TopicPartition, Topics, Written, async_trait,
};
use headwater_formats::json::JsonCodec;
use headwater_search_sink::SearchSink;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Pairs such as `a=b c=d`.
fn properties(url: &str, pairs: &str) -> Properties {
    let pairs = pairs.split_whitespace().map(|it| it.split_once('=').unwrap());
    let pairs = [("connection.url", url), ("retry.backoff.ms", "1")].into_iter().chain(pairs);
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn settings(url: &str, pairs: &str) -> Settings {
    Settings::parse(SearchSink.settings(), &properties(url, pairs)).unwrap()
}

async fn start(url: &str, pairs: &str) -> Result<Box<dyn SinkTask>, Error> {
    SearchSink.start(&settings(url, pairs), SinkContext::default()).await
}

/// All partitions end at this offset.
#[derive(Debug)]
struct End(i64);

#[async_trait]
impl Topics for End {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(None)
    }

    async fn ends(&self, all: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        Ok(all.iter().map(|it| (it.clone(), self.0)).collect())
    }
}

/// A task whose partitions end at `end`, and its context.
async fn start_before(end: i64, url: &str, pairs: &str) -> (Box<dyn SinkTask>, SinkContext) {
    let mut context = SinkContext::default();
    context.topics = Some(Arc::new(End(end)));
    (SearchSink.start(&settings(url, pairs), context.clone()).await.unwrap(), context)
}

/// Records from offset 0 on, each from a key and a value in JSON.
fn records(topic: &str, pairs: &[(&str, &str)]) -> Vec<Record> {
    let record = |(offset, (key, value)): (i64, &(&str, &str))| {
        let value = JsonCodec::schemaless().decode(&(*value).to_owned().into()).unwrap();
        let mut record = Record::new(topic, Data::schemaless(*key), Data::schemaless(value));
        record.origin = Some(Origin::new(topic, 0, offset));
        record.timestamp = Some(1_700_000_000_000);
        record
    };
    (0..).zip(pairs).map(record).collect()
}

fn rejected(written: Result<Written, Error>) -> Vec<usize> {
    written.unwrap().rejected.iter().map(|it| it.index).collect()
}

#[test]
fn only_ids_from_keys_make_a_copy() {
    for (pairs, is_copy) in [("key.ignore=false", true), ("key.ignore=true", false)] {
        let settings = settings("http://127.0.0.1:1", pairs);
        assert_eq!(SearchSink.copies_tables(&settings), is_copy, "{pairs}");
    }
}
