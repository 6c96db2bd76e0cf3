//! Tests a consumer with manually assigned partitions against an embedded broker.

use crate::common::{broker, client, create, numbers, read, text, write};
use futures_util::TryStreamExt;
use headwater_broker::testing::TestBroker;
use headwater_consumer::{
    ConfigError, Consumer, ConsumerConfig, ConsumerError, OffsetReset, StartAt, TopicPartition,
};
use headwater_harness::wait::soon;
use headwater_protocol::records::Codec;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

fn consumer(bootstrap: &str) -> Consumer {
    Consumer::new(ConsumerConfig::new(bootstrap).unwrap()).unwrap()
}

#[test]
fn a_consumer_without_a_runtime_is_refused() {
    let error = Consumer::new(ConsumerConfig::new("h:1").unwrap()).unwrap_err();
    assert_eq!(error, ConfigError::NoRuntime);
}

#[tokio::test]
async fn records_of_every_codec_come_in_order_and_once() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    for (round, codec) in Codec::ALL.into_iter().enumerate() {
        write(&client, "t", 0, &numbers(round * 700..(round + 1) * 700), codec).await;
    }
    let mut consumer = consumer(&broker.bootstrap());
    consumer.assign([(("t", 0), StartAt::Earliest)]);
    let all = Codec::ALL.len() * 700;
    assert_eq!(read(&mut consumer, all).await, numbers(0..all));
    // The consumer also reads records that are written after it reached the log end.
    write(&client, "t", 0, &numbers(0..1), Codec::None).await;
    assert_eq!(read(&mut consumer, 1).await, ["0"]);
    soon(consumer.close()).await.unwrap();
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn reading_starts_at_the_assigned_offset_and_follows_seeks() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 2).await;
    write(&client, "t", 0, &numbers(0..10), Codec::None).await;
    let mut consumer = consumer(&broker.bootstrap());
    let source = TopicPartition::new("t", 0);
    consumer.assign([(source.clone(), StartAt::Offset(7))]);
    assert_eq!(read(&mut consumer, 3).await, ["7", "8", "9"]);
    assert_eq!(consumer.assignment(), [(source.clone(), Some(10))].into());
    consumer.seek(&source, StartAt::Earliest).unwrap();
    assert_eq!(read(&mut consumer, 10).await, numbers(0..10));
    consumer.seek(&source, StartAt::Timestamp(1_000)).unwrap();
    assert_eq!(read(&mut consumer, 10).await, numbers(0..10));
    let other = TopicPartition::new("t", 1);
    let not_there = ConsumerError::NotAssigned { partition: other.clone() };
    assert_eq!(consumer.seek(&other, StartAt::Latest), Err(not_there));
    let times = consumer.offsets_for_times([(source.clone(), 500), (other.clone(), 500)]);
    assert_eq!(soon(times).await.unwrap(), [(source, Some(0)), (other, None)].into());
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn poll_one_advances_the_position_only_past_returned_records() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 2).await;
    for partition in 0..2 {
        write(&client, "t", partition, &numbers(0..10), Codec::None).await;
    }
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().group("g").auto_commit(None);
    let mut consumer = Consumer::new(config).unwrap();
    consumer.assign([(("t", 0), StartAt::Earliest), (("t", 1), StartAt::Earliest)]);
    let first = soon(consumer.poll_one()).await.unwrap().source().clone();
    assert_eq!(consumer.assignment()[&first], Some(1));
    assert_eq!(consumer.lag(&first), Some(9));
    soon(consumer.commit()).await.unwrap();
    let committed = soon(consumer.committed([first.clone()])).await.unwrap();
    assert_eq!(committed[&first].as_ref().map(|offset| offset.offset), Some(1));
    consumer.pause(&first).unwrap();
    for offset in 0..10 {
        let record = soon(consumer.poll_one()).await.unwrap();
        assert_eq!((record.source() == &first, record.offset()), (false, offset));
    }
    consumer.resume(&first).unwrap();
    assert_eq!(read(&mut consumer, 9).await, numbers(1..10));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn until_end_reads_existing_records_and_leaves_later_ones() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 3).await;
    for partition in 0..2 {
        write(&client, "t", partition, &numbers(0..600), Codec::None).await;
    }
    let mut consumer = consumer(&broker.bootstrap());
    let nothing = soon(consumer.until_end()).await.err();
    assert_eq!(nothing, Some(ConsumerError::NothingToRead));
    let partitions = soon(consumer.partitions("t")).await.unwrap();
    assert_eq!(partitions, [0, 1, 2].map(|at| TopicPartition::new("t", at)));
    consumer.assign(partitions.iter().map(|at| (at.clone(), StartAt::Earliest)));
    let mut records = soon(consumer.until_end()).await.unwrap();
    // Produce records past the end offsets, which `until_end` must not return. Some are polled in the same batch as
    // older records, and one goes to a previously empty partition.
    write(&client, "t", 1, &numbers(600..700), Codec::None).await;
    write(&client, "t", 2, &numbers(700..701), Codec::None).await;
    let mut read: Vec<String> = Vec::new();
    while let Some(batch) = soon(records.next_batch()).await.unwrap() {
        read.extend(batch.iter().map(text));
    }
    drop(records);
    read.sort_by_key(|number| number.parse::<usize>().unwrap());
    let twice: Vec<String> =
        numbers(0..600).into_iter().flat_map(|one| [one.clone(), one]).collect();
    assert_eq!(read, twice);
    let mut later = crate::common::read(&mut consumer, 101).await;
    later.sort();
    assert_eq!(later, numbers(600..701), "the consumer goes on behind the end");
    let absent = soon(consumer.partitions("absent")).await.unwrap_err();
    assert!(absent.to_string().contains("topic absent: does not exist"), "{absent}");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_batch_that_crosses_the_end_offset_is_not_committed_while_in_progress() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..10), Codec::None).await;
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().group("g").auto_commit(None);
    let mut consumer = Consumer::new(config).unwrap();
    let source = TopicPartition::new("t", 0);
    consumer.assign([(source.clone(), StartAt::Earliest)]);
    // Pause until the newer records exist, so that one fetch returns old and new records together.
    consumer.pause(&source).unwrap();
    let handle = consumer.handle();
    let committed = async || {
        soon(handle.commit()).await.unwrap();
        let committed = soon(handle.committed([source.clone()])).await.unwrap();
        committed[&source].as_ref().map_or(0, |offset| offset.offset)
    };
    let mut records = soon(consumer.until_end()).await.unwrap();
    write(&client, "t", 0, &numbers(10..20), Codec::None).await;
    handle.resume(&source).unwrap();
    let batch = soon(records.next_batch()).await.unwrap().unwrap();
    assert_eq!(batch.iter().map(text).collect::<Vec<_>>(), numbers(0..10));
    assert_eq!(committed().await, 0, "the application works on them");
    assert!(soon(records.next_batch()).await.unwrap().is_none());
    assert_eq!(committed().await, 10);
    drop(records);
    assert_eq!(read(&mut consumer, 10).await, numbers(10..20));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn without_a_reset_policy_the_application_decides() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..3), Codec::None).await;
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap();
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::None)).unwrap();
    let source = TopicPartition::new("t", 0);
    consumer.assign([(source.clone(), StartAt::Offset(50))]);
    let error = soon(consumer.poll_batch()).await.unwrap_err();
    let expected =
        ConsumerError::OffsetOutOfRange { partition: source.clone(), offset: 50, log_start: -1 };
    assert_eq!(error, expected);
    assert!(error.remedy().is_some());
    consumer.seek(&source, StartAt::Offset(2)).unwrap();
    assert_eq!(read(&mut consumer, 1).await, ["2"]);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_missing_topic_is_reported() {
    let broker = broker().await;
    let mut consumer = consumer(&broker.bootstrap());
    consumer.assign([(("nothing", 0), StartAt::Earliest)]);
    let error = soon(consumer.poll_batch()).await.unwrap_err();
    assert!(error.to_string().contains("topic nothing does not exist"), "{error}");
    // The consumer reads the topic once it exists.
    let client = client(&broker.bootstrap());
    create(&client, "nothing", 1).await;
    write(&client, "nothing", 0, &numbers(0..1), Codec::None).await;
    let batch = soon(async {
        loop {
            if let Ok(batch) = consumer.poll_batch().await {
                return batch;
            }
        }
    });
    assert_eq!(text(&batch.await[0]), "0");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_stream_does_not_commit_records_in_progress() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..20), Codec::None).await;
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().group("g").auto_commit(None);
    let mut consumer = Consumer::new(config).unwrap();
    let source = TopicPartition::new("t", 0);
    consumer.assign([(source.clone(), StartAt::Earliest)]);
    let handle = consumer.handle();
    let committed = async || {
        handle.commit().await?;
        let committed = handle.committed([source.clone()]).await?;
        Ok::<_, ConsumerError>(committed[&source].as_ref().map_or(0, |offset| offset.offset))
    };
    // Process eight records at a time. The first one finishes only after all the others.
    let (all, come) = tokio::sync::watch::channel(0);
    let work = consumer.records().with_acks().try_for_each_concurrent(8, |(record, ack)| {
        let (mut come, all, committed) = (come.clone(), &all, &committed);
        async move {
            if record.offset() == 0 {
                come.wait_for(|count| *count == 19).await.unwrap();
                assert_eq!(committed().await?, 0);
                ack.done();
                assert_eq!(committed().await?, 20);
                return Err(ConsumerError::Closed);
            }
            ack.done();
            all.send_modify(|count| *count += 1);
            Ok(())
        }
    });
    assert_eq!(soon(work).await, Err(ConsumerError::Closed));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_record_whose_task_panicked_is_redelivered() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    write(&client, "t", 0, &numbers(0..3), Codec::None).await;
    let mut consumer = consumer(&broker.bootstrap());
    let source = TopicPartition::new("t", 0);
    consumer.assign([(source.clone(), StartAt::Earliest)]);
    assert_eq!(soon(consumer.poll_one()).await.unwrap().offset(), 0);
    let record = soon(consumer.poll_one()).await.unwrap();
    let ack = consumer.ack_later(&record);
    assert_eq!(soon(consumer.poll_one()).await.unwrap().offset(), 2);
    // Start a poll that waits at the log end. It must return an error when the task that holds the ack panics.
    let waiting = tokio::spawn(async move {
        let error = consumer.poll_one().await.unwrap_err();
        (error, consumer.poll_one().await.unwrap().offset())
    });
    tokio::task::yield_now().await;
    let work = tokio::spawn(async move {
        let _ack = ack;
        panic!("as bugs do");
    });
    assert!(work.await.is_err());
    let abandoned = ConsumerError::Abandoned { partition: source, offset: 1 };
    assert_eq!(soon(waiting).await.unwrap(), (abandoned, 1));
    broker.shutdown().await.unwrap();
}

