//! Arguments of `--add-scram`, and commands of other nodes about ACLs, users, quotas and tokens. A snapshot keeps
//! the outcome of each command.

#![no_main]
#![allow(clippy::expect_used, reason = "a panic reports a finding")]

use headwater_metadata::command::{Command, InitializeCluster};
use headwater_metadata::config::FirstUser;
use headwater_metadata::decide::{DecideContext, Policy, decide};
use headwater_metadata::extension::{Extension, describe_if_secret};
use headwater_metadata::image::{Image, apply};
use headwater_metadata::version;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _ = format!("SCRAM-SHA-256=[{}]", String::from_utf8_lossy(data)).parse::<FirstUser>();
    let _ = describe_if_secret(data);
    let Some(command) = Command::decode(data).ok().filter(Extension::is_inside) else { return };
    let features = vec![(version::FEATURE.to_owned(), version::SECURITY)];
    let start = Command::InitializeCluster(InitializeCluster { cluster_id: "c".into(), features });
    let cluster = run(Image::default(), &start).expect("a new cluster");
    if let Some(image) = run(cluster, &command) {
        let loaded = image.to_records().try_fold(Image::default(), |image, it| apply(&image, &it));
        assert_eq!(loaded.expect("a snapshot"), image);
    }
});

fn run(image: Image, command: &Command) -> Option<Image> {
    let (mut ids, policy) = (|| [1; 16], Policy::free());
    let decision = decide(&image, command, &mut DecideContext::new(0, &mut ids, &policy)).ok()?;
    Some(decision.records.iter().fold(image, |image, it| apply(&image, it).expect("its record")))
}
