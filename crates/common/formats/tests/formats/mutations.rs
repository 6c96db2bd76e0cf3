//! Valid schemas and records with flipped, cut and spliced bytes. `MUTATIONS=100000` runs more.

use crate::garbage::{self, CODECS, SCHEMAS, written};
use bytes::Bytes;
use headwater_formats::{Decimal, Logical, Schema, Type, Value};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::cell::Cell;
use std::process::Command;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Huge lengths in the varints of Avro and Protobuf, and words of the schema languages.
const PIECES: [&[u8]; 16] = [
    b"\xfe\xff\xff\xff\x0f",
    b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\xfe\xff\xff\x07",
    b"99999999999999999999",
    b"e999999999",
    b"-",
    b"0",
    b"\\ud800",
    "é😀".as_bytes(),
    b"null",
    b"{}",
    b"[]",
    b"\"\"",
    b"repeated ",
    b"\"default\":[{}],",
];

#[derive(Clone, Debug)]
enum Change {
    Flip(Index, u8),
    Truncate(Index),
    Cut(Index, usize),
    Insert(Index, &'static [u8]),
    Splice {
        to: Index,
        from: Index,
        length: usize,
    },
    /// Copies one word over another. Most texts stay well-formed.
    Word {
        to: Index,
        from: Index,
    },
}

impl Change {
    fn any() -> impl Strategy<Value = Self> {
        let index = any::<Index>;
        prop_oneof![
            3 => (index(), 0..8_u8).prop_map(|(at, bit)| Self::Flip(at, bit)),
            1 => index().prop_map(Self::Truncate),
            2 => (index(), 1..30_usize).prop_map(|(at, length)| Self::Cut(at, length)),
            3 => (index(), select(&PIECES[..])).prop_map(|(at, piece)| Self::Insert(at, piece)),
            2 => (index(), index(), 1..60_usize).prop_map(|(to, from, length)| Self::Splice { to, from, length }),
            6 => (index(), index()).prop_map(|(to, from)| Self::Word { to, from }),
        ]
    }

