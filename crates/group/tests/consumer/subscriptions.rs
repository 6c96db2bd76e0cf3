//! Subscriptions, and topics that are created, expanded and deleted.

use super::*;

fn matching(member: &str, expression: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some(expression.into()),
        ..joining(member, &[])
    }
}

#[test]
fn a_topic_that_grows_is_shared_anew() {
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
fn a_topic_that_goes_is_given_up() {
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
fn a_topic_made_anew_is_another_one() {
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
fn expressions_find_topics_as_they_come() {
    let mut coordinator = coordinator(&[("orders", 1), ("orders-old", 1)]);
    let (epoch, has) = coordinator.beat(matching("m1", "orders|bills"));
    assert_eq!((epoch, has), (1, Some(partitions(&[("orders", &[0])]))));
    coordinator.cluster.put_topic("bills", 1);
    coordinator.topics_changed();
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, None), "all topics were just looked at");
    coordinator.pass(10_000);
    let both = partitions(&[("bills", &[0]), ("orders", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(both)));
    let member = &coordinator.describe().members[0];
    assert_eq!(member.subscribed_topic_regex.as_deref(), Some("orders|bills"));
}

#[test]
fn a_new_expression_does_not_wait() {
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
fn expressions_that_nobody_needs_are_forgotten() {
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
fn topics_that_only_a_failed_write_has_noticed_are_noticed_again() {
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
fn topics_that_match_and_only_a_failed_write_has_noticed_are_noticed_again() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(matching("m1", "a|b"));
    coordinator.cluster.put_topic("b", 1);
    coordinator.topics_changed();
    coordinator.pass(10_000);
    coordinator.append_error = Some(ErrorCode::NotEnoughReplicas);
    assert_ne!(coordinator.heartbeat(alive("m1", 1)).error_code, 0);
    coordinator.append_error = None;
    coordinator.pass(10_000);
    let both = partitions(&[("a", &[0]), ("b", &[0])]);
    assert_eq!(coordinator.beat(alive("m1", 1)), (2, Some(both)));
}

#[test]
fn a_group_may_not_have_expressions_without_end() {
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
