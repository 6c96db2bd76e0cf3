//! Tests compaction under a memory limit.

use crate::common::*;
use crate::compaction::{NOW, Pair, batch, clean, close, compacted, found, map, put};
use headwater_log::internal::BatchMemory;
use headwater_log::*;
use headwater_protocol::records::*;
use headwater_settings::{Budget, Memory, Pool, Servers};

fn roomy() -> LogConfig {
    LogConfig { segment_bytes: 64 << 20, max_message_bytes: 16 << 20, ..compacted() }
}

/// Its key maps get 0.3 MiB in any case, and one batch may take 4 MiB.
fn small_pool() -> Pool {
    Pool::new(Memory::new(64 << 20, Servers::Broker))
}

#[test]
fn a_key_map_that_borrows_rewrites_the_log_once() {
    const KEYS: usize = 20_000;
    let keys: Vec<String> = (0..KEYS).map(|n| n.to_string()).collect();
    let records: Vec<Pair<'_>> = keys.iter().map(|key| (key.as_str(), Some("v"))).collect();
    let pool = small_pool();
    let account = pool.account(Budget::Compaction);
    let [borrowing, starved] = [0, 64 << 20].map(|used_bytes| {
        let _others = pool.account(Budget::Groups).charge(used_bytes);
        let (disk, mut log) = new_log(roomy());
        // Each batch has more records than the cleaner looks up at once.
        put(&mut log, &records, BatchOptions::default());
        put(&mut log, &records[5..], BatchOptions::default());
        close(&mut log, &disk);
        let (mut map, mut passes) = (KeyMap::new(128 << 20, 0.9, [1, 2]), 0);
        map.borrow_from(&account, 256 << 10);
        while log.cleanable(log.log_end(), NOW).unwrap().cleanable_bytes > 0 {
            clean(&mut log, &mut map, NOW).unwrap();
            passes += 1;
        }
        let left = found(&log).into_iter().map(|(offset, _)| offset as usize);
        assert!(left.eq((0..5).chain(KEYS..2 * KEYS - 5)));
        passes
    });
    assert_eq!((borrowing, starved, account.used()), (1, 4, 0));
}

#[test]
fn a_stored_batch_that_the_memory_cannot_hold_only_delays_the_compaction() {
    let (disk, mut log) = new_log(roomy());
    let options = BatchOptions { compression: Codec::Zstd.into(), ..BatchOptions::default() };
    let value = "v".repeat(5 << 20);
    put(&mut log, &[("a", Some(&value)), ("a", Some("new"))], options);
    close(&mut log, &disk);
    let pool = small_pool();
    log.set_config(LogConfig { batch_memory: BatchMemory::new(&pool), ..roomy() }.into());
    assert!(matches!(clean(&mut log, &mut map(), NOW), Err(CleanError::Memory(_))));

    // An admitted size passes even if the pool is full.
    pool.resize(128 << 20);
    let _everything = pool.account(Budget::Groups).charge(128 << 20);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), [(1, "a".to_owned())]);
}

/// The message is that of Kafka 4.4. Each record has 12 bytes besides its value.
#[test]
fn only_compressed_records_are_held_to_the_decompressed_limit() {
    let (small, large) = ("v".repeat(995), "v".repeat(996));
    let refusal = "Invalid record size: 1008 exceeds the configured maximum record size of 1007.";
    let limited =
        LogConfig { max_decompressed_message_bytes: 1007, cleanup_compact: false, ..roomy() };
    for config in [
        LogConfig { record_validation: RecordValidation::Header, ..limited.clone() },
        LogConfig { compression: CompressionChoice::Uncompressed, ..limited.clone() },
        LogConfig { compression: CompressionChoice::Snappy, ..limited.clone() },
        limited,
    ] {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let (_disk, mut log) = new_log(config.clone());
            let options = BatchOptions { compression: codec.into(), ..BatchOptions::default() };
            put(&mut log, &[("a", Some(small.as_str())); 50], options);
            let sent = vec![batch(&[("a", Some(&small)), ("b", Some(&large))], options)];
            let epoch = headwater_types::LeaderEpoch(0);
            let is_compressed =
                codec != Codec::None || config.compression == CompressionChoice::Snappy;
            match log.append_as_leader(sent, epoch, NOW, AppendOptions::default()) {
                Err(AppendError::InvalidRecord { message, .. }) if is_compressed => {
                    assert_eq!(message, refusal);
                }
                outcome => assert!(outcome.is_ok() && !is_compressed, "{codec}: {outcome:?}"),
            }
        }
    }
}
