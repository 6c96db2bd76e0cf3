//! Counts the work of commits and merges.

use crate::maintenance::Lake;
use crate::mock::Traffic;
use crate::*;
use headwater_types::SplitMix64;

impl Mock {
    async fn open_in_memory(&self) -> Task {
        self.state.lock().location = "s3://lake".to_owned();
        let pairs = format!(
            "catalog.s3.endpoint=http://127.0.0.1:{} catalog.s3.path-style-access=true
             catalog.s3.access-key-id=key catalog.s3.secret-access-key=secret
             tables.write-props.history.expire.max-snapshot-age-ms=0",
            self.port
        );
        self.open(&pairs).await.0
    }

    /// Commits one file, which has the record at this offset.
    async fn commit(&self, task: &mut Task, offset: i64) -> Traffic {
        self.state.lock().traffic = Traffic::default();
        assert!(write(task, &numbered(offset..offset + 1)).await.unwrap().is_empty());
        std::mem::take(&mut self.state.lock().traffic)
    }

    pub fn object(&self, location: &Avro) -> Vec<u8> {
        let Avro::String(location) = location else { panic!("{location:?}") };
        self.state.lock().objects[location].clone()
    }

    pub fn avro(&self, location: &Avro) -> Vec<Avro> {
        let bytes = self.object(location);
        apache_avro::Reader::new(&bytes[..]).unwrap().map(Result::unwrap).collect()
    }

    /// The manifests of the last snapshot.
    fn manifests(&self) -> Vec<Avro> {
        let table = self.table("db.t");
        let head = table["snapshots"].as_array().unwrap().last().unwrap();
        self.avro(&head["manifest-list"].as_str().unwrap().into())
    }

    /// The rows of the manifests' live files, sorted.
    pub fn rows_in(&self, manifests: &[Avro]) -> Vec<String> {
        let mut rows = Vec::new();
        let entries = manifests.iter().flat_map(|it| self.avro(get(it, "manifest_path")));
        for entry in entries.filter(|it| *get(it, "status") != Avro::Int(2)) {
            let bytes = self.object(get(get(&entry, "data_file"), "file_path"));
            let file = SerializedFileReader::new(bytes::Bytes::from(bytes)).unwrap();
            rows.extend(file.get_row_iter(None).unwrap().map(|it| it.unwrap().to_string()));
        }
        rows.sort();
        rows
    }

    /// The table must have each uploaded data file once, and these must have the ids below `count`.
    fn check_files(&self, count: i64) {
        assert_eq!(self.rows_in(&self.manifests()), numbered_rows(0..count));
        let uploaded =
            self.state.lock().objects.keys().filter(|it| it.ends_with(".parquet")).count();
        assert_eq!(uploaded as i64, count);
    }
}

#[tokio::test]
async fn a_retry_uploads_only_a_new_list_and_an_unknown_outcome_deletes_nothing() {
    // The ninth commit uploads a data file, its manifest, a merged manifest and a list.
    for (refusals, uploads, deletions) in
        [(vec![], 4, 0), (vec![409, 409], 6, 2), (vec![504], 7, 0), (vec![504, 409], 8, 1)]
    {
        let mock = Mock::start().await;
        let mut task = mock.open_in_memory().await;
        for offset in 0..8 {
            mock.commit(&mut task, offset).await;
        }
        mock.state.lock().refusals = refusals;
        let traffic = mock.commit(&mut task, 8).await;
        assert_eq!((traffic.uploads, traffic.deletions), (uploads, deletions));
        let numbers = mock.manifests().into_iter().map(|it| {
            ["sequence_number", "min_sequence_number"].map(|name| get(&it, name).clone())
        });
        assert_eq!(Vec::from_iter(numbers), [[9, 9].map(Avro::Long), [9, 1].map(Avro::Long)]);
        mock.check_files(9);
    }
}

#[tokio::test]
async fn the_search_for_a_rollback_reads_only_files_that_can_help() {
    use serde_json::json;
    let mock = Mock::start().await;
    let mut task = mock.open_in_memory().await;
    for offset in 0..2 {
        mock.commit(&mut task, offset).await;
    }
    let ours = mock.table("db.t");
    // One foreign snapshot, whose parent no version has.
    let foreign = |sequence: i64| {
        let mut table = ours.clone();
        table["snapshots"] = json!([{"snapshot-id": 7, "sequence-number": sequence}]);
        table["refs"]["main"]["snapshot-id"] = json!(7);
        table
    };
    let mut unwritten = foreign(9);
    unwritten["properties"] = json!({});
    let mut requests_without_log = 0;
    for (mut table, file, reads) in [
        (ours.clone(), ours.to_string(), 0),
        (unwritten, ours.to_string(), 0),
        // It is older than the connector's first snapshot.
        (foreign(0), ours.to_string(), 0),
        (foreign(9), ours.to_string(), 1),
        (foreign(9), "compressed".to_owned(), 1),
    ] {
        let entry = json!({"metadata-file": "s3://lake/earlier"});
        table["metadata-log"] = Json::Array(vec![entry; 100]);
        {
            let mut state = mock.state.lock();
            state.objects.insert("s3://lake/earlier".to_owned(), file.into_bytes());
            state.tables.insert("db.t".to_owned(), table);
            state.traffic = Traffic::default();
        }
        mock.open_in_memory().await;
        let requests = mock.state.lock().traffic.requests;
        if requests_without_log == 0 {
            requests_without_log = requests;
        }
        assert_eq!(requests, requests_without_log + reads);
    }
}

