//! The mirror `running` copies the topics `live.*`. The mirror `stopped` has cut the topic `moved` over.

use super::support::{Node, PORTS, archives};
use std::path::Path;

/// Both mirrors store these, so that each name of release 0.1.2 stays valid.
const SETTINGS: [&str; 9] = [
    "topics.exclude=other",
    "groups.include=readers",
    "groups.exclude=other",
    "mirror.replication.factor=1",
    "mirror.replication.throttled.rate=10000000",
    "mirror.reverse=false",
    "mirror.sync.acls=true",
    "mirror.sync.interval.ms=100",
    "mirror.sync.quotas=true",
];

pub fn write(out: &Path) {
    let source = Node::empty(&out.join("mirror-source"), PORTS[0], &[]);
    let target = Node::empty(&out.join("mirror-target"), PORTS[1], &[]);
    source.printed("topic create live moved -p 1");
    source.produce("live", "a\n");
    source.produce_aborted("live");
    source.produce("live", "b\n");
    source.produce("moved", "x\ny\n");
    source.printed("group reset-offsets readers --topic live --to-offset 1 --execute");
    let options =
        format!("--source {} --config {}", source.bootstrap(), SETTINGS.join(" --config "));
    target.printed(&format!("mirror create running --include live.* {options}"));
    target.printed(&format!("mirror create stopped --include moved {options}"));
    target.expect_records("live", "0=a,3=b,");
    target.expect_records("moved", "0=x,1=y,");
    expect_committed(&target, 1);
    target.printed("mirror stop stopped --execute");
    target.produce("moved", "z\n");
    drop(target);
    // The copy of `live` lags by this record.
    source.produce("live", "c\n");
    source.produce("moved", "never\ncopied\n");
}

pub fn expect_committed(target: &Node, offset: u64) {
    let field = format!("\"committed\": {offset},");
    target.wait_for("group describe readers -o json", |group| group.contains(&field));
}

/// The source and the target.
fn upgraded(archive: &Path) -> [Node; 2] {
    ["mirror-source", "mirror-target"].map(|name| Node::upgraded(&archive.join(name), &[]))
}

/// The source has another port now.
pub fn redirect(target: &Node, mirror: &str, source: &Node) {
    let address = source.bootstrap();
    target.printed(&format!("mirror alter {mirror} --config bootstrap.servers={address}"));
}

#[test]
fn a_running_mirror_catches_up_and_cuts_over() {
    for archive in archives() {
        let [source, mut target] = upgraded(archive.path());
        target.expect_records("live", "0=a,3=b,");
        expect_committed(&target, 1);
        let (code, _, errors) = target.run("produce live", "refused\n");
        assert!(code == 1 && errors.contains("mirror"), "{errors}");

        redirect(&target, "running", &source);
        source.produce("live", "d\n");
        source.printed("topic create live-too -p 1");
        source.produce("live-too", "new\n");
        source.printed("group reset-offsets readers --topic live --to-offset 5 --execute");
        target.expect_records("live", "0=a,3=b,4=c,5=d,");
        target.expect_records("live-too", "0=new,");
        expect_committed(&target, 5);

        target.printed("mirror verify running --deep --wait 1m");
        target.printed("mirror alter running --config mirror.cutover.quiet.ms=0");
        target.printed("mirror stop running --execute");
        target.produce("live", "e\n");
        target.restart();
        target.expect_records("live", "0=a,3=b,4=c,5=d,6=e,");
    }
}

#[test]
fn a_stopped_mirror_copies_nothing_and_its_topic_takes_writes() {
    for archive in archives() {
        let [source, mut target] = upgraded(archive.path());
        redirect(&target, "stopped", &source);
        // The finding shows that the mirror has reached the source, and still knows where it stopped.
        target.wait_for("mirror describe stopped", |mirror| mirror.contains("forgotten-producer"));
        assert_eq!(target.json("mirror describe stopped")["topics"][0]["state"], "STOPPED");
        target.produce("moved", "new\n");
        target.printed("mirror delete stopped");
        target.restart();
        target.expect_records("moved", "0=x,1=y,2=z,3=new,");
    }
}
