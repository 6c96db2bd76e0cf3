//! Measures the memory that a process has not freed.
//!
//! jemalloc returns freed pages, so the resident size is the measure. The demo's build has glibc's allocator, which
//! returns only the end of a heap. There this module reads the process's anonymous memory, and skips the free chunks.

use std::fs::{File, read_to_string};
use std::os::unix::fs::FileExt;

const PAGE_BYTES: usize = 4096;
/// A chunk begins with two words: the size of the previous chunk if that is free, and its own size with three flags.
const HEADER_BYTES: usize = 16;
const FLAGS: usize = 7;
const PREVIOUS_IN_USE: usize = 1;
/// Smaller free chunks count as allocated, because other data often looks like their headers.
const FREE_BYTES_MIN: usize = 512;

/// The heaps and stacks, without free chunks and without pages of zeros.
pub fn allocated_mib(process: u32) -> usize {
    if cfg!(feature = "jemalloc") {
        return super::resident_mib(process);
    }
    let memory = File::open(format!("/proc/{process}/mem")).unwrap();
    let (mut bytes, mut errors) = (0, Vec::new());
    for line in read_to_string(format!("/proc/{process}/maps")).unwrap().lines() {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [range, "rw-p", _, _, "0", ..] = fields[..] else { continue };
        let (start, end) = range.split_once('-').unwrap();
        let [start, end] = [start, end].map(|hex| u64::from_str_radix(hex, 16).unwrap());
        let mut mapping = vec![0; (end - start) as usize];
        // The process may have unmapped the rest meanwhile.
        if let Err(error) = memory.read_exact_at(&mut mapping, start) {
            errors.push(format!("{range}: {error}"));
        }
        bytes += allocated_bytes(&mapping);
    }
    assert!(bytes >> 20 > 0, "only {bytes} bytes were measured, with the errors {errors:?}");
    bytes >> 20
}

fn allocated_bytes(mapping: &[u8]) -> usize {
    let word = |at: usize| {
        mapping.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |it| usize::from_ne_bytes(*it))
    };
    let (mut at, mut allocated) = (0, 0);
    while at < mapping.len() {
        if at.is_multiple_of(PAGE_BYTES) && mapping[at..].starts_with(&[0; PAGE_BYTES]) {
            at += PAGE_BYTES;
            continue;
        }
        let (tag, size) = (word(at + 8), word(at + 8) & !FLAGS);
        // The previous chunk of a free one is always in use, because glibc merges free neighbours.
        let is_chunk = tag & FLAGS == PREVIOUS_IN_USE
            && size.is_multiple_of(HEADER_BYTES)
            && (FREE_BYTES_MIN..=mapping.len() - at).contains(&size);
        let is_free = is_chunk && {
            let (footer, next_tag) = (word(at + size), word(at + size + 8));
            let is_last = (at + size).is_multiple_of(PAGE_BYTES) && next_tag == 0;
            is_last || footer == size && next_tag & PREVIOUS_IN_USE == 0
        };
        at += if is_free { size } else { HEADER_BYTES };
        allocated += if is_free { 0 } else { HEADER_BYTES };
    }
    allocated
}

#[test]
fn freed_chunks_do_not_count() {
    let chunk = |previous: usize, tag: usize| {
        let mut bytes = [previous, tag].map(usize::to_ne_bytes).concat();
        bytes.resize(tag & !FLAGS, b'n');
        bytes
    };
    let (used, after_free) = (chunk(0, 1024 | PREVIOUS_IN_USE), chunk(1024, 1024));
    assert_eq!(allocated_bytes(&used.repeat(4)), 3 * 1024, "the last chunk is the free end");
    assert_eq!(allocated_bytes(&[&used[..], &used, &after_free, &used].concat()), 2 * 1024);
}
