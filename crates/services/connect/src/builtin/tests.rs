//! The built-in connectors, with real files and a stand-in for the worker.

use super::*;
use headwater_connector::{
    Batch, Connector, Data, Json, Progress, Record, Settings, Sink, SinkContext, Source,
    SourceContext, async_trait, json,
};
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

const PATIENCE: Duration = Duration::from_secs(60);

struct Context {
    stored: Option<Json>,
    progress: Progress,
    batches: mpsc::Sender<Batch>,
}

#[async_trait]
impl SourceContext for Context {
    fn name(&self) -> &str {
        "test"
    }

    fn task(&self) -> (usize, usize) {
        (0, 1)
    }

    fn progress(&self) -> &Progress {
        &self.progress
    }

    async fn offset(&self, _: &Json) -> Result<Option<Json>, Error> {
        Ok(self.stored.clone())
    }

    async fn send(&self, batch: Batch) -> Result<(), Error> {
        self.batches.send(batch).await.map_err(Error::fatal)
    }

    fn committed(&self, _: &Json) -> Option<Json> {
        None
    }
}

fn settings(connector: &dyn Connector, given: &[(&str, &str)]) -> Settings {
    let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Settings::parse(connector.settings(), &given.collect()).unwrap()
}

struct Task {
    batches: mpsc::Receiver<Batch>,
    progress: Progress,
    end: JoinHandle<Result<(), Error>>,
}

impl Task {
    fn start(source: impl Source, given: &[(&str, &str)], stored: Option<Json>) -> Self {
        let (settings, (sender, batches)) = (settings(&source, given), mpsc::channel(1));
        let progress = Progress::default();
        let context = Context { stored, progress: progress.clone(), batches: sender };
        let end = tokio::spawn(async move { source.run(&settings, &context).await });
        Self { batches, progress, end }
    }

    fn of_file(folder: &Path, name: &str, position: Option<u64>) -> Self {
        let file = folder.join(name);
        let given = [("file", file.to_str().unwrap()), ("topic", "t"), ("batch.size", "3")];
        let stored = position.map(|position| json!({"position": position}));
        Self::start(FileSource::new(vec![folder.into()]), &given, stored)
    }

    /// The lines of the next batch between bars, and its position.
    async fn lines(&mut self) -> (String, u64) {
        let batch = tokio::time::timeout(PATIENCE, self.batches.recv()).await.unwrap().unwrap();
        let lines: Vec<_> =
            batch.records.iter().map(|it| it.value.value.as_str().unwrap()).collect();
        (lines.join("|"), batch.offsets[0].1["position"].as_u64().unwrap())
    }

    async fn failure(self) -> String {
        let error = tokio::time::timeout(PATIENCE, self.end).await.unwrap().unwrap().unwrap_err();
        assert!(!error.is_transient());
        error.to_string()
    }
}

fn append(path: &Path, bytes: &[u8]) {
    let file = std::fs::File::options().create(true).append(true).open(path);
    file.unwrap().write_all(bytes).unwrap();
}

