//! State folders in good and bad shape, and the memory limit.

#[path = "../../src/net/state/blocks.rs"]
mod blocks;

use crate::running::shop::{Instance, Shop, topology};
use headwater_harness::wait::until;
use headwater_streams::{Streams, StreamsError, TaskPhase, Topology};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Runs the shop for one more order in each city. Returns the records that task 1_0 has restored.
async fn round(shop: &Shop, number: i64) -> u64 {
    let copy = shop.start("only");
    shop.customer.order(1).await;
    shop.customer.expect(number).await;
    let task =
        copy.handle.tasks().into_iter().find(|task| (task.subtopology, task.partition) == (1, 0));
    copy.close().await;
    task.unwrap().restored
}

#[tokio::test]
async fn a_sound_file_is_kept_and_any_other_is_rebuilt() {
    let (shop, other) = (Shop::open(&[]).await, Shop::open(&[]).await);
    let file = |shop: &Shop, task| shop.folder.path().join(format!("only/shop/{task}.state"));
    other.customer.order(50).await;
    tokio::join!(round(&shop, 1), round(&other, 51));
    let old = fs::read(file(&shop, "1_0")).unwrap();
    assert_eq!(round(&shop, 2).await, 0);
    let mut renamed = fs::read(file(&shop, "1_0")).unwrap();
    while let Some(at) = renamed.windows(5).position(|bytes| bytes == b"city ") {
        renamed[at] = b'p';
    }
    let foreign = [file(&shop, "1_1"), file(&other, "1_0")].map(|path| fs::read(path).unwrap());
    for (number, bytes) in
        (3..).zip([&renamed, &old, &old[..old.len() / 2], b"", b"text", &foreign[0], &foreign[1]])
    {
        fs::write(file(&shop, "1_0"), bytes).unwrap();
        assert_ne!(round(&shop, number).await, 0, "round {number}");
    }
}

/// Removes all that 0.1.1 did not write from a state file with one store and no sorted runs.
fn downgrade(path: &Path) {
    use redb::ReadableTable;
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let file = redb::Database::builder().create_with_backend(blocks::Blocks(file)).unwrap();
    let write = file.begin_write().unwrap();
    let table = redb::TableDefinition::<&str, &str>::new("/checkpoints");
    assert_eq!(redb::ReadableTableMetadata::len(&write.open_table(table).unwrap()).unwrap(), 1);
    write.delete_table(table).unwrap();
    assert_eq!(write.list_tables().unwrap().count(), 2, "the offsets and the store");
    let mut offsets =
        write.open_table(redb::TableDefinition::<&str, i64>::new("/offsets")).unwrap();
    let keys = offsets.iter().unwrap().map(|it| it.unwrap().0.value().to_owned());
    let identity = keys.filter(|key| key.starts_with("3 ")).last().unwrap();
    let time = offsets.remove(&*identity).unwrap().unwrap().value();
    offsets.insert(&*identity.replacen('3', "1", 1), time).unwrap();
    drop(offsets);
    write.commit().unwrap();
}

#[tokio::test]
async fn a_file_of_0_1_1_is_kept_and_gets_checkpoints() {
    let shop = Shop::open(&[]).await;
    round(&shop, 1).await;
    for number in [2, 3] {
        downgrade(&shop.folder.path().join("only/shop/1_0.state"));
        assert_eq!(round(&shop, number).await, 0);
    }
}

#[tokio::test]
async fn sorted_runs_continue_a_file_of_0_1_1_and_are_rebuilt_if_they_do_not_fit() {
    let (shop, mut expected) = (Shop::open(&[]).await, String::new());
    let keys = || (0..30).map(|key| key.to_string());
    // Appends the text to the value of each key. Returns the count of restored records.
    let mut append = async |text: &str| {
        let mut topology = Topology::new("shop");
        let orders = topology.stream::<String, String>("orders");
        orders.group_by_key().reduce("texts", |old, new| format!("{old}{new}"));
        let copy = Instance::start(topology, shop.config("only"));
        shop.customer.send("orders", keys().map(|key| (key, text.to_owned()))).await;
        expected += text;
        until(async || shop.customer.is_consumed("orders").await).await;
        for key in keys() {
            until(async || {
                let found = copy.handle.get::<String>("texts", &key).await;
                found.map(|found| assert!(found.as_ref() == Some(&expected))).is_ok()
            })
            .await;
        }
        let restored: u64 = copy.handle.tasks().iter().map(|task| task.restored).sum();
        copy.close().await;
        restored
    };
    let runs = shop.folder.path().join("only/shop/0_0.runs");
    append("a").await;
    assert!(!runs.exists());
    downgrade(&runs.with_extension("state"));
    assert_eq!(append(&"b".repeat(70_000)).await, 0);
    let old = fs::read(&runs).unwrap();
    assert_eq!(append("c").await, 0);
    fs::write(&runs, old).unwrap();
    assert_ne!(append("d").await, 0);
    fs::remove_file(&runs).unwrap();
    assert_ne!(append("e").await, 0);
}

#[tokio::test]
async fn a_folder_that_is_taken_or_cannot_be_written_stops_the_application() {
    let shop = Shop::open(&[]).await;
    let copy =
        Instance::start(topology(), shop.config("only").set("state.checkpoint.interval.ms", 0));
    assert!(matches!(
        Streams::new(topology(), shop.config("only")),
        Err(StreamsError::FolderInUse { .. })
    ));
    copy.has(4, TaskPhase::Running).await;
    let obstacle = shop.folder.path().join("only/shop/1_0.state");
    fs::create_dir(&obstacle).unwrap();
    shop.customer.order(1).await;
    assert!(copy.error().await.contains("1_0.state: I/O error"));
    fs::remove_dir(obstacle).unwrap();
    round(&shop, 2).await;
}

#[tokio::test]
async fn only_a_store_on_disk_may_be_larger_than_the_memory() {
    const KEYS: usize = 120;
    const LIMIT: usize = 8 << 20;
    let shop = Shop::open(&[]).await;
    let value = |key: usize| format!("<{key:03}>").repeat(20_000);
    let start = |in_memory| {
        let mut topology = Topology::new("shop");
        if in_memory {
            topology.in_memory();
        }
        topology
            .stream::<String, String>("orders")
            .group_by_key()
            .reduce("large", |_, newest| newest);
        Instance::start(topology, shop.config("only").memory_bytes(LIMIT))
    };
    let read_all = async |copy: Instance| {
        until(async || shop.customer.is_consumed("orders").await).await;
        for key in 0..KEYS {
            until(async || {
                copy.handle
                    .get::<String>("large", &key.to_string())
                    .await
                    .map(|found| assert!(found == Some(value(key))))
                    .is_ok()
            })
            .await;
        }
        until(async || copy.metric("store-memory-bytes") < LIMIT as u64).await;
        copy.close().await;
    };
    shop.customer.send("orders", (0..KEYS).map(|key| (key.to_string(), value(key)))).await;
    read_all(start(false)).await;
    let copy = start(false);
    copy.has(2, TaskPhase::Running).await;
    // The files are open, so only the reads find this damage.
    for path in ["0_0", "0_1"].map(|task| shop.folder.path().join(format!("only/shop/{task}.runs")))
    {
        let (bytes, file) =
            (fs::read(&path).unwrap(), fs::File::options().write(true).open(path).unwrap());
        for at in (0..bytes.len()).step_by(10_001).filter(|at| bytes[*at] == b'<') {
            file.write_all_at(b"!", at as u64).unwrap();
        }
    }
    read_all(copy).await;
    assert!(start(true).error().await.contains("raise memory.max.bytes"));
}
