//! The cluster id of a drill, which is a cluster that rehearses a restore.
//!
//! The id alone marks a drill. Every node has it before it opens any file of the store, every client can read it without
//! a permission, and no setting can turn it off.

use crate::{SplitMix64, Uuid};

/// The 36 bits that read `drill-` in an id's text.
const PREFIX: u128 = 0x7_6b8a_597e;
const PREFIX_SHIFT: u32 = 92;
/// The last bits check the others, so that an id that a person has chosen marks no drill by accident.
const CHECK_BITS: u32 = 32;

/// The id of the drill with this name. Nodes that are prepared one by one get the same id from the same arguments.
pub fn cluster_id(original_id: &str, name: &str) -> String {
    let bytes = original_id.bytes().chain([0]).chain(name.bytes());
    let hash = bytes.fold(0, |hash, byte| SplitMix64::mix(hash ^ u64::from(byte)));
    Uuid(with_check(hash >> 4).to_be_bytes()).to_string()
}

/// Whether [`cluster_id`] has made this id.
pub fn is_drill(cluster_id: &str) -> bool {
    cluster_id.parse::<Uuid>().is_ok_and(|id| {
        let bits = u128::from_be_bytes(id.0);
        u64::try_from((bits ^ (PREFIX << PREFIX_SHIFT)) >> CHECK_BITS)
            .is_ok_and(|hash| with_check(hash) == bits)
    })
}

fn with_check(hash: u64) -> u128 {
    let check = SplitMix64::mix(hash) >> (u64::BITS - CHECK_BITS);
    (PREFIX << PREFIX_SHIFT) | (u128::from(hash) << CHECK_BITS) | u128::from(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_derived_id_marks_a_drill() {
        let original = "KL2W6yYhRQqd6s_3wsecdA";
        let id = cluster_id(original, "monday");
        assert!(id.starts_with("drill-") && is_drill(&id), "{id}");
        assert_ne!(id, cluster_id(original, "tuesday"));
        assert_ne!(id, cluster_id("", "monday"));
        for other in [original, "drill-cluster-0000000A", "drill-", ""] {
            assert!(!is_drill(other), "{other}");
        }
    }
}