#[tokio::test]
async fn the_source_awaits_its_file_and_sends_only_whole_lines() {
    let folder = tempfile::tempdir().unwrap();
    let (mut task, path) = (Task::of_file(folder.path(), "a", None), folder.path().join("a"));
    let waits = async {
        while !task.progress.all().contains_key("waiting") {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, waits).await.unwrap();
    append(&path, b"\xc3\xa9\r\n\nb\r\xff\nhalf\r");
    assert_eq!(task.lines().await, ("é||b".into(), 7));
    assert_eq!(task.lines().await, ("\u{fffd}".into(), 9));
    append(&path, b"\nlast\n");
    assert_eq!(task.lines().await, ("half|last".into(), 20));
    assert_eq!(Task::of_file(folder.path(), "a", Some(15)).lines().await, ("last".into(), 20));
}

#[tokio::test]
async fn a_truncated_or_replaced_file_is_read_from_its_start() {
    let folder = tempfile::tempdir().unwrap();
    let (path, old) = (folder.path().join("a"), folder.path().join("a.1"));
    append(&path, b"one\n");
    let mut task = Task::of_file(folder.path(), "a", Some(99));
    assert_eq!([task.lines().await, task.lines().await], [("".into(), 0), ("one".into(), 4)]);
    assert!(task.progress.all().contains_key("warning"));
    // The new content is longer, so only its bytes show the change.
    std::fs::write(&path, "longer\n").unwrap();
    assert_eq!([task.lines().await, task.lines().await], [("".into(), 0), ("longer".into(), 7)]);
    std::fs::rename(&path, &old).unwrap();
    append(&old, b"late\nunended");
    append(&path, b"new\n");
    assert_eq!(task.lines().await, ("late".into(), 12));
    assert_eq!(
        [task.lines().await, task.lines().await],
        [("unended".into(), 0), ("new".into(), 4)]
    );
}

#[tokio::test]
async fn the_mark_of_utf8_is_dropped_and_that_of_utf16_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    append(&folder.path().join("a"), "\u{feff}a\n".as_bytes());
    assert_eq!(Task::of_file(folder.path(), "a", None).lines().await, ("a".into(), 5));
    append(&folder.path().join("b"), b"\xff\xfea\0\n\0");
    assert!(Task::of_file(folder.path(), "b", None).failure().await.contains("UTF-16"));
}

#[tokio::test]
async fn a_line_has_a_bound() {
    let folder = tempfile::tempdir().unwrap();
    let longest = "a".repeat(1 << 20);
    append(&folder.path().join("a"), format!("{longest}\r\n{longest}b\n").as_bytes());
    let mut task = Task::of_file(folder.path(), "a", None);
    assert!(task.lines().await == (longest, (1 << 20) + 2));
    assert!(task.failure().await.contains("the line at byte 1048578"));
}

#[tokio::test]
async fn no_path_leaves_the_allowed_folders() {
    let top = tempfile::tempdir().unwrap();
    let folder = top.path().join("in");
    std::fs::create_dir_all(folder.join("folder")).unwrap();
    append(&top.path().join("secret"), b"hunter2\n");
    for (target, name) in [("../secret", "link"), ("..", "up"), ("../new", "dangling")] {
        std::os::unix::fs::symlink(target, folder.join(name)).unwrap();
    }
    let _socket = std::os::unix::net::UnixListener::bind(folder.join("socket")).unwrap();
    let sink = FileSink::new(vec![folder.clone()]);
    let outside = ["../secret", "../in2/a", "no/../../new", "link", "up/secret", "up/new"];
    for name in outside.into_iter().chain(["dangling", "folder", "socket"]) {
        let failure = Task::of_file(&folder, name, None).failure().await;
        assert_eq!(failure.contains("outside"), outside.contains(&name), "{failure}");
        let settings = settings(&sink, &[("file", folder.join(name).to_str().unwrap())]);
        assert!(sink.start(&settings, SinkContext::default()).await.is_err(), "{name}");
        assert_eq!(sink.validate(&settings).await.len(), usize::from(outside.contains(&name)));
    }
    assert!(!top.path().join("new").exists());
    let settings = settings(&sink, &[("file", folder.join("a").to_str().unwrap())]);
    assert!(FileSink::new(Vec::new()).start(&settings, SinkContext::default()).await.is_err());
}

#[tokio::test]
async fn the_sink_appends_lines_after_a_torn_one() {
    let folder = tempfile::tempdir().unwrap();
    let (sink, path) = (FileSink::new(vec![folder.path().into()]), folder.path().join("a"));
    let settings = settings(&sink, &[("file", path.to_str().unwrap())]);
    let values = ["é".into(), headwater_formats::Value::Date(i32::MAX), Data::NULL.value];
    let records = values.map(|value| Record::new("t", Data::NULL, Data::schemaless(value)));
    for _ in 0..2 {
        let mut task = sink.start(&settings, SinkContext::default()).await.unwrap();
        assert_eq!(task.put(&records).await.unwrap().rejected[0].index, 1);
        task.flush().await.unwrap();
        append(&path, b"torn");
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), "é\nnull\ntorn\né\nnull\ntorn");
}

