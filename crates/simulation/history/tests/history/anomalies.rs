//! A hand-written history for every anomaly, each next to a similar valid one. The histories are in text form.

#![allow(clippy::expect_used, clippy::panic, reason = "a test")]

use headwater_history::{Anomaly, History, Kind, Options, Report, check};

fn report(text: &str) -> Report {
    let history = History::parse(text).expect("a history");
    let printed = history.to_string();
    let again = History::parse(&printed).expect("what is printed can be read");
    assert_eq!(again.to_string(), printed, "a history has one form");
    let report = check(&history, &Options::default());
    assert_eq!(check(&again, &Options::default()), report);
    report
}

/// Asserts that the history has exactly `count` illegal anomalies, all of this kind. Returns the first.
#[track_caller]
fn flagged(kind: Kind, count: u64, text: &str) -> Anomaly {
    let report = report(text);
    let kinds: Vec<_> = report.counts.iter().filter(|(_, counts)| counts.illegal > 0).collect();
    assert_eq!(kinds.iter().map(|(kind, _)| **kind).collect::<Vec<_>>(), [kind], "{report}");
    assert_eq!(report.illegal(kind), count, "{report}");
    assert!(report.anomalies.iter().all(|one| one.to_string().starts_with(kind.name())));
    report.anomalies.into_iter().next().expect("the evidence")
}

#[track_caller]
fn fine(text: &str) -> Report {
    let report = report(text);
    assert!(report.is_valid(), "{report}");
    report
}

/// Asserts that the history is valid, and has `count` legal anomalies of this kind.
#[track_caller]
fn legal(kind: Kind, count: u64, text: &str) {
    let report = fine(text);
    assert_eq!(report.legal(kind), count, "{report}");
}

/// Values 10, 11, 12 at offsets 0, 1, 2, by an idempotent producer.
const SENT: &str = "
invoke 0 1 0 i s:0:10
ok 0 1 0
invoke 1 1 2 i s:0:11
ok 1 3 1
invoke 2 1 4 i s:0:12
ok 2 5 2
";

fn sent(rest: &str) -> String {
    format!("{SENT}{rest}")
}

#[test]
fn reading_values_at_their_acknowledged_offsets_is_valid() {
    let report = fine(&sent("invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11:0:2:12"));
    assert_eq!((report.operations, report.sends, report.reads), (4, 3, 3));
    fine("");
}

#[test]
fn offsets_may_have_gaps() {
    fine(
        "invoke 0 1 0 i s:0:10\nok 0 1 0\ninvoke 1 1 2 i s:0:11\nok 1 3 7
          assign 2 beginning 0\ninvoke 2 2 6 c poll\nok 2 7 p:0:0:10:0:7:11",
    );
}

#[test]
fn a_skipped_value_that_no_consumer_read_is_lost() {
    let lost = flagged(
        Kind::LostWrite,
        1,
        &sent("invoke 8 2 6 - poll\nok 8 7 p:0:0:10\ninvoke 9 3 6 - poll\nok 9 7 p:0:2:12"),
    );
    assert_eq!(
        lost.to_string(),
        "lost-write: key 0: value 11 of operation 1 stood at offset 1; the log was read up to 2, \
         and nobody has read it"
    );
    // A value is not lost if another consumer has read it, or if it lies after the last read.
    fine(&sent(
        "invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11\ninvoke 9 3 6 - poll\nok 9 7 p:0:2:12",
    ));
    fine(&sent("invoke 8 2 6 - poll\nok 8 7 p:0:0:10"));
}

#[test]
fn a_value_of_an_unknown_operation_is_lost_only_if_another_of_its_values_was_seen() {
    let torn = "invoke 0 1 0 ict s:0:10 s:1:20\ninfo 0 1 0 0\ninvoke 1 1 2 ict s:0:11 s:1:21
                ok 1 3 1 1\n";
    flagged(
        Kind::LostWrite,
        1,
        &format!(
            "{torn}invoke 8 2 6 c poll\nok 8 7 p:0:0:10:0:1:11\ninvoke 9 3 6 c poll\nok 9 7 p:1:1:21"
        ),
    );
    fine(&format!("{torn}invoke 8 2 6 c poll\nok 8 7 p:0:1:11:1:1:21"));
    fine(&format!("{torn}invoke 8 2 6 c poll\nok 8 7 p:0:0:10:0:1:11:1:0:20:1:1:21"));
    // A `read_uncommitted` read does not prove that a transaction committed.
    fine(&format!("{torn}invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11:1:1:21"));
}

