//! The HDFS sink against a server in memory, and against Hadoop.

use crate::commits::{BY_FIELD, numbers, put_and_flush};
use crate::webhdfs::{Fate, FileSystem};
use crate::{context, from_json, partition};
use headwater_connector::testing::{self, Server};
use headwater_connector::{Connector, Error, Finding, Json, Settings, Sink, SinkTask, StartReason};
use headwater_s3_sink::HdfsSink;
use headwater_security::issue::Authority;
use std::ops::Range;
use std::process::Command;
use std::time::SystemTime;

/// Pairs such as `a=b c=d`. No file closes by the clock, and no request is repeated, unless they ask for it.
fn parse(port: u16, pairs: &str) -> Result<Settings, Vec<Finding>> {
    let pairs = format!(
        "name=c hdfs.url=webhdfs://127.0.0.1:{port} hdfs.user=ann file.max.age.ms=-1 hdfs.retries=0
         retry.backoff.ms=0 format.class=io.confluent.connect.hdfs.json.JsonFormat {pairs}"
    );
    let pairs = pairs.split_whitespace().map(|it| it.split_once('=').unwrap());
    let given = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Settings::parse(HdfsSink::default().settings(), &given)
}

/// A task that has opened the partition, and its next offset.
async fn open(port: u16, pairs: &str) -> Result<(Box<dyn SinkTask>, i64), Error> {
    let mut task = HdfsSink::default().start(&parse(port, pairs).unwrap(), context()).await?;
    let stored = testing::open(&mut *task, &[partition()], StartReason::Continued).await?;
    Ok((task, stored.get(&partition()).map_or(0, |it| it.next)))
}

/// Writes the offsets from the stored one up to `end`.
async fn write(port: u16, pairs: &str, end: i64) -> Result<(), Error> {
    let (mut task, next) = open(port, pairs).await?;
    put_and_flush(&mut *task, next..end).await
}

async fn reset(port: u16) {
    let settings = parse(port, "").unwrap();
    HdfsSink::default().alter_offsets(&settings, "c", None).await.unwrap();
}

async fn healthy() -> (FileSystem, u16) {
    let hdfs = FileSystem::default();
    let port = hdfs.serve(|_, _| Fate::Pass).await;
    (hdfs, port)
}

fn names(hdfs: &FileSystem) -> Vec<String> {
    hdfs.files().into_keys().filter(|it| !it.contains("/_headwater/")).collect()
}

fn sorted(lines: &str) -> Vec<i64> {
    let number = |line: &str| serde_json::from_str::<Json>(line).unwrap()["n"].as_i64().unwrap();
    let mut numbers: Vec<_> = lines.lines().map(number).collect();
    numbers.sort_unstable();
    numbers
}

fn stored(hdfs: &FileSystem) -> Vec<i64> {
    let files = hdfs.files();
    sorted(&names(hdfs).iter().map(|it| files[it].as_str()).collect::<String>())
}

fn range(offsets: Range<i64>) -> Vec<i64> {
    offsets.collect()
}

/// A server that is gone from the request `last` on.
async fn dying(hdfs: &FileSystem, last: usize, acts: bool) -> u16 {
    hdfs.serve(move |number, _| match number {
        _ if number < last => Fate::Pass,
        _ if number == last && acts => Fate::DropAnswer,
        _ => Fate::Drop,
    })
    .await
}

