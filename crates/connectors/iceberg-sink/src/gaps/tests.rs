//! The gaps and generations after each kind of event.

use super::list::GAPS_MAX;
use super::*;
use headwater_types::SplitMix64;
use std::collections::BTreeSet;

fn start(topic_id: &str, next: i64, log: Range<i64>) -> Start {
    let first = Start::at(topic_id, log.start, StartReason::Continued);
    Start { next, log, partitions: 2, ..first }
}

impl Coverage {
    fn begin(&mut self, partition: i32, start: Start) {
        let generation = self.next_generation(partition, &start.topic_id);
        self.apply(&Change::Start { partition, start, generation });
    }

    fn pass(&mut self, partition: i32, offsets: Range<i64>, missed: &[(i64, Reason)]) {
        let gap = |it: &(i64, Reason)| Gap::new(partition, 0, it.0..it.0 + 1, it.1);
        self.apply(&Change::Read { partition, offsets, missed: missed.iter().map(gap).collect() });
    }

    /// Each gap as `PARTITION/GENERATION OFFSETS REASON`, and in brackets if it is accepted.
    fn text(&self) -> Vec<String> {
        let text = |it: &Gap| {
            let end = if it.end == NO_END { String::new() } else { it.end.to_string() };
            let text =
                format!("{}/{} {}..{end} {:?}", it.partition, it.generation, it.start, it.reason);
            if it.is_accepted { format!("({text})") } else { text }
        };
        self.gaps.iter().map(text).collect()
    }
}

/// Both partitions have the offsets below 100.
fn filled() -> Coverage {
    let mut all = Coverage::default();
    for partition in 0..2 {
        all.begin(partition, start("a", 0, 0..0));
        all.pass(partition, 0..100, &[]);
    }
    all
}

#[test]
fn only_losses_after_the_tables_beginning_need_attention() {
    let mut all = Coverage::default();
    all.begin(0, start("a", 50, 50..60));
    all.pass(
        0,
        50..70,
        &[(55, Reason::Compaction), (56, Reason::DeadLetter), (65, Reason::Compaction)],
    );
    all.begin(0, start("a", 90, 90..99));
    all.begin(1, Start { expired: 5..9, ..start("a", 9, 9..9) });
    // This partition is younger than the table.
    all.begin(2, start("a", 3, 3..3));
    let expected = [
        "(0/0 0..50 Retention)",
        "(0/0 55..56 Compaction)",
        "0/0 56..57 DeadLetter",
        "0/0 65..66 Compaction",
        "0/0 70..90 Retention",
        "(1/0 0..5 Retention)",
        "1/0 5..9 Retention",
        "2/0 0..3 Retention",
    ];
    assert_eq!(all.text(), expected);
    assert_eq!(
        all.summary()["offsets"],
        json!({"retention": 27, "compaction": 1, "dead_letter": 1})
    );
    all.apply(&Change::Accept);
    assert_eq!(all.summary(), Json::Null);
}

#[test]
fn a_recreated_topic_has_one_new_generation_and_an_unknown_end() {
    let mut all = filled();
    all.apply(&Change::Deleted { partition: 1 });
    for partition in [1, 2, 0] {
        all.begin(partition, Start { reason: StartReason::Recreated, ..start("b", 0, 0..5) });
    }
    assert_eq!([0, 1, 2].map(|it| all.generation_at(it, 0)), [1_000; 3]);
    assert_eq!(all.text(), ["0/0 100.. TopicDeleted", "(1/0 100.. TopicDeleted)"]);
}

#[test]
fn a_take_over_by_a_new_topic_ends_the_old_one() {
    let mut all = filled();
    all.apply(&Change::NewTopic { partition: 0, topic_id: "b".to_owned(), next: 3 });
    let expected = ["0/0 100.. TopicDeleted", "0/1000 0..3 Retention", "1/0 100.. TopicDeleted"];
    assert_eq!(all.text(), expected);
}

