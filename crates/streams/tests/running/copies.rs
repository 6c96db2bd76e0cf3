//! Copies share the work, take over from each other, and answer reads.

use crate::running::shop::{CITIES, Instance, Shop, topology};
use futures_util::FutureExt;
use headwater_client::Security;
use headwater_client::admin::{CreatePartitions, MorePartitions, OffsetSpec};
use headwater_client::internal::http::{Authorization, Call};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_security::issue::Authority;
use headwater_streams::TaskPhase::{Running, Standby};
use headwater_streams::{BoxError, ReadError, StreamThreads, Streams, StreamsConfig, Topology};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;

async fn one_of_two_copies_is_killed(protocols: &'static str) {
    let settings = [
        ("group.coordinator.rebalance.protocols", protocols),
        ("group.streams.num.standby.replicas", "1"),
        ("group.streams.session.timeout.ms", "6000"),
    ];
    let shop = Shop::open(&settings).await;
    let config = |copy| {
        shop.config(copy)
            .set("num.standby.replicas", 1)
            .set("session.timeout.ms", 6000)
            .set("transaction.timeout.ms", 6000)
    };
    let first =
        Instance::start(topology(), config("first").set("repartition.purge.interval.ms", 0));
    first.has(4, Running).await;
    shop.customer.order(100).await;
    let second = Instance::start(topology(), config("second"));
    second.has(2, Running).await;
    until(async || {
        [&first, &second]
            .iter()
            .flat_map(|it| it.handle.tasks())
            .filter(|task| task.phase == Standby)
            .count()
            == 2
    })
    .await;
    shop.customer.order(400).await;
    second.kill().await;
    shop.customer.order(100).await;
    shop.customer.expect(600).await;
    until(async || {
        shop.customer
            .offsets("shop-by-city-repartition", OffsetSpec::Earliest)
            .await
            .is_some_and(|starts| !starts.contains(&0))
    })
    .await;
    first.close().await;
}

#[tokio::test]
async fn every_order_counts_once_if_a_copy_is_killed() {
    one_of_two_copies_is_killed("classic,consumer,streams").await;
}

#[tokio::test]
async fn a_broker_without_streams_groups_gets_an_ordinary_group() {
    one_of_two_copies_is_killed("classic,consumer").await;
}

#[tokio::test]
async fn an_application_outlasts_its_broker() {
    let mut shop = Shop::open(&[]).await;
    let copy = Instance::start(topology(), shop.config("only").threads(2));
    copy.has(4, Running).await;
    shop.customer.order(300).await;
    shop.broker.kill();
    shop.broker.restart();
    shop.customer.order(1).await;
    shop.customer.expect(301).await;
    copy.close().await;
}

#[tokio::test]
async fn applications_share_threads_with_and_without_transactions() {
    let shop = Shop::open(&[]).await;
    let (threads, mut audit) =
        (StreamThreads::new(&shop.config("both")).unwrap(), Topology::new("audit"));
    audit.stream::<String, String>("orders").group_by_key().count("per-key");
    let audit = Instance::run(Streams::on(&threads, audit, shop.config("both")).unwrap());
    let copy = Instance::run(
        Streams::on(
            &threads,
            topology(),
            shop.config("both").at_least_once().set("commit.interval.ms", 50),
        )
        .unwrap(),
    );
    shop.customer.order(3).await;
    shop.customer.expect(3).await;
    copy.close().await;
    shop.customer.order(1).await;
    until(async || matches!(audit.handle.get::<i64>("per-key", "0").await, Ok(Some(2)))).await;
    assert!(matches!(audit.handle.get::<i64>("other", "0").await, Err(ReadError::UnknownStore(_))));
    audit.close().await;
}

