//! The MD5 hash (RFC 1321).

use crate::{Category, Functions};
use std::sync::LazyLock;

const SHIFTS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

static SINES: LazyLock<[u32; 64]> = LazyLock::new(|| {
    std::array::from_fn(|step| ((step as f64 + 1.0).sin().abs() * 4_294_967_296.0) as u32)
});

pub(super) fn register(f: &mut Functions) {
    f.define(
        "MD5",
        Category::String,
        "Returns the MD5 hash of a text, as 32 hexadecimal digits.",
    )
    .scalar("(text STRING) -> STRING", |a| Ok(md5(a.str(0)?.as_bytes()).into()))
    .is_replaceable = true;
}

fn md5(bytes: &[u8]) -> String {
    let (blocks, rest) = bytes.as_chunks::<64>();
    let mut tail = rest.to_vec();
    tail.push(0x80);
    tail.resize((tail.len() + 8).next_multiple_of(64) - 8, 0);
    tail.extend((bytes.len() as u64 * 8).to_le_bytes());
    let start = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
    let state = blocks.iter().chain(tail.as_chunks::<64>().0).fold(start, add_block);
    let [a, b, c, d] = state.map(u32::swap_bytes);
    format!("{a:08x}{b:08x}{c:08x}{d:08x}")
}

fn add_block(mut state: [u32; 4], block: &[u8; 64]) -> [u32; 4] {
    let ([mut a, mut b, mut c, mut d], words) = (state, block.as_chunks::<4>().0);
    let shifts = SHIFTS.iter().flat_map(|round| round.iter().cycle().take(16));
    for (step, (sine, shift)) in SINES.iter().zip(shifts).enumerate() {
        let (mixed, index) = match step / 16 {
            0 => ((b & c) | (!b & d), step),
            1 => ((d & b) | (!d & c), 5 * step + 1),
            2 => (b ^ c ^ d, 3 * step + 5),
            _ => (c ^ (b | !d), 7 * step),
        };
        let word = words.get(index % 16).copied().map_or(0, u32::from_le_bytes);
        let sum = a.wrapping_add(mixed).wrapping_add(*sine).wrapping_add(word);
        (a, b, c, d) = (d, b.wrapping_add(sum.rotate_left(*shift)), b, c);
    }
    for (word, added) in state.iter_mut().zip([a, b, c, d]) {
        *word = word.wrapping_add(added);
    }
    state
}
