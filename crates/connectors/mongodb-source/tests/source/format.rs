//! The records' keys, values, schemas and headers.
//!
//! `java/records.json` holds the records of Debezium 3.6.1 and of MongoDB's connector 2.0.1 for the scripts and configs
//! beside it. Each config ran under its own name as `topic.prefix`, with the JSON converter and
//! `replace.null.with.default=false`. A schema or a list of headers stands once in `shared`, and a number refers to it.
//! A line of a script has a database and a command. Several commands are a transaction.

use crate::harness::{Database, Task, json};
use futures_util::future::{join_all, select_all};
use headwater_connector::{Json, Properties, Record, json};
use headwater_mongodb::parse;
use headwater_transforms::Chain;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Times, positions, ids of sessions and versions. The group stays.
const CHANGING: &[&str] = &[
    r#"("(?:ts_ms|ts_us|ts_ns|ord|wallTime|txnNumber)":)-?\d+"#,
    r#"("version":)"[^"]+""#,
    r#"(runId",)"[^"]+""#,
    r#"(_data\\": \\")[0-9A-F]+"#,
    r#"((?:clusterTime|wallTime)\\?": ?"?\{)[^}]+"#,
    r#"(id\\": \{\\"\$binary\\": \\")[^}]+\},\\"uid[^}]+\}\}(?::\d+)?"#,
];

fn steady(record: &Json) -> String {
    static ALL: LazyLock<Vec<Regex>> = LazyLock::new(|| {
        CHANGING.iter().map(|it| RegexBuilder::new(it).unicode(false).build().unwrap()).collect()
    });
    let hide = |text: Vec<u8>, regex: &Regex| regex.replace_all(&text, &b"${1}_"[..]).into_owned();
    String::from_utf8(ALL.iter().fold(record.to_string().into_bytes(), hide)).unwrap()
}

fn as_recorded(record: &Record) -> Json {
    let headers = record.headers.iter().map(|it| json!([&*it.name, it.data.value.as_str()]));
    let [key, value] = [&record.key, &record.value].map(|it| json(it, true));
    json!([
        key["schema"],
        key["payload"],
        value["schema"],
        value["payload"],
        headers.collect::<Json>()
    ])
}

async fn play(database: &Database, script: &str) {
    for line in script.lines() {
        let line = parse::value(line).unwrap();
        let (name, commands) = line.as_array().unwrap().split_first().unwrap();
        let commands: Vec<_> =
            commands.iter().map(|it| it.as_document().unwrap().clone()).collect();
        match commands.as_slice() {
            [command] => drop(database.run(name.as_str().unwrap(), command.clone()).await),
            _ => database.transaction(name.as_str().unwrap(), commands).await,
        }
    }
}

/// The first difference between two texts, with a little of the text before it.
fn difference(ours: &str, theirs: &str) -> String {
    let same = ours.chars().zip(theirs.chars()).take_while(|(a, b)| a == b).count();
    let part =
        |text: &str| text.chars().skip(same.saturating_sub(60)).take(200).collect::<String>();
    format!("\n  ours:   {}\n  theirs: {}", part(ours), part(theirs))
}

#[tokio::test]
#[ignore = "needs MongoDB"]
async fn the_records_are_those_of_the_originals() {
    let database = Database::start(&[]).await;
    play(&database, include_str!("java/before.jsonl")).await;
    let configs: BTreeMap<String, Properties> =
        serde_json::from_str(include_str!("java/configs.json")).unwrap();
    let task = |(name, config): (&String, &Properties)| {
        let own = config.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Task::new(&database.uri, &own.chain([("topic.prefix", name.as_str())]).collect::<Vec<_>>())
    };
    let tasks: Vec<Task> = configs.iter().map(task).collect();
    let catch_up = || join_all(tasks.iter().map(|task| task.catch_up(&database)));
    let script = async {
        catch_up().await;
        play(&database, include_str!("java/changes.jsonl")).await;
        catch_up().await;
    };
    tokio::select! {
        (outcome, ..) = select_all(tasks.iter().map(|it| Box::pin(it.run()))) => panic!("{outcome:?}"),
        () = script => {}
    }
    let mut ours: BTreeMap<String, Vec<Record>> = BTreeMap::new();
    for record in tasks.iter().flat_map(|it| it.recorder.take()) {
        ours.entry(record.topic.to_string()).or_default().push(record);
    }
    let recorded: Json = serde_json::from_str(include_str!("java/records.json")).unwrap();
    let (topics, mut found) = (recorded["topics"].as_object().unwrap(), Vec::new());
    assert_eq!(ours.keys().collect::<Vec<_>>(), topics.keys().collect::<Vec<_>>());
    for (topic, records) in topics {
        assert_eq!(ours[topic].len(), records.as_array().unwrap().len(), "{topic}");
        for (index, record) in ours[topic].iter().enumerate() {
            let mut theirs = records[index].clone();
            for place in [0, 2, 4] {
                theirs[place] =
                    recorded["shared"][theirs[place].as_u64().unwrap() as usize].clone();
            }
            let (ours, theirs) = (steady(&as_recorded(record)), steady(&theirs));
            found.extend(
                (ours != theirs)
                    .then(|| format!("{topic} {index}: {}", difference(&ours, &theirs))),
            );
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    the_transform_gives_the_documents(ours.remove("all.shop.items").unwrap());
}

fn the_transform_gives_the_documents(records: Vec<Record>) {
    let config = [
        ("transforms", "new"),
        ("transforms.new.type", "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState"),
        ("transforms.new.add.fields", "op,collection"),
        ("transforms.new.array.encoding", "document"),
    ];
    let mut chain = Chain::new(&config.map(|(name, it)| (name.into(), it.into())).into()).unwrap();
    let mut documents = BTreeMap::new();
    for record in records.into_iter().filter_map(|it| chain.apply(it).unwrap()) {
        documents
            .insert(json(&record.key, false)["id"].as_i64().unwrap(), json(&record.value, false));
    }
    assert_eq!(
        documents[&3],
        json!({"_id": 3, "replaced": true, "__op": "u", "__collection": "items"})
    );
    assert_eq!((&documents[&1]["a"], &documents[&4]), (&json!(5), &Json::Null));
    // Debezium's text has a bare NaN.
    assert_eq!(documents[&1]["c"]["d"]["_1"], "NaN");
    assert_eq!(documents.len(), 9);
}
