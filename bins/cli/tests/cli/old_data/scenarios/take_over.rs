//! A second cluster has taken a bucket over from the first, and has added a record to the tiered topic `clicks`.
//!
//! | offset | 0 | 1 | 2 |
//! |---|---|---|---|
//! | former owner | a | b | |
//! | owner, and the bucket | a | b | c |

use super::support::{Node, PORTS, archives_since};
use super::tiers::{expect_local_start, settings, upgraded_owner};
use std::path::Path;

const BUCKET: &str = "take-over-bucket";
const OWNER: &str = "take-over-owner";
const FORMER_OWNER: &str = "take-over-former";

fn bucket_url(directory: &Path) -> String {
    format!("file://{}", directory.join(BUCKET).display())
}

pub fn write(out: &Path) {
    std::fs::create_dir(out.join(BUCKET)).unwrap();
    let former = Node::empty(&out.join(FORMER_OWNER), PORTS[0], &settings(&bucket_url(out)));
    let configs = "-c remote.storage.enable=true -c local.retention.bytes=0 -c retention.ms=-1";
    former.printed(&format!("topic create clicks -p 1 {configs}"));
    former.produce("clicks", "a\nb\n");
    expect_local_start(&former, 2);
    drop(former);

    let owner = Node::empty(&out.join(OWNER), PORTS[1], &settings(&bucket_url(out)));
    owner.printed("tier restore --take-over --force --execute");
    owner.produce("clicks", "c\n");
    expect_local_start(&owner, 3);
}

#[test]
fn the_new_owner_continues_without_a_request() {
    for archive in archives_since(6) {
        let mut node = upgraded_owner(&archive.path().join(OWNER), &archive.path().join(BUCKET));
        node.produce("clicks", "d\n");
        expect_local_start(&node, 4);
        node.restart();
        node.expect_records("clicks", "0=a,1=b,2=c,3=d,");
        node.printed("tier verify");
    }
}

#[test]
fn the_former_owner_stays_refused_until_it_takes_the_bucket_back() {
    for archive in archives_since(6) {
        let url = bucket_url(archive.path());
        let node = Node::upgraded(&archive.path().join(FORMER_OWNER), &settings(&url));
        node.wait_until("tier status", |_, status| {
            status.contains("has taken the store over") && status.contains("takes no writes")
        });

        node.printed("tier resume --take-over --force --execute");
        node.produce("clicks", "x\n");
        expect_local_start(&node, 3);
        node.expect_records("clicks", "0=a,1=b,2=x,");
        node.printed("tier restore-cut clicks -p 0 --into saved");
        node.expect_records("saved", "2=c,");
        node.printed("tier verify");
    }
}