#[test]
fn only_the_first_copy_of_a_duplicate_proves_how_far_the_log_was_read() {
    let sent = "invoke 0 1 0 - s:0:10\nok 0 1 0\ninvoke 1 2 0 - s:0:11\nok 1 1 1\n";
    fine(&format!(
        "{sent}invoke 8 3 6 - poll\nok 8 7 p:0:0:10\ninvoke 9 4 6 - poll\nok 9 7 p:0:5:10"
    ));
}

#[test]
fn a_value_missing_from_the_final_phase_is_unseen() {
    let read = |records: &str| sent(&format!("final\ninvoke 8 2 6 - poll\nok 8 7 p{records}"));
    flagged(Kind::Unseen, 1, &read(":0:0:10:0:1:11"));
    flagged(Kind::Unseen, 3, &read(""));
    fine(&read(":0:0:10:0:1:11:0:2:12"));
    // A read before the final phase is not enough.
    flagged(
        Kind::Unseen,
        1,
        &sent(
            "invoke 7 2 6 - poll\nok 7 7 p:0:0:10:0:1:11:0:2:12
         final\ninvoke 8 3 6 - poll\nok 8 7 p:0:0:10:0:1:11",
        ),
    );
    // Without a final phase, the history does not claim that everything was read.
    fine(&sent("invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11"));
}

#[test]
fn an_acknowledgement_without_an_offset_still_counts() {
    let sent = "invoke 0 1 0 - s:0:10\nok 0 1 -\nfinal\ninvoke 1 2 2 - poll\n";
    flagged(Kind::Unseen, 1, &format!("{sent}ok 1 3 p"));
    fine(&format!("{sent}ok 1 3 p:0:0:10"));
}

#[test]
fn a_value_with_an_unknown_outcome_must_stay_once_it_was_read() {
    let sent = "invoke 0 1 0 i s:0:10\ninfo 0 1\n";
    let last = "final\ninvoke 9 2 8 - poll\nok 9 9 p";
    fine(&format!("{sent}{last}"));
    flagged(Kind::Unseen, 1, &format!("{sent}invoke 1 3 2 - poll\nok 1 3 p:0:0:10\n{last}"));
    // For a transaction, this holds only if a `read_committed` consumer read the value.
    let sent = "invoke 0 1 0 ict s:0:10\ninfo 0 1\n";
    fine(&format!("{sent}invoke 1 3 2 - poll\nok 1 3 p:0:0:10\n{last}"));
    flagged(Kind::Unseen, 1, &format!("{sent}invoke 1 3 2 c poll\nok 1 3 p:0:0:10\n{last}"));
}

#[test]
fn an_offset_holds_one_value() {
    flagged(
        Kind::InconsistentOffset,
        1,
        &sent(
            "invoke 3 3 0 - s:0:13\ninfo 3 9\ninvoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11:0:2:12
         invoke 9 4 6 - poll\nok 9 7 p:0:0:10:0:1:13",
        ),
    );
    // A value is acknowledged at an offset where another is read. That is an inconsistent offset and a lost write.
    let text =
        sent("invoke 3 3 0 - s:0:13\nok 3 9 1\ninvoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11:0:2:12");
    let found = report(&text);
    assert_eq!(found.illegal(Kind::InconsistentOffset), 1, "{found}");
    assert_eq!(found.illegal(Kind::LostWrite), 1, "{found}");
    // The value is also lost if it was acknowledged at the last offset that was read.
    let found = report(&text.replace("ok 3 9 1", "ok 3 9 2"));
    assert_eq!(found.illegal(Kind::LostWrite), 1, "{found}");
    // The offset of an unknown or failed operation is not binding as long as its value is not read.
    fine(&text.replace("ok 3 9 1", "info 3 9 1"));
    fine(&text.replace("ok 3 9 1", "fail 3 9 1"));
}