#[test]
fn a_log_that_has_lost_rows_gets_a_generation_from_there_on() {
    let mut all = filled();
    let restored = Start { reason: StartReason::Restored, ..start("a", 80, 0..85) };
    all.begin(0, Start { lost_from: Some(80), ..restored });
    all.pass(0, 80..85, &[(82, Reason::DeadLetter)]);
    assert_eq!([79, 80].map(|it| all.generation_at(0, it)), [0, 1]);
    assert_eq!(all.text(), ["0/1 82..83 DeadLetter"]);
    // A cut-over keeps the offsets, and a later topic sorts after everything.
    all.apply(&Change::TakeOver { partition: 1, topic_id: "b".to_owned(), next: 100 });
    assert_eq!((all.generation_at(1, 100), all.next_generation(1, "c")), (0, 1_000));
}

#[test]
fn a_reset_makes_a_gap_only_where_it_skips_new_records() {
    let mut all = filled();
    all.pass(0, 100..110, &[(101, Reason::DeadLetter), (102, Reason::DeadLetter)]);
    let reset = |next| Start { reason: StartReason::Reset, ..start("a", next, 40..200) };
    all.begin(0, reset(40));
    all.pass(0, 40..112, &[50, 102, 111].map(|it| (it, Reason::DeadLetter)));
    all.begin(0, reset(150));
    let expected =
        ["0/0 102..103 DeadLetter", "0/0 111..112 DeadLetter", "0/0 112..150 OffsetReset"];
    assert_eq!(all.text(), expected);
}

#[test]
fn a_table_without_a_task_is_overtaken_too_and_an_acceptance_outlives_the_next_start() {
    let mut all = filled();
    let reset = Position { topic_id: None, first: 150, next: 150, checkpoint: None };
    let own = Position { topic_id: Some("a".to_owned()), next: 100, ..reset.clone() };
    assert!(all.overtaken(0, &own, "a", 100).or(all.overtaken(0, &own, "b", 120)).is_none());
    let changes = [all.overtaken(0, &own, "a", 120), all.overtaken(1, &reset, "a", 120)];
    all = all.with(&changes.map(Option::unwrap));
    let expected = ["0/0 100..120 Retention", "1/0 100..120 Retention", "1/0 120..150 OffsetReset"];
    assert_eq!(all.text(), expected);
    all.apply(&Change::Accept);
    all.begin(0, start("a", 120, 120..130));
    assert_eq!(all.summary(), Json::Null);
}

#[test]
fn an_upgraded_table_forgives_only_a_marker() {
    let position =
        Position { topic_id: Some("a".to_owned()), first: 5, next: 100, checkpoint: None };
    let mut all = Coverage::default();
    let positions = [0, 1].map(|it| (it, &position)).into_iter();
    all.adopt(&Metadata::default(), &Scope::new("reader", "main"), positions, "a");
    // The group's offset has moved to the log's start before a crash.
    all.begin(0, start("a", 101, 101..101));
    all.begin(1, start("a", 900, 900..900));
    assert_eq!(all.text(), ["1/0 101..900 Retention"]);
}

#[test]
fn a_new_table_lacks_only_the_records_that_its_group_has_read() {
    let mut all = Coverage::default();
    let early = Change::Start { partition: 0, start: start("a", 3, 0..3), generation: 0 };
    all.apply(&early);
    all.begin(1, Start { has_read: true, ..start("a", 3, 0..3) });
    assert_eq!(all.text(), ["1/0 0..3 DeadLetter"]);
    // A replay commits before the task that has started first.
    all.pass(0, 3..9, &[]);
    assert_eq!(all.with(&[early]), all);
}

#[test]
fn a_rollback_takes_back_the_later_gaps_and_doubts_a_replay() {
    let mut all = filled();
    all.pass(0, 100..110, &[(101, Reason::DeadLetter), (108, Reason::DeadLetter)]);
    all.begin(0, start("b", 7, 7..9));
    let position =
        Position { topic_id: Some("a".to_owned()), first: 0, next: 105, checkpoint: None };
    all.roll_back(0, &position, true);
    let expected = ["0/0 0..101 Unknown", "0/0 101..102 DeadLetter", "0/0 102..105 Unknown"];
    assert_eq!(all.text()[..3], expected);
    assert_eq!((all.text().len(), all.generation_at(0, 104)), (4, 0));
}