#[tokio::test]
async fn files_have_confluents_names() {
    let (hdfs, port) = healthy().await;
    write(port, "flush.size=3", 4).await.unwrap();
    let pairs = format!(
        "hdfs.url=hdfs://cluster/base hdfs.webhdfs.urls=http://127.0.0.1:{port} {BY_FIELD}
         topics.dir=x/${{topic}} filename.offset.zero.pad.width=0"
    );
    let (mut task, _) = open(port, &pairs).await.unwrap();
    task.put(&from_json(&[r#"{"side":"a:b/../c&d"}"#])).await.unwrap();
    task.flush().await.unwrap();
    let (mut task, _) = open(port, "topics.dir=y format.class=StringFormat").await.unwrap();
    task.put(&from_json(&[r#""a""#, r#""b""#])).await.unwrap();
    task.flush().await.unwrap();
    let expected = [
        "/base/x/t/t/side=a%3Ab%2F..%2Fc&d/t+0+0+0.json",
        "/topics/t/partition=0/t+0+0000000000+0000000002.json",
        "/topics/t/partition=0/t+0+0000000003+0000000003.json",
        "/y/t/partition=0/t+0+0000000000+0000000001.txt",
    ];
    assert_eq!(names(&hdfs), expected);
    assert_eq!(hdfs.files()[expected[3]], "a\nb\n");
}

#[tokio::test]
async fn a_crash_at_each_request_neither_repeats_nor_loses_a_record() {
    for (last, acts) in (0..).flat_map(|last| [(last, false), (last, true)]) {
        let (hdfs, port) = healthy().await;
        let pairs = format!("{BY_FIELD} flush.size=4");
        let outcome = write(dying(&hdfs, last, acts).await, &pairs, 8).await;
        let visible = stored(&hdfs);
        // The next task cuts and names its files differently.
        let (mut task, next) = open(port, "").await.unwrap();
        assert!(visible.iter().all(|it| *it < next), "{last}: a reader saw too much");
        assert_eq!(stored(&hdfs), range(0..next), "{last}");
        put_and_flush(&mut *task, next..9).await.unwrap();
        assert_eq!(stored(&hdfs), range(0..9), "{last}");
        assert_eq!(hdfs.files().keys().filter(|it| it.contains(".commit")).count(), 1, "{last}");
        match outcome {
            Ok(()) => return assert_eq!(next, 8),
            Err(error) => assert!(error.is_transient(), "{error}"),
        }
    }
}

#[tokio::test]
async fn a_request_that_acts_twice_does_no_harm() {
    // Two commits with an append each take fewer requests.
    for lost in 0..100 {
        let (hdfs, port) = healthy().await;
        let fate =
            move |number, _: &str| if number == lost { Fate::DropAnswer } else { Fate::Pass };
        let pairs = "hdfs.retries=1 hdfs.part.size=1024 flush.size=80";
        if let Err(error) = write(hdfs.serve(fate).await, pairs, 160).await {
            assert!(error.is_transient() && error.to_string().contains("DataNode"), "{error}");
            write(port, "", 160).await.unwrap();
        }
        assert_eq!(stored(&hdfs), range(0..160), "{lost}");
    }
}

#[tokio::test]
async fn large_files_reach_an_erasure_coded_directory() {
    let (hdfs, port) = healthy().await;
    hdfs.use_erasure_coding("/topics");
    let error = write(port, "hdfs.part.size=1024", 160).await.unwrap_err();
    assert!(error.is_transient() && error.to_string().contains("erasure-coded"), "{error}");
    write(port, "hdfs.part.size=1024", 160).await.unwrap();
    assert_eq!(stored(&hdfs), range(0..160));
}

async fn a_zombie_loses(port: u16, start: i64) {
    let (mut old, _) = open(port, BY_FIELD).await.unwrap();
    let (mut new, _) = open(port, BY_FIELD).await.unwrap();
    old.put(&numbers(start..start + 4)).await.unwrap();
    put_and_flush(&mut *new, start..start + 2).await.unwrap();
    let error = old.flush().await.unwrap_err();
    assert!(error.is_transient() && error.to_string().starts_with("another task"), "{error}");
}

#[tokio::test]
async fn only_one_of_two_tasks_with_the_same_partition_commits() {
    let (hdfs, port) = healthy().await;
    for start in [0, 2] {
        a_zombie_loses(port, start).await;
        assert_eq!(stored(&hdfs), range(0..start + 2));
    }
}

#[tokio::test]
async fn a_replay_replaces_its_own_files_wherever_it_crashes() {
    for last in 0.. {
        let (hdfs, port) = healthy().await;
        write(port, "flush.size=3", 6).await.unwrap();
        reset(port).await;
        let outcome = write(dying(&hdfs, last, true).await, "flush.size=2", 6).await;
        write(port, "flush.size=2", 6).await.unwrap();
        assert_eq!((stored(&hdfs), names(&hdfs).len()), (range(0..6), 4), "{last}");
        if outcome.is_ok() {
            break;
        }
    }
}

#[tokio::test]
async fn the_file_of_another_connector_stays() {
    let (hdfs, port) = healthy().await;
    let pairs = "filename.offset.zero.pad.width=0";
    write(port, pairs, 2).await.unwrap();
    write(port, &format!("{pairs} hdfs.commit.dir=other/_headwater"), 2).await.unwrap();
    let expected = ["t+0+0+1.json", "t+0+0~1+1.json"];
    assert_eq!(names(&hdfs), expected.map(|it| format!("/topics/t/partition=0/{it}")));
}

#[tokio::test]
async fn it_follows_a_failover_and_outlasts_the_safe_mode() {
    let hdfs = FileSystem::default();
    let mut is_active = true;
    let first = hdfs.serve(move |_, target| {
        is_active &= !target.contains(".tmp?op=RENAME");
        if is_active { Fate::Pass } else { Fate::Throw(403, "StandbyException", "") }
    });
    let second = hdfs.serve(|number, _| match number {
        0 => Fate::Throw(403, "SecurityException", "ipc.StandbyException"),
        1 => Fate::Throw(403, "SafeModeException", "Name node is in safe mode."),
        2 => Fate::Throw(403, "RetriableException", ""),
        _ => Fate::Pass,
    });
    let (first, second) = (first.await, second.await);
    let urls = format!("http://127.0.0.1:{first},http://127.0.0.1:{second}");
    write(first, &format!("hdfs.webhdfs.urls={urls} hdfs.retries=3"), 3).await.unwrap();
    assert_eq!(stored(&hdfs), range(0..3));
}

#[tokio::test]
async fn a_token_is_sent_but_never_shown() {
    let hdfs = FileSystem::default();
    let port = hdfs.serve(|_, target| match target.contains("&delegation=good") {
        true if !target.contains("user.name") => Fate::Pass,
        _ => Fate::Throw(403, "InvalidToken", "hunter2 has expired"),
    });
    let port = port.await;
    write(port, "hdfs.user= hdfs.delegation.token=good", 1).await.unwrap();
    let error = write(port, "hdfs.user= hdfs.delegation.token=hunter2", 2).await.unwrap_err();
    let text = error.to_string();
    assert!(!error.is_transient() && text.contains("[hidden] has expired"), "{text}");
}

#[tokio::test]
async fn with_tls_each_server_needs_a_trusted_certificate() {
    let (hdfs, plain) = healthy().await;
    let [ours, other] =
        ["ours", "other"].map(|name| Authority::new(name, SystemTime::now()).unwrap());
    let trusted = hdfs.serve_tls(plain, &ours.issue("node", &["127.0.0.1"]).unwrap()).await;
    let foreign = hdfs.serve_tls(plain, &other.issue("node", &["127.0.0.1"]).unwrap()).await;
    let store = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&store, ours.certificate()).unwrap();
    let pairs = |name_node: u16| {
        format!(
            "hdfs.url=swebhdfs://127.0.0.1:{name_node} hdfs.ssl.truststore.type=PEM
             hdfs.ssl.truststore.location={}",
            store.path().display()
        )
    };
    let secure = |port: u16| Some(format!("https://127.0.0.1:{port}"));
    for (name_node, data_node, expected) in [
        (foreign, secure(trusted), "check hdfs.ssl.truststore.location"),
        (trusted, secure(foreign), "check hdfs.ssl.truststore.location"),
        (trusted, None, "the DataNode has no TLS"),
    ] {
        *hdfs.data_node.lock() = data_node;
        let error = write(plain, &pairs(name_node), 3).await.unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains(expected), "{error}");
        assert!(hdfs.files().is_empty());
    }
    *hdfs.data_node.lock() = secure(trusted);
    write(plain, &pairs(trusted), 3).await.unwrap();
    assert_eq!(stored(&hdfs), range(0..3));
}

#[tokio::test]
async fn it_refuses_what_it_cannot_honour() {
    let hdfs = FileSystem::default();
    let port = hdfs.serve(|_, _| Fate::Throw(401, "", "")).await;
    let plain = format!("hdfs.url=swebhdfs://cluster hdfs.webhdfs.urls=http://127.0.0.1:{port}");
    for (pairs, expected) in [
        ("", "if HDFS uses Kerberos"),
        ("hdfs.authentication.kerberos=true", "no Kerberos"),
        ("hive.integration=true", "Hive"),
        ("hdfs.url=hdfs://127.0.0.1:1", "hdfs.webhdfs.urls: the sink uses WebHDFS"),
        ("hdfs.url=webhdfs://ann:secret@127.0.0.1:1", "not in a URL"),
        ("hdfs.url=file:///tmp", "begin it with"),
        ("hdfs.ssl.truststore.location=ca.pem", "https://"),
        (plain.as_str(), "https://"),
        ("hdfs.delegation.token=a", "only one"),
        ("format.class=io.confluent.connect.hdfs.orc.OrcFormat", "format.class: give"),
        ("topics.dir=${1}", "only variable"),
    ] {
        let findings = match parse(port, pairs) {
            Ok(settings) => HdfsSink::default().validate(&settings).await,
            Err(findings) => findings,
        };
        assert!(findings[0].to_string().contains(expected), "{pairs}: {findings:?}");
    }
}

/// The output of Hadoop's shell, which uses the native protocol.
fn dfs(server: &Server, arguments: &[&str]) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../xtask/tools/servers");
    let home = Command::new(script).args(["home", "hdfs"]).output().unwrap().stdout;
    let mut shell = Command::new(format!("{}/bin/dfs", str::from_utf8(&home).unwrap().trim()));
    shell.args(["-fs", &format!("hdfs://127.0.0.1:{}", server.port() + 1)]);
    let output = shell.args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
#[ignore = "needs HDFS"]
async fn hadoops_client_reads_each_record_once() {
    let server = Server::start("hdfs", &[]);
    let (port, pairs) = (server.port(), format!("{BY_FIELD} hdfs.part.size=1024"));
    a_zombie_loses(port, 0).await;
    let (mut task, next) = open(port, &pairs).await.unwrap();
    put_and_flush(&mut *task, next..200).await.unwrap();
    server.kill();
    assert!(put_and_flush(&mut *task, 200..210).await.unwrap_err().is_transient());
    server.start_again(&[]);
    write(port, &pairs, 300).await.unwrap();
    write(port, "topics.dir=ä+:%", 2).await.unwrap();
    reset(port).await;
    write(port, &format!("{pairs} flush.size=150"), 310).await.unwrap();
    assert_eq!(sorted(&dfs(&server, &["-cat", "/topics/t/*/*"])), range(0..310));

    dfs(&server, &["-chmod", "-R", "755", "/topics"]);
    let stranger = write(port, "hdfs.user=bob", 311).await.unwrap_err();
    assert!(stranger.to_string().contains("Permission denied"), "{stranger}");
}