    fn apply(&self, bytes: &mut Vec<u8>) {
        let old = bytes.clone();
        let span = |at: &Index, length: usize| {
            let start = at.index(old.len() + 1);
            start..old.len().min(start + length)
        };
        let word = |at: &Index| {
            let at = span(at, 0).start;
            let inside = |byte: &&u8| byte.is_ascii_alphanumeric();
            at - old[..at].iter().rev().take_while(inside).count()
                ..at + old[at..].iter().take_while(inside).count()
        };
        let (target, piece) = match self {
            Self::Flip(at, bit) => {
                return bytes[span(at, 1)].iter_mut().for_each(|it| *it ^= 1 << bit);
            }
            Self::Truncate(at) => (span(at, old.len()), &[][..]),
            Self::Cut(at, length) => (span(at, *length), &[][..]),
            Self::Insert(at, piece) => (span(at, 0), *piece),
            Self::Splice { to, from, length } => (span(to, 0), &old[span(from, *length)]),
            Self::Word { to, from } => (word(to), &old[word(from)]),
        };
        bytes.splice(target, piece.iter().copied());
    }
}

/// Feeds changed seeds to `feed`, which tells whether it took the input.
///
/// The allocator counts for all threads, so `test` runs again in a process of its own.
fn mutate(test: &str, seeds: &[(u8, Bytes)], cases: u32, feed: fn(u8, &[u8]) -> bool) {
    if std::env::var_os("MUTATIONS_ALONE").is_none() {
        let mut alone = Command::new(std::env::current_exe().unwrap());
        let output = alone.args(["--exact", test]).env("MUTATIONS_ALONE", "1").output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        return assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
    }
    // The first call compiles what later calls share.
    seeds.iter().for_each(|(choice, seed)| _ = feed(*choice, seed));
    let cases = std::env::var("MUTATIONS").map_or(cases, |cases| cases.parse().unwrap());
    let config =
        Config { cases, failure_persistence: None, max_shrink_iters: 10, ..Config::default() };
    let inputs = (select(seeds.to_vec()), prop::collection::vec(Change::any(), 1..4));
    let inputs = inputs.prop_map(|((choice, seed), changes)| {
        let mut bytes = seed.to_vec();
        changes.iter().for_each(|change| change.apply(&mut bytes));
        (choice, Bytes::from(bytes))
    });
    let taken = Cell::new(0);
    let random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let result = TestRunner::new_with_rng(config, random).run(&inputs, |(choice, bytes)| {
        let region = Region::new(ALLOCATOR);
        taken.set(taken.get() + u32::from(feed(choice, &bytes)));
        prop_assert!(region.change().bytes_allocated <= garbage::allowed_bytes(&bytes));
        Ok(())
    });
    result.unwrap();
    assert!((cases / 50..cases).contains(&taken.get()), "{taken:?} of {cases} inputs were valid");
}

/// A value with something in each field, down to `depth`.
fn sample(schema: &Schema, depth: usize) -> Value {
    let symbol = schema.parameters().iter().rev().find_map(|(name, _)| name.split_once(".Enum."));
    let part = |schema: &Schema| sample(schema, depth.saturating_sub(1));
    let item = || sample(&schema.value_schema().unwrap(), 1);
    match (schema.logical(), schema.kind()) {
        _ if depth == 0 && schema.is_optional() => Value::Null,
        (Some(Logical::Decimal { scale }), _) => Decimal::new(1250, scale).unwrap().into(),
        (Some(Logical::Date), _) => Value::Date(19_000),
        (Some(_), _) => Value::Timestamp(1_700_000_000_123),
        (_, Type::Boolean) => true.into(),
        (_, Type::Int32) => 1.into(),
        (_, Type::Int64) => 300_i64.into(),
        (_, Type::Float32) => 0.5_f32.into(),
        (_, Type::Float64) => 2.5.into(),
        // `true` is a word, and it is JSON text too.
        (_, Type::String) => symbol.map_or("true", |(_, symbol)| symbol).into(),
        (_, Type::Bytes) => Bytes::from_static(b"\0\xff").into(),
        (_, Type::Array) => Value::Array(vec![item(); 2]),
        (_, Type::Map) => Value::Map(vec![("key".into(), item())]),
        _ => {
            let union =
                ["Union", "OneOf"].iter().any(|it| schema.name().unwrap_or("").contains(it));
            let field = |field: headwater_formats::Field<'_>| match field.index() {
                1.. if union => Value::Null,
                0 if union => sample(&field.schema(), 1),
                _ => part(&field.schema()),
            };
            Value::Struct(schema.fields().map(field).collect())
        }
    }
}

#[test]
fn changed_schemas_are_refused_or_work() {
    let seeds: Vec<_> = (0..).zip(SCHEMAS.map(|(_, text)| Bytes::from(text))).collect();
    let feed = |choice, text: &[u8]| garbage::schema(choice, &String::from_utf8_lossy(text));
    mutate("mutations::changed_schemas_are_refused_or_work", &seeds, 300, feed);
}

#[test]
fn changed_records_are_refused_or_read() {
    let mut seeds = Vec::new();
    for (choice, (_, codec)) in (0..).zip(CODECS.iter()) {
        let body = written(|out| codec.encode(&sample(codec.schema(), 3), out)).unwrap();
        let json = written(|out| codec.to_json(&body, out)).unwrap();
        seeds.extend([(choice, body.clone()), (choice, body), (choice, json)]);
    }
    let cases = include_str!("../json-converter/cases.tsv").lines();
    let envelopes =
        cases.filter_map(|line| line.rsplit('\t').next()).filter(|it| it.contains("default"));
    seeds.extend(envelopes.map(|envelope| (2, Bytes::from(envelope))));
    mutate("mutations::changed_records_are_refused_or_read", &seeds, 3_000, garbage::record);
}