#[test]
fn duplicates_are_legal_only_without_idempotence() {
    let text = |flags: &str| {
        format!(
            "invoke 0 1 0 {flags} s:0:10\nok 0 1 0\ninvoke 1 2 2 - poll\nok 1 3 p:0:0:10:0:1:10"
        )
    };
    flagged(Kind::Duplicate, 1, &text("i"));
    legal(Kind::Duplicate, 1, &text("-"));
    assert_eq!(fine(&text("-")).copies, 1);
}

#[test]
fn a_value_must_be_at_its_acknowledged_offset() {
    for flags in ["i", "-"] {
        flagged(
            Kind::Misplaced,
            1,
            &format!("invoke 0 1 0 {flags} s:0:10\nok 0 1 0\ninvoke 1 2 2 - poll\nok 1 3 p:0:1:10"),
        );
    }
    // No consumer has reached the acknowledged offset, and a non-idempotent producer may write an earlier copy.
    let early = "invoke 0 1 0 - s:0:10\nok 0 1 5\ninvoke 1 2 2 - poll\nok 1 3 p:0:1:10";
    legal(Kind::Duplicate, 1, early);
    flagged(Kind::Misplaced, 1, &early.replace("invoke 1", "final\ninvoke 1"));
    // A value with an unknown outcome may be at any offset.
    fine("invoke 0 1 0 i s:0:10\ninfo 0 1\ninvoke 1 2 2 - poll\nok 1 3 p:0:1:10");
}

#[test]
fn a_value_that_was_never_sent_is_invented() {
    flagged(Kind::Invented, 1, "invoke 1 2 2 - poll\nok 1 3 p:0:1:10");
    // Sent to another key.
    flagged(Kind::Invented, 1, &sent("invoke 8 2 2 - poll\nok 8 3 p:1:0:10"));
}

#[test]
fn sending_a_value_twice_to_one_key_is_flagged() {
    flagged(Kind::SentTwice, 1, "invoke 0 1 0 - s:0:10\ninvoke 1 1 0 - s:0:10");
    fine("invoke 0 1 0 - s:0:10\ninvoke 1 1 0 - s:1:10");
}

#[test]
fn reading_a_failed_write_is_an_aborted_read() {
    let read = |writer: &str, reader: &str, end: &str| {
        format!(
            "invoke 0 1 0 {writer} s:0:10\n{end} 0 1\ninvoke 1 2 2 {reader} poll\nok 1 3 p:0:0:10"
        )
    };
    flagged(Kind::AbortedRead, 1, &read("ict", "c", "fail"));
    flagged(Kind::AbortedRead, 1, &read("i", "-", "fail"));
    legal(Kind::AbortedRead, 1, &read("ict", "-", "fail"));
    fine(&read("ict", "c", "info"));
    // The value's absence in the final phase is not a second anomaly.
    flagged(
        Kind::AbortedRead,
        1,
        &format!("{}\nfinal\ninvoke 9 3 8 c poll\nok 9 9 p", read("ict", "c", "fail")),
    );
    // A poll must not return aborted data, even in a transaction that fails.
    flagged(
        Kind::AbortedRead,
        1,
        "invoke 0 1 0 ict s:0:10\nfail 0 1
                                   invoke 1 2 2 ict poll s:1:1\nfail 1 3 p:0:0:10",
    );
}

#[test]
fn a_transaction_does_not_read_its_own_writes() {
    let text = |flags: &str| format!("invoke 0 1 0 {flags} s:0:10 poll\nok 0 1 0 p:0:0:10");
    flagged(Kind::PrecommittedRead, 1, &text("ict"));
    legal(Kind::PrecommittedRead, 1, &text("it"));
    fine(
        "invoke 0 1 0 ict s:0:10 poll\nok 0 1 0 p\ninvoke 1 1 2 ict s:0:11 poll
          ok 1 3 2 p:0:0:10",
    );
}

/// [`SENT`], followed by two polls of process 2 with `flags` and with `between` in between. Process 3 reads everything.
fn polls(flags: &str, first: &str, between: &str, second: &str) -> String {
    sent(&format!(
        "invoke 7 3 6 - poll\nok 7 7 p:0:0:10:0:1:11:0:2:12
         invoke 8 2 6 {flags} poll\nok 8 7 p{first}\n{between}
         invoke 9 2 8 {flags} poll\nok 9 9 p{second}"
    ))
}

