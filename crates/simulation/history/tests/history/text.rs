//! Tests of the text form, and of the input that a history rejects.

#![allow(clippy::expect_used, reason = "a test")]

use headwater_history::{
    History, Key, Misuse, Operation, OperationId, Outcome, Process, Record, Seen, Start, Value,
};
use headwater_types::Offset;

#[test]
fn every_event_has_a_line() {
    let mut history = History::new();
    history.contiguous(Key(3));
    history.assign(Process(2), [Key(1), Key(0), Key(1)], Start::Beginning);
    history.assign(Process(2), [], Start::Kept);
    let send = history.invoke(Process(1), 5, Operation::weak_send(Key(0), Value(u64::MAX)));
    let poll = history.invoke(Process(2), 6, Operation::poll().subscribed().read_committed());
    let read = Record { key: Key(0), offset: Offset(4), value: Value(9) };
    let mut polled = Outcome::polled(vec![read, read]);
    polled.rebalanced = vec![Key(7), Key(8)];
    history.complete(poll, 7, polled).expect("it fits");
    history.complete(send, 8, Outcome::sent(Offset(4))).expect("it fits");
    let batch = history.invoke(Process(1), 9, Operation::batch(Key(1), [Value(1), Value(2)]));
    history.complete(batch, 9, Outcome::info()).expect("it fits");
    history.crash(Process(1));
    history.commit(Process(2), Key(0), Offset(4), Offset(5));
    history.deleted_below(Key(0), Offset(i64::MAX));
    history.damaged(Key(1), Offset(2));
    history.compacted(Key(1), 5);
    history.final_phase();
    let text = "contiguous 3
assign 2 beginning 0 1
assign 2 kept
invoke 0 1 5 - w:0:18446744073709551615
invoke 1 2 6 sc poll
ok 1 7 p:0:4:9:0:4:9 r:7:8
ok 0 8 4
invoke 2 1 9 - s:1:1 s:1:2
info 2 9
crash 1
commit 2 0 4 5
deleted 0 9223372036854775807
damaged 1 2
compacted 1 5
final
";
    assert_eq!(history.to_string(), text);
    assert_eq!(History::parse(text).expect("a history").to_string(), text);
    let sparse = text.replace('\n', "\n\n  # a comment\n").replace("ok 0", "  ok   0");
    assert_eq!(History::parse(&sparse).expect("a history").to_string(), text);
}

#[test]
fn parsing_renumbers_the_operation_ids() {
    let history = History::parse("invoke 900 1 0 - s:0:1\ninvoke 7 1 0 - s:0:2\nok 7 1 0");
    let printed = history.expect("a history").to_string();
    assert_eq!(printed, "invoke 0 1 0 - s:0:1\ninvoke 1 1 0 - s:0:2\nok 1 1 0\n");
}

#[test]
fn a_parse_error_describes_the_invalid_line() {
    for (line, problem) in [
        ("woke 1", "`woke` is no event"),
        ("invoke", "an id is missing"),
        ("invoke 1 1 0", "flags is missing"),
        ("invoke 1 1 0 x poll", "`x` is no flag"),
        ("invoke 1 1 0 - q", "`q` is no part of an operation"),
        ("invoke 1 1 0 - s:1", "`s:1` is no part of an operation"),
        ("invoke 1 -1 0 - poll", "`-1` is no number that fits"),
        ("invoke 5 1 0 - poll", "there is an operation 5 already"),
        ("ok 4 1", "no operation 4"),
        ("ok 5 1 p:1:2", "`p:1:2` ends within a record"),
        ("ok 5 1 3", "operation 0: the result does not fit its parts"),
        ("ok 5 1 p p", "operation 0: the result does not fit its parts"),
        ("fail 6 1", "operation 1 has ended before"),
        ("assign 1 anew 1", "`anew` is neither kept nor beginning"),
        ("crash 1 2", "`2` is too much"),
        ("deleted 1", "an offset is missing"),
    ] {
        let text = format!("invoke 5 1 0 - poll\ninvoke 6 1 0 - poll\nok 6 1 p\n{line}");
        let error = History::parse(&text).expect_err(line);
        assert_eq!((error.line, error.problem.as_str()), (4, problem));
        assert_eq!(error.to_string(), format!("line 4: {problem}"));
    }
}

#[test]
fn an_operation_completes_once_and_with_matching_results() {
    let mut history = History::new();
    let unknown = OperationId(0);
    assert_eq!(history.complete(unknown, 1, Outcome::fail()), Err(Misuse::Unknown(unknown)));
    assert!(history.is_empty());
    let send = history.invoke(Process(1), 0, Operation::send(Key(0), Value(1)));
    for seen in [Seen::Polled(Vec::new()), Seen::Sent(None)] {
        let outcome = Outcome::ok(vec![seen, Seen::Sent(None)]);
        assert_eq!(history.complete(send, 1, outcome), Err(Misuse::AnotherShape(send)));
    }
    assert_eq!(history.complete(send, 1, Outcome::sent(Offset(0))), Ok(()));
    assert_eq!(history.complete(send, 1, Outcome::info()), Err(Misuse::EndedBefore(send)));
    assert_eq!(history.len(), 1);
}