/// So many commits include ten expiries and about fourteen merges.
const WINDOW: i64 = 100;

/// The work of [`WINDOW`] commits, and the table after them.
#[derive(Debug, Default)]
struct Window {
    requests: usize,
    bytes_read: usize,
    bytes_written: usize,
    largest_commit_bytes: usize,
    snapshots: usize,
    manifests: usize,
    metadata_bytes: usize,
}

impl Window {
    async fn run(mock: &Mock, task: &mut Task, first: i64) -> Self {
        let mut window = Self::default();
        for offset in first..first + WINDOW {
            let Traffic { requests, bytes_read, bytes_written, .. } =
                mock.commit(task, offset).await;
            window.requests += requests;
            window.bytes_read += bytes_read;
            window.bytes_written += bytes_written;
            window.largest_commit_bytes =
                window.largest_commit_bytes.max(bytes_read + bytes_written);
        }
        let table = mock.table("db.t");
        window.snapshots = table["snapshots"].as_array().unwrap().len();
        window.manifests = mock.manifests().len();
        window.metadata_bytes = table.to_string().len();
        window
    }

    fn bytes(&self) -> usize {
        self.bytes_read + self.bytes_written
    }
}

/// `ICEBERG_COMMITS=10000` runs it at full length.
#[tokio::test]
async fn late_commits_cost_about_as_much_as_the_hundredth() {
    let commits: i64 = std::env::var("ICEBERG_COMMITS").map_or(400, |it| it.parse().unwrap());
    let mock = Mock::start().await;
    let (mut task, mut windows) = (mock.open_in_memory().await, Vec::new());
    for index in 0..commits / WINDOW {
        let window = Window::run(&mock, &mut task, index * WINDOW).await;
        println!("commits up to {}: {window:?}", (index + 1) * WINDOW);
        windows.push(window);
    }
    mock.check_files(commits);
    // No snapshot expires in the first window.
    let (early, later) = (&windows[1], &windows[2..]);
    for late in later {
        assert!(late.requests * 100 <= early.requests * 110, "{late:?}");
        // A few windows have a large merge.
        assert!(late.bytes() * 100 <= early.bytes() * 125, "{late:?}");
        assert!(late.largest_commit_bytes <= early.largest_commit_bytes + (8 << 20), "{late:?}");
        assert!(late.snapshots <= early.snapshots && late.manifests <= 32, "{late:?}");
        assert!(late.metadata_bytes * 100 <= early.metadata_bytes * 105, "{late:?}");
    }
    let mean = later.iter().map(Window::bytes).sum::<usize>() / later.len();
    let last = later.last().unwrap().bytes();
    assert!(mean.max(last) * 100 <= early.bytes() * 110, "{mean} and {last} bytes after {early:?}");
}

/// `ICEBERG_COMMITS=2880 ICEBERG_ROWS=1000` runs a day of commits.
#[tokio::test]
async fn merges_leave_few_files_and_write_little() {
    let number = |name, usual: i64| std::env::var(name).map_or(usual, |it| it.parse().unwrap());
    let (commits, rows) = (number("ICEBERG_COMMITS", 90), number("ICEBERG_ROWS", 20));
    let (lake, mut random) = (Lake::new("tables.record-layout=envelope"), SplitMix64::new(0));
    let mut writer = lake.open(0).await.unwrap();
    for commit in 0..commits {
        let records =
            Vec::from_iter((commit * rows..(commit + 1) * rows).map(|it| order(it, &mut random)));
        assert!(write(&mut writer.task, &records).await.unwrap().is_empty());
        writer.settle().await.unwrap();
    }
    let (files, bytes) = (lake.total("data-files"), lake.total("files-size"));
    let written = writer.fact("merged_bytes").as_u64().unwrap();
    println!(
        "{commits} commits of {rows} rows: {files} data files with {bytes} bytes; {} merges wrote {:.2} times as much",
        writer.fact("merges"),
        written as f64 / bytes as f64
    );
    assert_eq!(lake.total("records"), (commits * rows) as u64);
    assert!(files <= 50.max(50 * bytes / 1_000_000_000) && written <= 5 * bytes);
}

fn order(id: i64, random: &mut SplitMix64) -> Record {
    let (token, city) = (random.draw(), random.draw() % 97);
    from_json(id, &format!(r#"{{"id": {id}, "token": "t{token:x}", "city": "city {city}"}}"#))
}

#[tokio::test]
async fn a_large_column_without_repeats_gets_no_dictionary() {
    let (mock, mut random) = (Mock::start().await, SplitMix64::new(0));
    let records = Vec::from_iter((0..30_000).map(|it| order(it, &mut random)));
    write(&mut mock.open("").await.0, &records).await.unwrap();
    let bytes = read(get(get(&entries(&mock.table("db.t"))[0], "data_file"), "file_path"));
    let file = SerializedFileReader::new(bytes::Bytes::from(bytes)).unwrap();
    let columns = file.metadata().row_group(0).columns().iter();
    let encoded = columns.filter(|it| it.dictionary_page_offset().is_some());
    assert_eq!(Vec::from_iter(encoded.map(|it| it.column_path().string())), ["city"]);
}