#[test]
fn a_consumer_skips_nothing() {
    let skip = flagged(Kind::PollSkip, 1, &polls("-", ":0:0:10", "", ":0:2:12"));
    assert_eq!(
        skip.to_string(),
        "poll-skip: key 0: process 2 read offset 0 in operation 4, then offset 2 in operation 5, \
         leaving out 1, the first value 11 at offset 1"
    );
    fine(&polls("-", ":0:0:10", "", ":0:1:11"));
    legal(Kind::PollSkip, 1, &polls("s", ":0:0:10", "", ":0:2:12"));
    // A skip is valid if the consumer crashed or gave up the partition in between.
    fine(&polls("-", ":0:0:10", "crash 2", ":0:2:12"));
    fine(&polls("-", ":0:0:10", "assign 2 kept 1\nassign 2 kept 0", ":0:2:12"));
    flagged(Kind::PollSkip, 1, &polls("-", ":0:0:10", "assign 2 kept 0 1", ":0:2:12"));
    flagged(Kind::PollSkip, 1, &polls("-", ":0:0:10", "assign 2 beginning 0", ":0:1:11"));
    fine(&polls("-", ":0:0:10", "assign 2 beginning 0", ":0:0:10"));
}

#[test]
fn read_committed_consumers_may_skip_uncommitted_values() {
    let text = |end: &str, strict: &str| {
        format!(
            "invoke 0 1 0 ict s:0:10\nok 0 1 0\ninvoke 1 1 2 ict s:0:11\n{end} 1 3
             invoke 2 1 4 ict s:0:12\nok 2 5 2\ninvoke 7 3 6 - poll\nok 7 7 p:0:0:10:0:1:11:0:2:12
             invoke 8 2 6 {strict} poll\nok 8 7 p:0:0:10\ninvoke 9 2 8 {strict} poll
             ok 9 9 p:0:2:12"
        )
    };
    fine(&text("fail", "c"));
    fine(&text("info", "c"));
    // The aborted value is in the log, so a `read_uncommitted` consumer must see it.
    flagged(Kind::PollSkip, 1, &text("fail", "-"));
    flagged(Kind::PollSkip, 1, &text("ok", "c"));
}

#[test]
fn a_failed_poll_keeps_the_position_and_an_unknown_one_may_move_it() {
    let text = |end: &str, next: &str| {
        polls("c", ":0:0:10", &format!("invoke 6 2 7 ict poll\n{end} 6 8 p:0:1:11"), next)
    };
    flagged(Kind::PollSkip, 1, &text("fail", ":0:2:12"));
    fine(&text("fail", ":0:1:11:0:2:12"));
    fine(&text("info", ":0:1:11:0:2:12"));
    // The first read of a failed operation is not compared with the position either.
    let failed = "invoke 6 2 7 ict poll\nfail 6 8 p:0:2:12";
    fine(&polls("c", ":0:0:10", failed, ":0:1:11:0:2:12"));
    fine(&text("info", ":0:2:12"));
}

#[test]
fn a_consumer_does_not_go_back() {
    flagged(Kind::NonmonotonicPoll, 1, &polls("-", ":0:0:10:0:1:11", "", ":0:1:11:0:2:12"));
    flagged(Kind::NonmonotonicPoll, 1, &polls("-", ":0:0:10:0:1:11", "", ":0:0:10:0:1:11"));
    legal(Kind::NonmonotonicPoll, 1, &polls("s", ":0:0:10", "", ":0:0:10"));
    fine(&polls("-", ":0:0:10:0:1:11", "", ":0:2:12"));
}

#[test]
fn within_one_operation_nothing_is_skipped_or_repeated() {
    let text = |flags: &str, polls: &str| {
        sent(&format!(
            "invoke 7 3 6 - poll\nok 7 7 p:0:0:10:0:1:11:0:2:12
             invoke 8 2 6 {flags} poll poll\nok 8 7 {polls}"
        ))
    };
    for flags in ["-", "s"] {
        flagged(Kind::InternalPollSkip, 1, &text(flags, "p:0:0:10 p:0:2:12"));
        flagged(Kind::InternalPollSkip, 1, &text(flags, "p:0:0:10:0:2:12 p"));
        flagged(Kind::InternalNonmonotonicPoll, 1, &text(flags, "p:0:1:11 p:0:1:11"));
        flagged(Kind::InternalNonmonotonicPoll, 1, &text(flags, "p:0:1:11:0:0:10 p"));
        fine(&text(flags, "p:0:0:10 p:0:1:11:0:2:12"));
    }
    legal(Kind::InternalPollSkip, 1, &text("s", "p:0:0:10 p:0:2:12 r:0"));
    legal(Kind::InternalNonmonotonicPoll, 1, &text("s", "p:0:1:11 p:0:0:10 r:0"));
    flagged(Kind::InternalPollSkip, 1, &text("s", "p:0:0:10 p:0:2:12 r:1"));
}

