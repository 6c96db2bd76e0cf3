//! A server, and a task whose records and offsets stay in memory.

use headwater_connector::testing::{PATIENCE, Recorder, during};
pub use headwater_connector::testing::{json, until};
use headwater_connector::{Data, Error, Json, Properties, Settings, Source};
pub use headwater_mongodb::testing::{Database, uri};
use headwater_mongodb_source::{MongodbEventSource, MongodbSource};
use mongodb::bson::doc;

/// The setting that chooses MongoDB's own connector.
pub const EVENTS: (&str, &str) =
    ("connector.class", "com.mongodb.kafka.connect.MongoSourceConnector");

pub struct Task {
    pub source: Box<dyn Source>,
    pub settings: Settings,
    pub recorder: Recorder,
}

impl Task {
    pub fn new(uri: &str, more: &[(&str, &str)]) -> Self {
        let (source, base): (Box<dyn Source>, _) = match more.contains(&EVENTS) {
            true => (Box::new(MongodbEventSource), ["connection.uri", "poll.await.time.ms"]),
            false => {
                (Box::new(MongodbSource), ["mongodb.connection.string", "cursor.max.await.time.ms"])
            }
        };
        let base = [(base[0], uri), (base[1], "50"), ("topic.prefix", "p")];
        let pairs =
            base.iter().chain(more).map(|(name, it)| ((*name).to_owned(), (*it).to_owned()));
        let settings = Settings::parse(source.settings(), &pairs.collect::<Properties>()).unwrap();
        Self { source, settings, recorder: Recorder::default() }
    }

    pub async fn run(&self) -> Result<(), Error> {
        self.recorder.run(&*self.source, &self.settings).await
    }

    /// Runs the task until `work` is done.
    pub async fn during(&self, work: impl Future<Output = ()>) {
        during(self.run(), work).await;
    }

    /// The error with which the task stops for good.
    pub async fn failure(&self) -> String {
        let error = tokio::time::timeout(PATIENCE, self.run()).await.unwrap().unwrap_err();
        assert!(!error.is_transient(), "{error}");
        error.to_string()
    }

    pub async fn validate(&self) -> Vec<String> {
        self.source.validate(&self.settings).await.iter().map(ToString::to_string).collect()
    }

    pub fn offset(&self) -> Json {
        self.recorder.state.lock().offset.clone().unwrap_or_default()
    }

    /// Waits until the offset is past all changes so far. Only a collection that no task captures changes meanwhile.
    pub async fn catch_up(&self, database: &Database) {
        let tick = database.run("quiet", doc! {"insert": "ticks", "documents": [{}]}).await;
        let end = tick.get_timestamp("operationTime").unwrap();
        let end = format!("82{:08X}{:08X}", end.time, end.increment);
        until("the offset is at the end", async || {
            let offset = self.offset();
            let token = match (offset["sec"].as_u64(), offset["_id"].as_str()) {
                (Some(sec), _) => format!("82{sec:08X}{:08X}", offset["ord"].as_u64().unwrap()),
                (_, text) => {
                    text.and_then(|it| it.split('"').nth(3)).unwrap_or_default().to_owned()
                }
            };
            let is_streaming = !self.recorder.status()["lag_ms"].is_null();
            is_streaming && token >= end && offset["initsync"].is_null() && offset["copy"].is_null()
        })
        .await;
    }

    /// Runs the task until it has caught up.
    pub async fn drain(&self, database: &Database) {
        self.during(self.catch_up(database)).await;
    }

    /// Runs the task, and stops it after so many batches with records. Returns false if `end` came before.
    ///
    /// The records past the last offset are dropped, as an exactly-once worker drops them.
    pub async fn cut_after(&self, batches: usize, end: impl Future<Output = ()>) -> bool {
        self.during(self.recorder.cut(batches, end)).await;
        let is_cut = self.recorder.end_cut();
        let mut state = self.recorder.state.lock();
        let kept = state.records.len() - state.records_past_offset;
        state.records.truncate(kept);
        is_cut
    }

    /// Takes the values of the records so far, without their schemas. A string is read as JSON.
    pub fn take_values(&self) -> Vec<Json> {
        let value = |data: &Data| match data.value.as_str() {
            Some(text) => serde_json::from_str(text).unwrap(),
            None => json(data, false),
        };
        self.recorder.take().iter().map(|record| value(&record.value)).collect()
    }

    /// Takes the records so far, each as its operation and its id. Tombstones are left out.
    pub fn take_changes(&self) -> Vec<String> {
        let change = |record: &headwater_connector::Record| {
            if let Some(text) = record.value.value.as_str() {
                let event: Json = serde_json::from_str(text).unwrap();
                let operation = event["operationType"].as_str()?;
                return Some(format!("{operation} {}", event["documentKey"]["_id"]));
            }
            let (key, value) = (json(&record.key, false), json(&record.value, false));
            Some(format!("{} {}", value["op"].as_str()?, key["id"].as_str()?))
        };
        self.recorder.take().iter().filter_map(change).collect()
    }
}
