//! A broker continues the mirrors, tiered topics, backups, share groups and moves of earlier releases.
//!
//! Each scenario has a function `write`, which `cargo xtask old-data` runs against a release. Its tests expect what
//! follows from the input of `write`. The archives never change, so that input must not change either.

mod backups;
mod balancer;
mod failback;
mod mirrors;
mod share_groups;
mod support;
mod tiers;

/// Also runs without a release, so that the scenarios still work when the next release needs them.
#[test]
fn each_scenario_starts_from_nothing() {
    let scratch = tempfile::tempdir().unwrap();
    let out = std::env::var_os("OLD_DATA_OUT").map_or(scratch.path().to_owned(), Into::into);
    mirrors::write(&out);
    tiers::write(&out);
    share_groups::write(&out);
    failback::write(&out);
    backups::write(&out);
    balancer::write(&out);
}