#[test]
fn a_contiguous_key_has_every_offset() {
    let text = |contiguous: &str, records: &str| {
        format!(
            "{contiguous}\ninvoke 0 1 0 i s:0:10\nok 0 1 0\ninvoke 1 1 2 i s:0:11\nok 1 3 2
             assign 2 beginning 0\ninvoke 8 2 6 - poll\nok 8 7 p{records}"
        )
    };
    flagged(Kind::Hole, 1, &text("contiguous 0", ":0:0:10:0:2:11"));
    fine(&text("", ":0:0:10:0:2:11"));
    let later = text("contiguous 0", ":0:2:11").replace("s:0:10\nok 0 1 0", "s:0:10\ninfo 0 1");
    flagged(Kind::Hole, 1, &later);
    fine(&format!("{later}\ndeleted 0 2"));
    flagged(Kind::Hole, 1, &format!("{later}\ndeleted 0 1"));
    // Damage excuses a hole, unless the hole lies before the damaged offset.
    fine(&format!("{later}\ndamaged 0 1"));
    flagged(Kind::Hole, 1, &format!("{later}\ndamaged 0 3"));
}

#[test]
fn sends_of_an_idempotent_producer_keep_their_order() {
    // Both sends are in flight at once.
    let text = |flags: &str| {
        format!(
            "invoke 0 1 0 {flags} s:0:10\ninvoke 1 1 1 {flags} s:0:11\nok 0 3 1\nok 1 3 0
             invoke 8 2 6 - poll\nok 8 7 p:0:0:11:0:1:10"
        )
    };
    flagged(Kind::NonmonotonicSend, 1, &text("i"));
    legal(Kind::NonmonotonicSend, 1, &text("-"));
    // The rule also covers unknown sends that were read, but not sends of different producers.
    let unknown = text("i").replace("ok 0 3 1", "info 0 3").replace("ok 1 3 0", "info 1 3");
    flagged(Kind::NonmonotonicSend, 1, &unknown);
    fine(&unknown.replace("invoke 1 1", "crash 1\ninvoke 1 1"));
    fine(&unknown.replace("invoke 1 1", "invoke 1 5"));
    // Even without idempotence, a send that was acknowledged before another began must precede it.
    let after = "invoke 0 1 0 - s:0:10\nok 0 1 1\ninvoke 1 1 2 - s:0:11\nok 1 3 0\n";
    flagged(Kind::NonmonotonicSend, 1, after);
    // Retries may put duplicates of both values after the originals.
    fine(
        "invoke 0 1 0 - s:0:10\nok 0 1 0\ninvoke 1 1 2 - s:0:11\nok 1 3 2
          invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11:0:2:11:0:3:10",
    );
}

#[test]
fn sends_within_one_operation_keep_their_order() {
    let text = |flags: &str| format!("invoke 0 1 0 {flags} s:0:10 s:0:11\nok 0 1 1 0");
    flagged(Kind::InternalNonmonotonicSend, 1, &text("ict"));
    legal(Kind::InternalNonmonotonicSend, 1, &text("-"));
    fine("invoke 0 1 0 ict s:0:10 s:0:11\nok 0 1 0 1");
}

#[test]
fn writes_of_transactions_may_interleave() {
    let text = "invoke 0 1 0 ict s:0:10 s:0:12\ninvoke 1 2 0 ict s:0:11 s:0:13
                ok 0 1 0 2\nok 1 1 1 3";
    legal(Kind::InternalSendSkip, 2, text);
    legal(Kind::WriteCycle, 1, text);
    legal(
        Kind::WriteCycle,
        0,
        "invoke 0 1 0 ict s:0:10 s:0:11\ninvoke 1 2 0 ict s:0:12
                                ok 0 1 0 1\nok 1 1 2",
    );
}

