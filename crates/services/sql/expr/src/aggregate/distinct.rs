//! `COUNT_DISTINCT` in at most 16 KiB: exact for few values, and HyperLogLog for many.
//!
//! Stored states depend on the hash, so it must never change.

use headwater_formats::Value;

use super::{Aggregate, damaged};
use crate::order::by_key;
use crate::{Args, Category, EvalError, Functions};

/// The bits of a hash that choose its register. They give a standard error of 0.8 %.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;

pub(super) fn register(functions: &mut Functions) {
    let about = "Counts the distinct values. On a stream and in a pull query, a count above 2,047 is \
                 an estimate with a typical error of 1 %. `COUNT(DISTINCT value)` is exact.";
    functions
        .define("COUNT_DISTINCT", Category::Aggregate, about)
        .aggregate("(value ANY) -> BIGINT", |_| Ok(Box::new(Distinct)));
}

/// The state is bytes. [`REGISTERS`] bytes are the registers. Fewer bytes are the sorted hashes of
/// all values, of eight bytes each, most significant first.
struct Distinct;

fn bytes(state: &Value) -> Result<&[u8], EvalError> {
    match state {
        Value::Bytes(bytes) if bytes.len() <= REGISTERS && bytes.len() % 8 == 0 => Ok(bytes),
        _ => Err(damaged()),
    }
}

/// The register of a hash, and the position of the first set bit in the rest of the hash.
fn place(hash: [u8; 8]) -> (usize, u8) {
    let hash = u64::from_be_bytes(hash);
    let rest = hash << INDEX_BITS | 1 << (INDEX_BITS - 1);
    ((hash >> (64 - INDEX_BITS)) as usize, rest.leading_zeros() as u8 + 1)
}

fn registers_of(hashes: &[[u8; 8]]) -> Vec<u8> {
    let mut registers = vec![0; REGISTERS];
    for (index, rank) in hashes.iter().copied().map(place) {
        if let Some(register) = registers.get_mut(index) {
            *register = rank.max(*register);
        }
    }
    registers
}

fn union(a: &[u8], b: &[u8]) -> Value {
    let dense = |state: &[u8]| match state.len() {
        REGISTERS => state.to_vec(),
        _ => registers_of(state.as_chunks().0),
    };
    let united = if a.len().max(b.len()) == REGISTERS {
        dense(a).into_iter().zip(dense(b)).map(|(a, b)| a.max(b)).collect()
    } else {
        let mut hashes = [a.as_chunks::<8>().0, b.as_chunks().0].concat();
        // The stable sort merges two sorted runs in linear time.
        hashes.sort();
        hashes.dedup();
        if hashes.len() * 8 < REGISTERS { hashes.into_flattened() } else { registers_of(&hashes) }
    };
    Value::Bytes(united.into())
}

/// Adds hashes or registers to a state, and warns when its count becomes an estimate.
fn unite(state: &mut Value, other: &[u8]) -> Result<(), EvalError> {
    let was_exact = bytes(state)?.len().max(other.len()) < REGISTERS;
    *state = union(bytes(state)?, other);
    if was_exact && bytes(state)?.len() == REGISTERS {
        return Err(EvalError::new("the count has become an estimate").with_warning(
            "A count above 2,047 is an estimate. Write COUNT(DISTINCT x) for the exact count.",
        ));
    }
    Ok(())
}

impl Aggregate for Distinct {
    fn init(&self) -> Value {
        Value::Bytes(bytes::Bytes::new())
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        let (known, hash) = (bytes(state)?, hash(args.get(0)).to_be_bytes());
        let (index, rank) = place(hash);
        if known.len() < REGISTERS {
            if known.as_chunks().0.binary_search(&hash).is_err() {
                return unite(state, &hash);
            }
        } else if known.get(index) < Some(&rank) {
            let mut registers = known.to_vec();
            registers.get_mut(index).into_iter().for_each(|register| *register = rank);
            *state = Value::Bytes(registers.into());
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, later: Value) -> Result<(), EvalError> {
        unite(state, bytes(&later)?)
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let state = bytes(state)?;
        if state.len() < REGISTERS {
            return Ok(Value::Int64(state.len() as i64 / 8));
        }
        let m = REGISTERS as f64;
        let empty = state.iter().filter(|rank| **rank == 0).count();
        // While many registers are empty, their count gives the better estimate.
        let linear = m * (m / empty as f64).ln();
        if linear <= 3.0 * m {
            return Ok(Value::Int64(linear.round() as i64));
        }
        let sum: u128 = state.iter().map(|rank| (1_u128 << 64) >> rank.min(&64)).sum();
        let estimate = 0.7213 / (1.0 + 1.079 / m) * m * m * 2_f64.powi(64) / sum as f64;
        Ok(Value::Int64(estimate.round() as i64))
    }
}

/// A hash that is the same for equal values of one type.
fn hash(value: &Value) -> u64 {
    let of_bytes = |bytes: &[u8]| {
        let word = |chunk: &[u8]| chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        bytes.chunks(8).map(word).fold(mix(1, bytes.len() as u64), mix)
    };
    match value {
        Value::String(text) => of_bytes(text.as_bytes()),
        Value::Bytes(bytes) => of_bytes(bytes),
        Value::Decimal(number) => number.with_be_bytes(of_bytes),
        Value::Boolean(flag) => mix(2, (*flag).into()),
        Value::Float64(number) if number.is_nan() => mix(3, u64::MAX),
        // Adding zero turns -0 into 0.
        Value::Float64(number) => mix(3, (number + 0.0).to_bits()),
        Value::Date(number) | Value::Time(number) => mix(4, *number as u64),
        Value::Timestamp(number) => mix(4, *number as u64),
        Value::Array(items) | Value::Struct(items) => items.iter().map(hash).fold(5, mix),
        Value::Map(entries) => by_key(entries).map(hash).fold(6, mix),
        other => other.as_i64().map_or(7, |number| mix(4, number as u64)),
    }
}

/// One step of SplitMix64 on the sum so far and a word.
fn mix(sum: u64, word: u64) -> u64 {
    let x = (sum.rotate_left(23) ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ x >> 31
}
