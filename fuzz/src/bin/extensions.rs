//! Arguments of `--add-scram`, and commands of other nodes about ACLs, users, quotas, tokens and mirrors. A snapshot
//! keeps the outcome of each command.

#![no_main]
#![allow(clippy::expect_used, reason = "a panic reports a finding")]

use headwater_metadata::command::{Command, InitializeCluster};
use headwater_metadata::config::FirstUser;
use headwater_metadata::decide::{DecideContext, Policy, decide};
use headwater_metadata::extension::{MirrorChange, describe_if_secret};
use headwater_metadata::image::{Image, apply};
use headwater_metadata::version;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _ = format!("SCRAM-SHA-256=[{}]", String::from_utf8_lossy(data)).parse::<FirstUser>();
    let _ = describe_if_secret(data);
    let Ok(command) = Command::decode(data) else { return };
    if command.level().is_none() {
        return;
    }
    let features = vec![(version::FEATURE.to_owned(), version::SECURITY)];
    let start = Command::InitializeCluster(InitializeCluster { cluster_id: "c".into(), features });
    let cluster = run(Image::default(), &start).expect("a new cluster");
    let change =
        MirrorChange::Create { source_cluster_id: "s".into(), settings: Default::default() };
    let create = Command::Mirror { name: "m".into(), change };
    let mirroring = run(cluster.clone(), &create).expect("the level rises");
    for image in [cluster, mirroring].into_iter().filter_map(|image| run(image, &command)) {
        let loaded = image.to_records().try_fold(Image::default(), |image, it| apply(&image, &it));
        assert_eq!(loaded.expect("a snapshot"), image);
    }
});

fn run(image: Image, command: &Command) -> Option<Image> {
    let (mut drawn, policy) = (u128::from_be_bytes([1; 16]), Policy::free());
    let mut ids = || {
        drawn += 1;
        drawn.to_be_bytes()
    };
    let mut context = DecideContext::new(0, &mut ids, &policy);
    let decision = decide(&image, command, &mut context).ok()?;
    Some(decision.records.iter().fold(image, |image, it| apply(&image, it).expect("its record")))
}
