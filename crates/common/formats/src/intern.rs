//! Interns the names that each record repeats, such as its topic and its JSON keys.
//!
//! An interned name is static, so cloning or dropping it needs no atomic operation. The table is fixed: a slot keeps its
//! first name for the life of the process.

use bytestring::ByteString;
use std::sync::OnceLock;

const NAME_BYTES_MAX: usize = 64;
const SLOT_BITS: u32 = 12;

static SLOTS: [OnceLock<Box<str>>; 1 << SLOT_BITS] = [const { OnceLock::new() }; 1 << SLOT_BITS];

/// Gives `None` if the name is long, or if another name has its slot.
#[inline]
pub fn intern(name: &str) -> Option<ByteString> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let hash = name.bytes().fold(0_u32, |hash, byte| hash.rotate_left(5) ^ u32::from(byte));
    let slot = SLOTS.get((hash.wrapping_mul(0x9e37_79b9) >> (u32::BITS - SLOT_BITS)) as usize)?;
    let kept = &**slot.get_or_init(|| name.into());
    (kept == name).then(|| ByteString::from_static(kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gives_its_own_text_or_nothing() {
        let names = Vec::from_iter((0..3 << SLOT_BITS).map(|it| format!("name {it}")));
        let kept = Vec::from_iter(names.iter().filter_map(|it| Some((it, intern(it)?))));
        assert!((1 << (SLOT_BITS - 1)..=1 << SLOT_BITS).contains(&kept.len()), "{}", kept.len());
        for (name, text) in kept {
            assert_eq!((&*text, text.as_ptr()), (&**name, intern(name).unwrap().as_ptr()));
        }
        assert_eq!(intern(&"x".repeat(NAME_BYTES_MAX + 1)), None);
    }
}
