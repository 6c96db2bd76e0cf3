//! A task with records that a test writes, and a reader for collections.

use headwater_connector::{Data, Error, Origin, Record, Settings, Sink, SinkContext, SinkTask};
use headwater_mongodb::parse;
use headwater_mongodb::testing::Database;
use headwater_mongodb_sink::{MongodbDebeziumSink, MongodbSink};
use mongodb::bson::{Bson, Document, doc};

pub const TOLERANT: &str = "errors.tolerance=all";

/// `config` has `name=value` between spaces, and `~` stands for the original's package.
pub fn configure(uri: &str, config: &str) -> Result<(Box<dyn Sink>, Settings), Vec<String>> {
    let (sink, uri_name): (Box<dyn Sink>, _) = match config.contains("sink.database") {
        true => (Box::new(MongodbDebeziumSink), "mongodb.connection.string"),
        false => (Box::new(MongodbSink), "connection.uri"),
    };
    let config = config.replace('~', "com.mongodb.kafka.connect.sink.");
    let pairs =
        config.split_whitespace().map(|it| it.split_once('=').unwrap()).chain([(uri_name, uri)]);
    let given = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let settings = Settings::parse(sink.settings(), &given);
    Ok((sink, settings.map_err(|all| all.iter().map(ToString::to_string).collect::<Vec<_>>())?))
}

pub async fn validate(uri: &str, config: &str) -> Vec<String> {
    match configure(uri, config) {
        Ok((sink, settings)) => {
            sink.validate(&settings).await.iter().map(ToString::to_string).collect()
        }
        Err(findings) => findings,
    }
}

pub struct Task {
    task: Box<dyn SinkTask>,
    pub context: SinkContext,
}

impl Task {
    pub async fn start(uri: &str, config: &str) -> Self {
        Self::start_in(SinkContext::default(), uri, config).await
    }

    pub async fn start_in(mut context: SinkContext, uri: &str, config: &str) -> Self {
        let (sink, settings) = configure(uri, config).unwrap();
        context.tolerates_errors = config.split_whitespace().any(|it| it == TOLERANT);
        Self { task: sink.start(&settings, context.clone()).await.unwrap(), context }
    }

    /// Returns the places of the rejected records.
    pub async fn put(&mut self, records: &[Record]) -> Result<Vec<usize>, Error> {
        Ok(self.task.put(records).await?.rejected.iter().map(|it| it.index).collect())
    }
}

/// Writes the records with a new task, and expects no rejection.
pub async fn write(database: &Database, config: &str, records: &[Record]) {
    let written = Task::start(&database.uri, config).await.task.put(records).await.unwrap();
    assert_eq!(written.rejected, [], "{config}");
}

/// Records of the topic `t` from offset 0.
pub fn records(all: impl IntoIterator<Item = (Data, Data)>) -> Vec<Record> {
    let record = |((key, value), offset)| {
        let mut record = Record::new("t", key, value);
        (record.origin, record.timestamp) = (Some(Origin::new("t", 0, offset)), Some(5000));
        record
    };
    all.into_iter().zip(0..).map(record).collect()
}

/// Each line is `key => value` or a value, as strings. An empty side is null.
pub fn lines(all: &[&str]) -> Vec<Record> {
    let data = |text: &str| {
        if text.trim().is_empty() { Data::NULL } else { Data::schemaless(text.trim()) }
    };
    records(
        all.iter()
            .map(|it| it.split_once("=>").unwrap_or(("", it)))
            .map(|(key, value)| (data(key), data(value))),
    )
}

/// The documents in the order of `_id`.
pub async fn read(database: &Database, name: &str, collection: &str) -> Vec<Document> {
    let reply = database
        .run(name, doc! {"find": collection, "sort": {"_id": 1}, "batchSize": 10_000})
        .await;
    let all = reply.get_document("cursor").unwrap().get_array("firstBatch").unwrap();
    all.iter().map(|it| it.as_document().unwrap().clone()).collect()
}

/// The types and the order of the fields count too.
#[track_caller]
pub fn assert_documents(found: Vec<Document>, expected: &str) {
    assert_eq!(
        format!("{:?}", Bson::from(found)),
        format!("{:?}", parse::value(expected).unwrap())
    );
}