#[test]
fn the_list_equals_a_set_of_offsets_and_loses_none_at_its_limit() {
    for seed in 0..20 {
        let (mut random, mut list, mut model) =
            (SplitMix64::new(seed), GapList::default(), BTreeSet::new());
        let width = if seed % 2 == 0 { 200 } else { 40_000 };
        for _ in 0..3_000 {
            let mut draw = |limit| (random.draw() % limit) as i64;
            let (partition, start) = (draw(2) as i32, draw(width));
            let (offsets, reason) =
                (start..start + draw(4), [Reason::Retention, Reason::DeadLetter][draw(2) as usize]);
            let places = offsets.clone().map(|it| (partition, it));
            if draw(4) == 0 {
                for place in places {
                    model.remove(&place);
                }
                list.replace(partition, 0, offsets, Vec::new());
            } else {
                model.extend(places);
                list.add(Gap::new(partition, 0, offsets, reason));
            }
        }
        list.shrink();
        let places = |is_exact: bool| {
            let gaps = list.iter().filter(|it| !is_exact || !it.is_merged);
            Vec::from_iter(gaps.flat_map(|gap| gap.offsets().map(|it| (gap.partition, it))))
        };
        assert!(
            places(false).is_sorted_by(|a, b| a < b) && list.iter().count() <= GAPS_MAX,
            "seed {seed}"
        );
        assert!(model.is_subset(&places(false).into_iter().collect()), "seed {seed}");
        assert!(places(true).iter().all(|it| model.contains(it)), "seed {seed}");
        assert_eq!(list.iter().any(|it| it.is_merged), width > 200, "seed {seed}");
    }
}

#[test]
fn the_stored_form_stays_readable() {
    let text = r#"{"version":1,"first_partitions":1,"generations":{"0":[{"generation":2,"topic_id":"a","start":0,"end":9}]},
        "gaps":[{"partition":0,"generation":2,"start":9,"end":null,"reason":"topic_deleted","is_accepted":true}]}"#;
    let (mut table, scope) = (Metadata::default(), Scope::new("reader", "main"));
    table.properties.insert(PROPERTY.to_owned(), text.to_owned());
    let all = Coverage::of(&table, &scope, "a").unwrap();
    assert_eq!(all.text(), ["(0/2 9.. TopicDeleted)"]);
    assert_eq!(all.encode().parse::<Json>().unwrap(), text.parse::<Json>().unwrap());
    table.properties.insert(PROPERTY.to_owned(), text.replace("\"version\":1", "\"version\":2"));
    assert!(Coverage::of(&table, &scope, "a").unwrap_err().contains("later release"));
}

#[test]
fn a_restored_topic_has_no_offsets_of_the_topic_that_had_replaced_it() {
    let begin = |id: &str| Change::NewTopic { partition: 0, topic_id: id.to_owned(), next: 0 };
    let read = |offsets| Change::Read { partition: 0, offsets, missed: Vec::new() };
    let take = |id: &str, next| Change::TakeOver { partition: 0, topic_id: id.to_owned(), next };
    let both = Coverage::default().with(&[begin("old"), read(0..49), begin("new"), read(0..4)]);
    assert_eq!(["old", "new", "copy"].map(|it| both.end_in(0, it)), [Some(49), Some(4), None]);
    let coverage = both.with(&[take("old", 6)]);
    assert_eq!(coverage.visible(0), [(2000, 6..NO_END), (1000, 6..6), (0, 0..6)]);
    assert_eq!([0, 6].map(|it| coverage.generation_at(0, it)), [0, 2000]);
    // Each gives the generations of the offsets 0 and 3.
    for (name, changes, expected) in [
        ("the new topic's end", vec![take("old", 4)], [0, 0]),
        ("a copy with another id", vec![take("old", 6), take("copy", 6)], [0, 0]),
        ("a copy between", vec![take("copy", 2), take("old", 6)], [0, 0]),
        ("the new topic again", vec![take("old", 1), take("new", 4)], [1000, 1000]),
        ("a failback", vec![take("copy", 2), read(2..9), take("new", 9)], [1000, 2000]),
    ] {
        let coverage = both.with(&changes);
        assert_eq!([0, 3].map(|it| coverage.generation_at(0, it)), expected, "{name}");
    }
}