#[tokio::test]
async fn a_read_needs_no_worker_unless_the_task_has_open_work_or_its_thread_hangs() {
    let shop = Shop::open(&[]).await;
    shop.customer.create("stops", 1).await;
    let config = || shop.config("both").at_least_once().set("commit.interval.ms", 600_000);
    let threads = StreamThreads::new(&config().set("num.stream.threads", 1)).unwrap();
    let mut counts = Topology::new("counts");
    counts.stream::<String, String>("orders").group_by_key().count("per-key");
    let counts = Instance::run(Streams::on(&threads, counts, config()).unwrap());
    shop.customer.send("orders", [("key".into(), "order".into())]).await;
    until(async || counts.handle.tasks().iter().any(|task| task.processed == 1)).await;
    // The read waits for a commit, and only a commit counts the record.
    assert_eq!(counts.handle.get::<i64>("per-key", "key").await.unwrap(), Some(1));
    assert_eq!(counts.handle.progress().records_in, 1);
    let at_once = |key: &str| counts.handle.get::<i64>("per-key", key).now_or_never();
    until(async || matches!(at_once("key"), Some(Ok(Some(1))))).await;
    until(async || matches!(at_once("other"), Some(Ok(None)))).await;

    let (open, gate) = std::sync::mpsc::channel::<()>();
    let (gate, entered) = (std::sync::Mutex::new(gate), Arc::new(Semaphore::new(0)));
    let (mut stopper, has_entered) = (Topology::new("stopper"), Arc::clone(&entered));
    stopper.stream::<String, String>("stops").for_each(move |_, _| {
        entered.add_permits(1);
        _ = gate.lock().unwrap().recv();
    });
    let stopper = Instance::run(Streams::on(&threads, stopper, config()).unwrap());
    shop.customer.send("stops", [("key".into(), "stop".into())]).await;
    soon(has_entered.acquire()).await.unwrap().forget();
    until(async || at_once("key").is_none()).await;
    drop(open);
    stopper.close().await;
    counts.close().await;
}

#[tokio::test]
async fn a_copy_that_hangs_loses_its_tasks_and_its_open_work() {
    let shop = Shop::open(&[]).await;
    let start = |config, gate: Arc<Semaphore>| {
        let mut topology = Topology::new("shop");
        let counts = topology.stream::<String, String>("orders").group_by_key().count("per-key");
        counts
            .updates()
            .map_async(1, move |_, count| {
                let gate = Arc::clone(&gate);
                async move { Ok::<_, BoxError>(gate.acquire().await.map(|_| count)?) }
            })
            .to("counts");
        Instance::start(topology, config)
    };
    let gate = Arc::new(Semaphore::new(0));
    let config = shop
        .config("first")
        .set("max.poll.interval.ms", 2000)
        .set("transaction.timeout.ms", 10_000);
    let first = start(config, Arc::clone(&gate));
    first.has(2, Running).await;
    shop.customer.send("orders", [("key".into(), "order".into())]).await;
    // The count is in the store and in an open transaction, but no read sees it.
    until(async || {
        shop.customer
            .offsets("shop-per-key-changelog", OffsetSpec::Latest)
            .await
            .is_some_and(|ends| ends != [0, 0])
    })
    .await;
    let handle = first.handle.clone();
    let early = tokio::spawn(async move { handle.get::<i64>("per-key", "key").await });
    let second = start(shop.config("second"), Arc::new(Semaphore::new(1)));
    until(async || matches!(second.handle.get::<i64>("per-key", "key").await, Ok(Some(1)))).await;
    second.close().await;
    assert!(early.await.unwrap().is_err());
    gate.add_permits(1);
    shop.customer.send("orders", [("key".into(), "order".into())]).await;
    let mut counts = shop.customer.reader("counts");
    for count in [1, 2] {
        assert_eq!(soon(counts.poll_one()).await.unwrap().value_as::<i64>().unwrap(), count);
    }
    assert_ne!(first.metric("rollback-total"), 0);
}

#[tokio::test]
async fn a_new_partition_gets_a_task() {
    let (shop, mut topology) = (Shop::open(&[]).await, Topology::new("shop"));
    topology.stream::<String, String>("orders").to("counts");
    let copy = Instance::start(topology, shop.config("only"));
    copy.has(2, Running).await;
    let topics = [("orders".to_owned(), MorePartitions { total: 3, assignment: None })].into();
    shop.customer
        .admin()
        .create_partitions(CreatePartitions { topics, ..Default::default() })
        .await;
    copy.has(3, Running).await;
}

