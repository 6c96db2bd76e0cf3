//! An old primary mirrors its standby after `mirror recover` has saved and cut off two records of the topic `orders`.
//!
//! | offset | 0 | 1 | 2 | 3 |
//! |---|---|---|---|---|
//! | primary, before the cut | a | b | lost 1 | lost 2 |
//! | standby | a | b | x | y |
//!
//! The primary has copied `x`, but not `y`.

use super::mirrors::{expect_committed, redirect};
use super::support::{Node, PORTS, archives_since};
use std::path::Path;

/// The mirrors store these, so that each name of release 0.1.3 stays valid.
const SETTINGS: &str = "--config mirror.cutover.quiet.ms=0 --config mirror.remote.storage.enable=false \
                        --config mirror.sync.interval.ms=100";

const SAVED: &str = "diverged.partition=0,diverged.offset=2 lost 1\ndiverged.partition=0,diverged.offset=3 lost 2\n";

pub fn write(out: &Path) {
    let primary = Node::empty(&out.join("failback-primary"), PORTS[0], &[]);
    let standby = Node::empty(&out.join("failback-standby"), PORTS[1], &[]);
    primary.printed("topic create orders -p 1");
    primary.produce("orders", "a\nb\n");
    standby.printed(&format!("mirror create primary --source {} {SETTINGS}", primary.bootstrap()));
    standby.expect_records("orders", "0=a,1=b,");
    standby.printed("mirror stop primary --force --execute");
    primary.produce("orders", "lost 1\nlost 2\n");
    primary.printed("group reset-offsets readers --topic orders --to-offset 4 --execute");
    standby.produce("orders", "x\n");

    let source = standby.bootstrap();
    primary.printed(&format!("mirror create standby --source {source} --reverse {SETTINGS}"));
    primary.printed("mirror recover standby --execute");
    expect_cut(&primary);
    drop(primary);
    standby.produce("orders", "y\n");
}

fn expect_cut(primary: &Node) {
    primary.expect_records("orders", "0=a,1=b,2=x,");
    expect_committed(primary, 2);
    expect_saved(primary);
}

/// Returns the name of the saved tail's topic.
fn expect_saved(primary: &Node) -> String {
    let topics = primary.printed("topic list --internal");
    let saved =
        Vec::from_iter(topics.split_whitespace().filter(|it| it.starts_with("__diverged.")));
    assert!(saved.len() == 1 && saved[0].starts_with("__diverged.orders."), "{topics}");
    let records = primary.printed(&format!("consume {} -e --format %h|%s\\n", saved[0]));
    assert_eq!(records.replace('|', " "), SAVED);
    saved[0].to_owned()
}

#[test]
fn a_failback_continues_after_its_cut_and_keeps_the_saved_tail() {
    for archive in archives_since(5) {
        let [mut primary, standby] = ["failback-primary", "failback-standby"]
            .map(|name| Node::upgraded(&archive.path().join(name), &[]));
        expect_cut(&primary);

        redirect(&primary, "standby", &standby);
        standby.produce("orders", "z\n");
        primary.expect_records("orders", "0=a,1=b,2=x,3=y,4=z,");
        // A second recovery finds nothing to cut, and names the saved tail.
        let report = primary.printed("mirror recover standby --execute");
        assert!(report.contains(&expect_saved(&primary)), "{report}");

        primary.printed("mirror verify standby --deep --wait 1m");
        primary.printed("mirror stop standby --execute");
        primary.produce("orders", "new\n");
        primary.restart();
        primary.expect_records("orders", "0=a,1=b,2=x,3=y,4=z,5=new,");
        expect_saved(&primary);
    }
}