#[test]
fn transactions_that_read_each_other_are_a_cycle() {
    let text = |flags: &str| {
        format!(
            "invoke 0 1 0 {flags} s:0:10 poll\ninvoke 1 2 0 {flags} s:1:20 poll
             ok 0 1 0 p:1:0:20\nok 1 1 0 p:0:0:10"
        )
    };
    let cycle = flagged(Kind::ReadCycle, 1, &text("ict"));
    assert_eq!(
        cycle.to_string(),
        "G1c: operation 1 read value 10 of key 0 from operation 0, operation 0 read value 20 of \
         key 1 from operation 1"
    );
    legal(Kind::MixedCycle, 1, &text("it"));
    // A dependency in only one direction is not a cycle.
    fine(
        "invoke 0 1 0 ict s:0:10 poll\ninvoke 1 2 0 ict s:1:20 poll\nok 0 1 0 p
          ok 1 1 0 p:0:0:10",
    );
    // The second transaction wrote before the first, and read from it. This cycle has a ww edge, so it is legal.
    let mixed = "invoke 0 1 0 ict s:0:10 s:1:20\ninvoke 1 2 0 ict s:1:21 poll
                 ok 1 1 0 p:0:0:10\nok 0 1 0 1";
    legal(Kind::MixedCycle, 1, mixed);
    let ordered = mixed.replace("ok 1 1 0", "ok 1 1 1").replace("ok 0 1 0 1", "ok 0 1 0 0");
    legal(Kind::MixedCycle, 0, &ordered);
}

#[test]
fn a_longer_cycle_is_found_among_other_operations() {
    let mut text = String::new();
    for id in 0..60 {
        let next = (id + 1) % 50;
        text +=
            &format!("invoke {id} {id} 0 ict s:{id}:{id} poll\nok {id} 1 0 p:{next}:0:{next}\n");
    }
    let Anomaly::ReadCycle { steps } = flagged(Kind::ReadCycle, 1, &text) else {
        panic!("no cycle");
    };
    assert_eq!(steps.len(), 50);
}

#[test]
fn a_group_commits_only_processed_records() {
    flagged(Kind::CommittedTooFar, 1, &sent("commit 2 0 2 1"));
    fine(&sent("commit 2 0 1 1"));
}

#[test]
fn deleted_records_are_neither_lost_nor_skipped() {
    let text = |deleted: &str| {
        sent(&format!(
            "{deleted}\nassign 2 beginning 0\nfinal\ninvoke 8 2 6 - poll\nok 8 7 p:0:2:12"
        ))
    };
    fine(&text("deleted 0 2"));
    assert_eq!(fine(&text("deleted 0 2")).excused, 2);
    fine(&text("deleted 0 2\ndeleted 0 1"));
    let found = report(&text("deleted 0 1"));
    assert_eq!(found.illegal(Kind::LostWrite), 1, "{found}");
    assert_eq!(found.illegal(Kind::PollSkip), 1, "{found}");
    // A deletion in another key is no excuse.
    assert!(!report(&text("deleted 1 2")).is_valid());
    // A consumer that had read some of the deleted records continues after the gap.
    fine(&sent(
        "deleted 0 2\ninvoke 8 2 6 - poll\nok 8 7 p:0:0:10\ninvoke 9 2 8 - poll
                ok 9 9 p:0:2:12",
    ));
}

#[test]
fn damaged_records_may_be_missing_but_must_not_be_wrong() {
    let text = |rest: &str| sent(&format!("damaged 0 1\nfinal\n{rest}"));
    fine(&text("invoke 8 2 6 - poll\nok 8 7 p:0:0:10"));
    flagged(Kind::LostWrite, 1, &text("invoke 8 2 6 - poll\nok 8 7 p:0:1:11"));
    // Offsets may be reused, but values sent after the damage must not be lost.
    let again = sent("damaged 0 1\ninvoke 3 1 6 i s:0:13\nok 3 7 1\nfinal\n");
    fine(&format!("{again}invoke 8 2 8 - poll\nok 8 9 p:0:0:10:0:1:13"));
    flagged(Kind::Unseen, 1, &format!("{again}invoke 8 2 8 - poll\nok 8 9 p:0:0:10"));
    // Damage excuses neither two values read at one offset nor an invented value.
    flagged(
        Kind::InconsistentOffset,
        1,
        &format!(
            "{again}invoke 8 2 8 - poll\nok 8 9 p:0:0:10:0:1:13
         invoke 9 3 8 - poll\nok 9 9 p:0:0:10:0:1:11"
        ),
    );
    flagged(Kind::Invented, 1, &text("invoke 8 2 8 - poll\nok 8 9 p:0:0:10:0:1:99"));
}