async fn http(copy: &Instance, line: &str, host: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(copy.handle.endpoint().unwrap()).await.unwrap();
    stream
        .write_all(
            format!("{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes(),
        )
        .await
        .unwrap();
    let mut answer = String::new();
    soon(stream.read_to_string(&mut answer)).await.unwrap();
    answer
}

#[tokio::test]
async fn each_copy_answers_for_all_keys() {
    let shop = Shop::open(&[]).await;
    let config = shop.config("first").set("http.listener", "127.0.0.1:0");
    let copies = [Instance::start(topology(), config), shop.start("second")];
    copies[0].has(2, Running).await;
    copies[1].has(2, Running).await;
    shop.customer.order(7).await;
    for (copy, city) in copies.iter().flat_map(|copy| (0..CITIES).map(move |city| (copy, city))) {
        until(async || {
            http(copy, &format!("GET /stores/orders-per-city/city%20{city}"), "localhost")
                .await
                .contains(r#""value":7"#)
        })
        .await;
    }
    assert!(copies[1].handle.endpoint().unwrap().starts_with("127.0.0.1:"));
    for (line, host, expected) in [
        ("GET /stores/orders-per-city/nowhere", "localhost", "no such key"),
        ("GET /stores/other/key", "localhost", "no store other"),
        ("PUT /stores/other/key", "localhost", "405"),
        ("GET /metrics", "localhost", "kafka_stream_stream_thread_metrics_commit_total"),
        ("GET /metrics", "other.invalid", "403"),
        (
            "GET /stores/orders-per-city/city%200",
            "localhost\r\nx-forward: true\r\nheadwater-sender: copy.invalid:80",
            "not in the owner's group",
        ),
    ] {
        until(async || http(&copies[0], line, host).await.contains(expected)).await;
    }
}

#[tokio::test]
async fn copies_with_tls_and_a_login_answer_for_all_keys() {
    let (shop, authority) =
        (Shop::open(&[]).await, Authority::new("ca", SystemTime::now()).unwrap());
    let (own, users) =
        (authority.issue("copy", &["127.0.0.1"]).unwrap(), shop.folder.path().join("users"));
    std::fs::write(&users, "ann: secret").unwrap();
    let copies = ["first", "second"].map(|name| {
        let config = shop
            .config(name)
            .set("http.authentication.users.file", users.display())
            .set("http.ssl.keystore.type", "PEM")
            .set("http.ssl.keystore.key", own.key())
            .set("http.ssl.keystore.certificate.chain", own.certificate())
            .set("http.ssl.truststore.type", "PEM")
            .set("http.ssl.truststore.certificates", authority.certificate());
        Instance::start(topology(), config)
    });
    copies[0].has(2, Running).await;
    copies[1].has(2, Running).await;
    shop.customer.order(7).await;
    let trust = [("security.protocol", "SSL"), ("ssl.ca.pem", authority.certificate())];
    let trust = Security::from_properties(trust).unwrap();
    let get = async |copy: &Instance, city: i64, login: Option<&str>| {
        let endpoint = copy.handle.endpoint().unwrap();
        let url = format!("https://{endpoint}/stores/orders-per-city/city%20{city}");
        let headers = Vec::from_iter(login.map(|it| ("authorization", Authorization::basic(it).0)));
        let call = Call {
            headers,
            tls: Some(&trust),
            timeout: Duration::from_secs(180),
            ..Call::get(&url)
        };
        let answer = call.send().await.unwrap();
        format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body))
    };
    for copy in &copies {
        for city in 0..CITIES {
            until(async || get(copy, city, Some("ann:secret")).await.contains(r#""value":7"#))
                .await;
        }
        for login in [None, Some("ann:wrong")] {
            assert_eq!(get(copy, 0, login).await, "401 {\"error\":\"Unauthorized\"}\n");
        }
    }
}

#[tokio::test]
async fn a_protection_of_the_port_is_honoured_or_rejected() {
    for (name, value, expected) in [
        ("http.authentication.user.file", "users", "no setting http.authentication.user.file"),
        ("http.authorization.enabled", "true", "no setting http.authorization.enabled"),
        ("http.authentication.method", "kafka", "checks no ACLs"),
        ("http.authentication.method", "BASIC", "needs users"),
        ("http.ssl.client.authentication", "REQUIRED", "ssl.truststore.location"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        // The application does not run, so it connects to nothing.
        let config = StreamsConfig::new("broker.invalid:9092").state_dir(folder.path());
        let error = Streams::new(topology(), config.set(name, value)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_copy_that_outlives_its_session_gives_up_its_tasks_and_rejoins() {
    let check = async |protocol| {
        let shop = Shop::open(&[("group.streams.session.timeout.ms", "6000")]).await;
        let config = shop.config("only").set("group.protocol", protocol);
        let copy = Instance::start(topology(), config.set("session.timeout.ms", 6000));
        shop.customer.order(1).await;
        shop.customer.expect(1).await;
        shop.broker.pause();
        // The default session would take 45 s.
        tokio::time::timeout(Duration::from_secs(35), copy.has(0, Running)).await.unwrap();
        shop.broker.resume();
        shop.customer.order(1).await;
        shop.customer.expect(2).await;
        copy.close().await;
    };
    tokio::join!(check("streams"), check("classic"));
}
