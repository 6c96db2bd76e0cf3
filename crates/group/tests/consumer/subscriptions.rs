//! Tests subscriptions, and how assignments change when topics are created, expanded or deleted.

use super::*;

fn matching(member: &str, expression: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some(expression.into()),
        ..joining(member, &[])
    }
}

#[test]
fn new_partitions_of_subscribed_topics_are_assigned() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(joining("m1", &["a", "b"]));
    coordinator.cluster.put_topic("a", 2);
    coordinator.topics_changed();
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(partitions(&[("a", &[0, 1])]))));
    coordinator.cluster.put_topic("b", 1);
    coordinator.topics_changed();
    let both = partitions(&[("a", &[0, 1]), ("b", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 2)), (3, Some(both)));
    coordinator.cluster.put_topic("other", 1);
    coordinator.topics_changed();
    assert_eq!(coordinator.beat(alive("m1", 3)), (3, None), "nobody reads that one");
}

#[test]
fn the_partitions_of_a_deleted_topic_are_revoked() {
    let mut coordinator = coordinator(&[("a", 1), ("b", 1)]);
    coordinator.beat(joining("m1", &["a", "b"]));
    coordinator.cluster.delete_topic("b");
    coordinator.topics_changed();
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, Some(partitions(&[("a", &[0])]))));
    let left = ConsumerGroupHeartbeatRequest {
        topic_partitions: coordinator.owned(&[("a", &[0])]),
        ..alive("m1", 1)
    };
    assert_eq!(coordinator.beat(left), (2, None));
    assert_eq!(coordinator.state(), "Stable");
}

#[test]
fn a_recreated_topic_is_treated_as_a_new_topic() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(joining("m1", &["a"]));
    coordinator.cluster.delete_topic("a");
    coordinator.cluster.put_topic("a", 1);
    coordinator.topics_changed();
    coordinator.beat(alive("m1", 1));
    let left =
        ConsumerGroupHeartbeatRequest { topic_partitions: Some(Vec::new()), ..alive("m1", 1) };
    assert_eq!(coordinator.beat(left), (2, Some(partitions(&[("a", &[0])]))));
}

#[test]
fn regular_expressions_match_newly_created_topics() {
    let mut coordinator = coordinator(&[("orders", 1), ("orders-old", 1)]);
    let (epoch, has) = coordinator.beat(matching("m1", "orders|bills"));
    assert_eq!((epoch, has), (1, Some(partitions(&[("orders", &[0])]))));
    coordinator.cluster.put_topic("bills", 1);
    coordinator.topics_changed();
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, None), "all topics were just looked at");
    coordinator.advance_time(10_000);
    let both = partitions(&[("bills", &[0]), ("orders", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(both)));
    let member = &coordinator.describe().members[0];
    assert_eq!(member.subscribed_topic_regex.as_deref(), Some("orders|bills"));
}

#[test]
fn a_new_expression_is_resolved_at_once() {
    let mut coordinator = coordinator(&[("a", 1), ("b", 1)]);
    coordinator.beat(matching("m1", "a"));
    assert_eq!(coordinator.beat(matching("m2", "b")).1, Some(partitions(&[("b", &[0])])));
    let (_, has) = coordinator.beat(ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("".into()),
        subscribed_topic_names: Some(vec!["b".into()]),
        topic_partitions: coordinator.owned(&[("a", &[0])]),
        ..alive("m1", 1)
    });
    assert_eq!(has, Some(Partitions::new()), "what it does not read any more goes at once");
}

#[test]
fn unused_expressions_are_deleted() {
    use headwater_group::Record;
    let mut coordinator = coordinator(&[("a", 1), ("b", 1)]);
    coordinator.beat(matching("m1", "a"));
    coordinator.beat(matching("m2", "b"));
    coordinator.beat(alive("m2", -1));
    let forgotten = coordinator.last_records().into_iter().filter_map(|record| match record {
        Record::ConsumerGroupRegularExpression(key, None) => Some(key.regular_expression),
        _ => None,
    });
    assert_eq!(forgotten.collect::<Vec<_>>(), ["b"]);
}

#[test]
fn a_topic_change_is_detected_again_after_a_failed_write() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(joining("m1", &["a", "b"]));
    coordinator.cluster.put_topic("b", 1);
    coordinator.topics_changed();
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    assert_ne!(coordinator.heartbeat(alive("m1", 1)).error_code, 0);
    coordinator.append_error = None;
    let both = partitions(&[("a", &[0]), ("b", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(both)));
}

#[test]
fn a_new_regex_match_is_detected_again_after_a_failed_write() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(matching("m1", "a|b"));
    coordinator.cluster.put_topic("b", 1);
    coordinator.topics_changed();
    coordinator.advance_time(10_000);
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    assert_ne!(coordinator.heartbeat(alive("m1", 1)).error_code, 0);
    coordinator.append_error = None;
    coordinator.advance_time(10_000);
    let both = partitions(&[("a", &[0]), ("b", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(both)));
}

#[test]
fn the_number_of_expressions_per_group_is_limited() {
    let mut coordinator = coordinator(&[("a", 1)]);
    for number in 0..100 {
        coordinator.beat(matching(&format!("m{number}"), &format!("a{number}")));
    }
    let refusal = coordinator.refusal(matching("late", "b"));
    assert_eq!(refusal, ErrorCode::InvalidRegularExpression);
    coordinator.beat(matching("late", "a7"));
    coordinator.beat(alive("m0", -1));
    coordinator.beat(matching("later", "b"));
}

#[test]
fn members_with_the_same_subscription_join_and_leave_without_a_pass_over_the_partitions() {
    let mut coordinator =
        crate::consumer::Coordinator::new(crate::consumer::Cluster::with(&[("orders", 100)]));
    for member in 0..50 {
        coordinator.beat(joining(&member.to_string(), &["orders"]));
    }
    for member in 0..50 {
        coordinator.beat(alive(&member.to_string(), -1));
    }
    assert_eq!(coordinator.cluster.rack_lookups.load(std::sync::atomic::Ordering::Relaxed), 100);
}