#[tokio::test]
async fn the_generator_goes_on_with_the_same_records() {
    for sample in ["orders", "USERS", "pageviews"] {
        let run = async |interval, stored| {
            let given = [
                ("kafka.topic", "t"),
                ("quickstart", sample),
                ("iterations", "1010"),
                ("max.interval", interval),
            ];
            let (mut task, mut records) = (Task::start(Generator, &given, stored), Vec::new());
            while let Some(batch) = task.batches.recv().await {
                records.extend(batch.records);
            }
            task.end.await.unwrap().unwrap();
            records
        };
        let all = run("0", None).await;
        assert_eq!(all.len(), 1010);
        assert_ne!(all[0], all[1]);
        for Record { value, .. } in &all {
            value.schema.as_ref().unwrap().check(&value.value).unwrap();
        }
        assert_eq!(run("2", Some(json!({"current.iteration": 1005}))).await, all[1005..]);
    }
}

#[tokio::test]
async fn each_page_view_of_datagen_joins_a_user() {
    let run = async |class, sample| {
        let given = [
            ("connector.class", class),
            ("kafka.topic", "t"),
            ("quickstart", sample),
            ("iterations", "50"),
            ("max.interval", "0"),
        ];
        let records = Task::start(Generator, &given, None).batches.recv().await.unwrap().records;
        let Data { schema: Some(schema), value, .. } = &records[0].value else { panic!() };
        schema.check(value).unwrap();
        let names = Vec::from_iter(schema.fields().map(|it| it.name())).join(" ");
        (names, records)
    };
    let datagen = "io.confluent.kafka.connect.datagen.DatagenConnector";
    let (users, views) = (run(datagen, "users").await, run(datagen, "pageviews").await);
    assert_eq!(
        [users.0, views.0],
        ["registertime userid regionid gender", "viewtime userid pageid"]
    );
    for view in views.1 {
        let headwater_formats::Value::Struct(fields) = &view.value.value else { panic!() };
        assert!(users.1.iter().any(|user| user.key.value == fields[1]), "{fields:?}");
    }
    assert_eq!(
        run("headwater.GeneratorConnector", "users").await.0,
        "user_id name city updated_at"
    );
}

#[tokio::test]
async fn datagen_keeps_the_fields_with_which_it_has_begun() {
    let run = async |stored| {
        let given =
            [("connector.class", "DatagenConnector"), ("topic", "t"), ("quickstart", "users")];
        let mut batch = Task::start(Generator, &given, stored).batches.recv().await.unwrap();
        let schema = batch.records[0].value.schema.clone().unwrap();
        (schema.name().unwrap().to_owned(), batch.offsets.remove(0).1)
    };
    let of_release = json!({"current.iteration": 7});
    for (stored, expected) in [(None, "ksql.users"), (Some(of_release), "sample.User")] {
        let (first, offset) = run(stored).await;
        assert_eq!([first, run(Some(offset)).await.0], [expected; 2]);
    }
}

#[test]
fn an_offset_of_a_person_is_checked() {
    let (source, settings) = (FileSource::new(Vec::new()), Settings::default());
    let check = |partition, offset| source.check_offset(&settings, &partition, &offset).is_ok();
    assert!(check(json!({"filename": "a"}), json!({"position": 0})));
    assert!(!check(json!({"filename": "a"}), json!({"position": -1})));
    assert!(!check(json!({"file": "a"}), json!({"position": 0})));
    assert!(Generator.check_offset(&settings, &json!({}), &json!({"position": 0})).is_err());
}
