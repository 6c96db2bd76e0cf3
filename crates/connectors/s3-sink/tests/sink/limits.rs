//! Many open files reach their configured size within the memory limit.

use crate::commits::{numbers, stored};
use crate::formats::{must, of, parquet_rows};
use crate::{context, files, open_with, port, record, settings};
use headwater_connector::testing::{self, origin};
use headwater_connector::{Data, Sink, StartReason};
use headwater_formats::{Type, Value};
use headwater_s3_sink::S3Sink;

on_both_servers!(
    a_hundred_partitions_give_whole_files,
    wide_parquet_files_stay_open_in_many_folders,
    a_full_temporary_file_closes_files_and_warns,
);

async fn a_hundred_partitions_give_whole_files() {
    const LIMIT: u64 = 1 << 20;
    const RECORDS: i64 = 300;
    let line = |partition: i32, offset: i64| format!("{partition}/{offset:01000}");
    let pairs = format!(
        "topics.dir=hundred format.class=ByteArrayFormat flush.size={RECORDS} s3.memory.bytes={LIMIT}"
    );
    let context = context();
    let progress = context.progress.clone();
    let mut task = S3Sink::default().start(&settings(port(), &pairs), context).await.unwrap();
    let partitions = Vec::from_iter((0..100).map(|it| ("t".into(), it)));
    testing::open(&mut *task, &partitions, StartReason::Continued).await.unwrap();
    for offset in 0..RECORDS {
        task.tick().await.unwrap();
        assert!(progress.all()["buffered_bytes"].as_u64().unwrap() <= LIMIT);
        let of_partition = |partition| {
            let mut record = record(offset, Data::schemaless(line(partition, offset)));
            record.origin = Some(origin("t", partition, offset));
            record
        };
        task.put(&Vec::from_iter((0..100).map(of_partition))).await.unwrap();
    }
    assert!(progress.all()["spilled_bytes"].as_u64().unwrap() > 20 * LIMIT);
    let files = files("hundred/t").await;
    assert_eq!((files.len(), progress.all().get("warning")), (100, None));
    for partition in 0..100 {
        let expected: String = (0..RECORDS).map(|offset| line(partition, offset) + "\n").collect();
        assert!(files[&format!("partition={partition}/t+{partition}+0000000000.bin")] == expected);
    }
}

async fn wide_parquet_files_stay_open_in_many_folders() {
    let column = |schema: headwater_formats::SchemaBuilder, index| {
        schema.field(format!("c{index}"), must(of(Type::Int64)))
    };
    let schema = must((0..151).fold(of(Type::Struct), column));
    let values = |offset: i64| {
        (0..151).map(move |index| if index == 0 { offset % 20 } else { offset + index })
    };
    let row = |offset| {
        record(
            offset,
            Data::new(schema.clone(), Value::Struct(values(offset).map(Value::from).collect())),
        )
    };
    let pairs = "topics.dir=wide format.class=ParquetFormat s3.memory.bytes=300000
                 partitioner.class=FieldPartitioner partition.field.name=c0";
    crate::write(pairs, &Vec::from_iter((0..400).map(row))).await;
    let files = files("wide/t").await;
    assert_eq!(files.len(), 20);
    let text = |offset| {
        let cells = values(offset).enumerate().map(|(index, it)| format!("c{index}: {it}"));
        format!("{{{}}}", Vec::from_iter(cells).join(", "))
    };
    let expected = Vec::from_iter((7..400).step_by(20).map(text));
    assert_eq!(parquet_rows(&files["c0=7/t+0+0000000007.snappy.parquet"]), expected);
}

async fn a_full_temporary_file_closes_files_and_warns() {
    let context = context();
    let progress = context.progress.clone();
    let pairs = "topics.dir=full s3.memory.bytes=65536 s3.spill.bytes=65536";
    let (mut task, _) = open_with(port(), pairs, context).await;
    task.put(&numbers(0..10_000)).await.unwrap();
    task.flush().await.unwrap();
    assert_eq!(stored("full").await, Vec::from_iter(0..10_000));
    assert!(progress.all()["warning"].to_string().contains("raise s3.spill.bytes"));
}
