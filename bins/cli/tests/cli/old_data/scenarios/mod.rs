//! A broker and the libraries continue from the data of earlier releases, such as mirrors, tiered topics and share groups.
//!
//! Each scenario has a function `write`, which `cargo xtask old-data` runs against a release. Its tests expect what
//! follows from the input of `write`. The archives never change, so that input must not change either.
//!
//! `embedded` and `finished_lists` write with the libraries of this source, so it must be the release's source.

mod backups;
mod balancer;
mod embedded;
mod failback;
mod finished_lists;
mod maintenance;
mod mirrors;
mod share_groups;
mod support;
mod take_over;
mod tiers;
mod topic_rules;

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
    topic_rules::write(&out);
    maintenance::write(&out);
    take_over::write(&out);
    finished_lists::write(&out);
    embedded::write(&out);
}