/// Polls a future once, and drops it if it is not ready.
async fn once<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

#[tokio::test]
async fn cancelled_polls_lose_no_records() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "t", 1).await;
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().poll_records_max(3);
    let mut consumer = Consumer::new(config).unwrap();
    consumer.assign([(("t", 0), StartAt::Earliest)]);
    let mut values = Vec::new();
    for round in 0..20 {
        write(&client, "t", 0, &numbers(round * 10..round * 10 + 10), Codec::None).await;
        while values.len() < (round + 1) * 10 {
            // Alternate between `poll_one` and `poll_batch`. The rest of a partly read batch must be returned too.
            if let Some(record) = once(consumer.poll_one()).await {
                values.push(text(&record.unwrap()));
            }
            if let Some(batch) = once(consumer.poll_batch()).await {
                values.extend(batch.unwrap().iter().map(text));
            }
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(values, numbers(0..200));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn reading_continues_after_a_broker_restart() {
    let mut broker = TestBroker::start();
    let writer = client(broker.bootstrap());
    create(&writer, "t", 1).await;
    write(&writer, "t", 0, &numbers(0..5), Codec::None).await;
    let mut consumer = consumer(broker.bootstrap());
    consumer.assign([(("t", 0), StartAt::Earliest)]);
    assert_eq!(read(&mut consumer, 5).await, numbers(0..5));
    broker.restart();
    write(&client(broker.bootstrap()), "t", 0, &numbers(5..9), Codec::None).await;
    assert_eq!(read(&mut consumer, 4).await, numbers(5..9));
}

#[tokio::test]
async fn dropping_a_consumer_does_not_block() {
    let broker = broker().await;
    let mut consumer = consumer(&broker.bootstrap());
    consumer.assign([(("t", 0), StartAt::Latest)]);
    let waiting = tokio::time::timeout(Duration::from_millis(1), consumer.poll_batch()).await;
    assert!(waiting.is_err());
    drop(consumer);
    broker.shutdown().await.unwrap();
}
