//! The commands that replace `cp`, `mv`, `rm` and an editor.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_raises_the_start_offset() {
    let (source, data) = (tempfile::tempdir().unwrap(), data().await);
    let foreign = write_partition(source.path(), "orders", 0);
    assert_eq!(run(&["adopt", path(&source), "--data", path(&data), "--execute"]).0, 0);
    let folder = format!("{}/orders-0", path(&data));
    let repair = |place: &str, offset: &str, more: &[&str]| {
        run(&[&["repair", place, "--start-offset", offset], more].concat())
    };
    for (place, offset, reason) in [
        (path(&data), "7", "one partition"),
        (foreign.to_str().unwrap(), "7", "one partition"),
        (&folder, "21", "cannot start at offset 21"),
        (&format!("{}/__cluster_metadata-0", path(&data)), "1", "__cluster_metadata-0"),
    ] {
        let (code, _, errors) = repair(place, offset, &["--execute"]);
        assert!(code != 0 && errors.contains(reason), "{place}: {errors}");
    }
    for (more, lost) in
        [(&[][..], json!([[0, 13]])), (&["--execute"], json!([[0, 13]])), (&[], json!([]))]
    {
        let (code, document, errors) = repair(&folder, "13", more);
        assert_eq!((code, &document["partitions"][0]["lost"]), (0, &lost), "{errors}");
    }
    assert_eq!(run(&["verify", path(&data)]).0, 0);
    let broker = start(data.path()).await;
    let described = describe(&broker, "orders");
    let offsets = &described["topics"][0]["partitions"][0]["offsets"];
    assert_eq!([&offsets["earliest"], &offsets["latest"]], [13, 20], "{described}");
    broker.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_refuses_to_raise_the_start_of_a_tiered_partition() {
    let (data, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = ServerConfig::embedded()
        .set("log.dirs", path(&data))
        .set("remote.log.storage.system.enable", "true")
        .set("remote.log.storage.url", &format!("file://{}", path(&store)));
    let broker = Broker::start(server.build().unwrap()).await.unwrap();
    command(&broker, "topic create orders --config remote.storage.enable=true");
    command(&broker, "produce orders");
    broker.shutdown().await.unwrap();
    let folder = format!("{}/orders-0", path(&data));
    let (code, _, errors) = run(&["repair", &folder, "--start-offset", "1", "--execute"]);
    assert!(code != 0 && errors.contains("the partition is tiered"), "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_metadata_a_new_start_needs_force() {
    let (data, metadata) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = ServerConfig::embedded()
        .set("log.dirs", path(&data))
        .set("metadata.log.dir", path(&metadata));
    let broker = Broker::start(server.build().unwrap()).await.unwrap();
    command(&broker, "topic create orders");
    command(&broker, "perf produce orders --records 1");
    broker.shutdown().await.unwrap();
    let folder = format!("{}/orders-0", path(&data));
    let repair = ["repair", &folder, "--start-offset", "1", "--execute", "--force"];
    let (code, _, errors) = run(&repair[..5]);
    assert!(code != 0 && errors.contains("may be tiered"), "{errors}");
    let (code, document, errors) = run(&repair);
    assert_eq!((code, &document["partitions"][0]["lost"]), (0, &json!([[0, 1]])), "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_made_and_restored_without_a_shell() {
    let place = tempfile::tempdir().unwrap();
    let [logs, backup, old] = ["logs", "backup", "old"].map(|it| format!("{}/{it}", path(&place)));
    let partition = write_partition(place.path(), "orders", 0);
    let refuses = |arguments: &[&str], reason: &str| {
        let (code, _, errors) = run(arguments);
        assert!(code != 0 && errors.contains(reason), "{arguments:?}: {errors}");
    };
    let broker = start(Path::new(&logs)).await;
    refuses(&["copy", &logs, &backup], "in use");
    refuses(&["copy", partition.to_str().unwrap(), &format!("{logs}/orders-0")], "in use");
    refuses(&["move", &format!("{logs}/__cluster_metadata-0"), &old], "in use");
    refuses(&["delete", &logs, "--execute"], "in use");
    broker.shutdown().await.unwrap();
    assert_eq!(run(&["adopt", partition.to_str().unwrap(), "--data", &logs, "--execute"]).0, 0);

    // An interrupted copy has left this.
    fs::create_dir_all(format!("{backup}.headwater-partial/orders-0")).unwrap();
    refuses(&["copy", &format!("{backup}.headwater-partial"), &backup], "outside the source");
    let running = fs::File::create(format!("{backup}.headwater-lock")).unwrap();
    running.lock().unwrap();
    refuses(&["copy", &logs, &backup], ".headwater-lock");
    drop(running);
    assert_eq!(run(&["copy", &logs, &backup]).0, 0);
    let link = format!("{}/latest", path(&place));
    std::os::unix::fs::symlink(&backup, &link).unwrap();
    refuses(&["delete", &format!("{link}/"), "--execute"], "symbolic link");
    refuses(&["move", &link, &old], "symbolic link");
    let time = |dir: &str| {
        segments(&Path::new(dir).join("orders-0"))[0].metadata().unwrap().modified().unwrap()
    };
    assert_eq!(time(&backup), time(&logs));
    refuses(&["copy", &logs, &backup], "must be a new path");
    refuses(&["move", &logs, &backup], "must be a new path");
    refuses(&["copy", &logs, &format!("{logs}/inside")], "outside the source");
    refuses(&["delete", path(&place), "--execute"], "neither a log directory");

    assert_eq!(run(&["move", &logs, &old]).0, 0);
    assert_eq!(run(&["copy", &backup, &logs]).0, 0);
    assert!(run(&["delete", &old]).0 == 0 && Path::new(&old).exists());
    assert!(run(&["delete", &old, "--execute"]).0 == 0 && !Path::new(&old).exists());
    let broker = start(Path::new(&logs)).await;
    let described = describe(&broker, "orders");
    assert_eq!(described["topics"][0]["partitions"][0]["offsets"]["latest"], 20, "{described}");
    broker.shutdown().await.unwrap();
}
