//! Arguments of `--add-scram`, and commands of other nodes about ACLs, users, quotas and tokens.

#![no_main]

use headwater_metadata::command::Command;
use headwater_metadata::config::FirstUser;
use headwater_metadata::decide::{DecideContext, Policy, decide};
use headwater_metadata::extension::{Extension, describe_if_secret};
use headwater_metadata::image::Image;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _ = format!("SCRAM-SHA-256=[{}]", String::from_utf8_lossy(data)).parse::<FirstUser>();
    let _ = describe_if_secret(data);
    if let Some(command) = Command::decode(data).ok().filter(Extension::is_inside) {
        let (mut ids, policy) = (|| [1; 16], Policy::free());
        let _ = decide(&Image::default(), &command, &mut DecideContext::new(0, &mut ids, &policy));
    }
});