#[test]
fn a_weak_send_may_be_lost_but_not_be_wrong() {
    let text = |kind: &str, records: &str| {
        format!(
            "invoke 0 1 0 - {kind}:0:10\nok 0 1 0\ninvoke 1 1 2 - s:0:11\nok 1 3 0
             final\ninvoke 8 2 6 - poll\nok 8 7 p{records}"
        )
    };
    fine(&text("w", ":0:0:11"));
    assert_eq!(fine(&text("w", ":0:0:11")).excused, 1);
    // A value found at another offset was not lost, and an idempotent producer writes no duplicates.
    let elsewhere = text("w", ":0:0:11:0:1:10");
    fine(&elsewhere);
    let found = report(&elsewhere.replace("invoke 0 1 0 -", "invoke 0 1 0 i"));
    assert_eq!(found.illegal(Kind::Misplaced), 1, "{found}");
    assert!(!report(&text("s", ":0:0:11")).is_valid());
    flagged(Kind::Invented, 1, &text("w", ":0:0:11:0:1:12"));
    flagged(Kind::Unseen, 1, &text("w", ""));
    let failed = text("w", ":0:0:11:0:1:10").replace("ok 0 1 0", "fail 0 1");
    flagged(Kind::AbortedRead, 1, &failed);
}

#[test]
fn lag_is_measured_from_when_the_next_record_became_known() {
    let lag = |rest: &str| fine(&sent(rest)).worst_lag.map(|lag| (lag.time, lag.process.0));
    // Offset 1 was known from time 3, offset 2 from time 5.
    assert_eq!(lag("invoke 8 2 90 - poll\nok 8 91 p:0:0:10"), Some((87, 2)));
    assert_eq!(lag("invoke 8 2 90 - poll\nok 8 91 p:0:0:10:0:1:11:0:2:12"), None);
    assert_eq!(
        lag("invoke 8 2 90 - poll\nok 8 91 p:0:0:10:0:1:11\ninvoke 9 2 95 - poll\nok 9 99 p"),
        Some((90, 2))
    );
    assert_eq!(lag("assign 4 beginning 0\ninvoke 8 4 50 - poll\nok 8 91 p"), Some((49, 4)));
    assert_eq!(lag("deleted 0 3\nassign 4 beginning 0\ninvoke 8 4 50 - poll\nok 8 91 p"), None);
}

#[test]
fn evidence_is_bounded_but_all_anomalies_are_counted() {
    let mut text = String::from("invoke 0 1 0 - poll\nok 0 1 p");
    (0..100).for_each(|offset| text += &format!(":0:{offset}:{offset}"));
    let history = History::parse(&text).expect("a history");
    let report = check(&history, &Options { evidence_max: 3 });
    assert_eq!(report.illegal(Kind::Invented), 100);
    assert_eq!(report.anomalies.len(), 3);
}

#[test]
fn compaction_must_keep_only_the_last_value_of_each_record_key() {
    // Values 10 and 12 share one record key, and 11 has the other.
    let text = |rest: &str| sent(&format!("compacted 0 2\nfinal\n{rest}"));
    fine(&text("invoke 8 2 6 - poll\nok 8 7 p:0:1:11:0:2:12"));
    let apart = "invoke 8 2 8 - poll\nok 8 9 p:0:0:10\ninvoke 9 3 8 - poll\nok 9 9 p:0:2:12";
    flagged(Kind::LostWrite, 1, &text(apart));
    flagged(Kind::Unseen, 1, &text("invoke 8 2 6 - poll\nok 8 7 p:0:0:10:0:1:11"));
    // A failed send does not replace an earlier value.
    let failed = sent("invoke 3 1 6 i s:0:13\nfail 3 7\ncompacted 0 2\nfinal\n");
    flagged(Kind::LostWrite, 1, &format!("{failed}{apart}"));
}
