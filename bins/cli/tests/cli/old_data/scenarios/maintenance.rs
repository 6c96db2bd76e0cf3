//! The only broker of a cluster is in maintenance. The test adds a second one, which new topics must prefer.

use super::balancer::replicas;
use super::support::{Node, PORTS, SETTINGS, archives_since};
use headwater_broker::testing::TestCluster;
use std::path::Path;

pub fn write(out: &Path) {
    let node = Node::empty(&out.join("maintenance"), PORTS[0], &[]);
    node.printed("cluster balancer --maintenance 1");
}

#[test]
fn a_broker_in_maintenance_gets_no_replicas_until_it_is_released() {
    for archive in archives_since(6) {
        let mut cluster = TestCluster::start_with(1, SETTINGS);
        cluster.broker(1).lose_disk();
        std::fs::rename(archive.path().join("maintenance"), cluster.broker(1).log_dir()).unwrap();
        cluster.start_stopped();
        cluster.add_broker();
        let node = Node::Member(cluster.broker(1).bootstrap().to_owned());
        node.printed("topic create during -p 2 --replication-factor 1");
        assert_eq!(replicas(&node, "during"), ["[2]", "[2]"]);

        node.printed("cluster balancer --release 1");
        node.printed("topic create after -p 2 --replication-factor 1");
        assert_eq!(replicas(&node, "after")[0], "[1]");
    }
}
