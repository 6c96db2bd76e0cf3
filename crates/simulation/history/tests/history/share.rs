//! Each anomaly of a share group, beside the nearest history that is legal.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use headwater_history::ShareAnomalyKind::{
    self, AcceptedWithLetter, EarlyLetter, Invented, Lag, Lost, Returned, Uncommitted,
    WrongContent, WrongCount,
};
use headwater_history::{AckType, ShareEvent, ShareHistory};

/// Member 1 holds the value 15 at offset 5 of key 0.
const HELD: &str = "send 0 15; stored 0 5 15; fetch 1 1; delivery 1 1 0 5 15 1";
const ACCEPTED: &str = "ack 1 0 5 accept sent; ack 1 0 5 accept confirmed";
const REJECTED: &str = "ack 1 0 5 reject sent; ack 1 0 5 reject confirmed";

/// Returns the first anomaly of a group with a delivery limit of 3. Semicolons separate the events.
fn judge(parts: &[&str]) -> Option<ShareAnomalyKind> {
    let mut history = ShareHistory::new(3);
    let mut lines = parts.iter().flat_map(|part| part.split("; "));
    let pushed = lines.try_for_each(|line| history.push(line.parse().unwrap()));
    pushed.and_then(|()| history.check_end()).err().map(|anomaly| anomaly.kind)
}

/// Like `judge`, with [`HELD`] before the events and a final lag of 0 after them.
fn drained(parts: &[&str]) -> Option<ShareAnomalyKind> {
    judge(&[&[HELD], parts, &["lag 0 0"]].concat())
}

#[test]
fn only_an_earlier_fetch_may_bring_a_finished_record() {
    let again = "delivery 2 1 0 5 15 1";
    assert_eq!(drained(&["fetch 2 1", ACCEPTED, again]), None);
    assert_eq!(drained(&[ACCEPTED, "fetch 2 1", again]), Some(Returned));
    assert_eq!(drained(&[REJECTED, "fetch 2 1", again]), Some(Returned));
    assert_eq!(drained(&["fetch 2 1", "letter 0 5 3 15", again]), None);
    assert_eq!(drained(&["letter 0 5 3 15", "fetch 2 1", again]), Some(Returned));
    assert_eq!(drained(&["fetch 2 1", ACCEPTED, "fetch 2 3; fetch 3 1", again]), None);
}

#[test]
fn a_record_may_return_after_a_release_or_an_unknown_outcome() {
    let again = "fetch 2 1; delivery 2 1 0 5 15 2; ack 2 0 5 accept sent";
    for first in ["ack 1 0 5 accept sent", "ack 1 0 5 release sent; ack 1 0 5 release confirmed"] {
        assert_eq!(drained(&[first, again]), None, "{first}");
    }
}

#[test]
fn a_stored_record_needs_an_acceptance_or_a_dead_letter() {
    assert_eq!(drained(&["ack 1 0 5 accept sent"]), None);
    assert_eq!(drained(&["letter 0 5 3 15; letter 0 5 3 -"]), None);
    assert_eq!(drained(&[ACCEPTED, "send 0 16"]), None, "its producer has had no answer");
    assert_eq!(drained(&[ACCEPTED, "send 0 16; stored 0 6 16"]), Some(Lost));
    assert_eq!(drained(&[ACCEPTED, "send 0 16; delivery 1 1 0 6 16 1"]), Some(Lost));
    assert_eq!(drained(&["ack 1 0 5 accept sent; ack 1 0 5 accept refused"]), Some(Lost));
    assert_eq!(drained(&[REJECTED]), Some(Lost));
}

#[test]
fn only_values_that_were_sent_and_committed_are_delivered() {
    for (before, expected) in [
        ("write 0 16; send 0 16", None),
        ("write 0 16", Some(Uncommitted)),
        ("send 0 17", Some(Invented)),
        ("send 1 16", Some(Invented)),
    ] {
        for found in ["delivery 1 1 0 6 16 1; ack 1 0 6 accept sent", "letter 0 6 3 16"] {
            assert_eq!(drained(&[ACCEPTED, before, found]), expected, "{before}; {found}");
        }
    }
}

#[test]
fn an_offset_has_one_value() {
    for found in ["delivery 2 1 0 5 16 1", "letter 0 5 3 16", "stored 0 5 16"] {
        assert_eq!(drained(&["send 0 16", found]), Some(WrongContent), "{found}");
    }
}

#[test]
fn the_delivery_count_stays_within_the_limit() {
    let counts =
        [0, 1, 3, 4].map(|count| drained(&[&format!("delivery 2 1 0 5 15 {count}"), ACCEPTED]));
    assert_eq!(counts, [Some(WrongCount), None, None, Some(WrongCount)]);
    assert_eq!(drained(&["letter 0 5 4 15"]), Some(WrongCount));
}

#[test]
fn a_dead_letter_below_the_delivery_limit_needs_a_rejection() {
    let letter = "letter 0 5 2 15";
    assert_eq!(drained(&["ack 1 0 5 reject sent", letter]), None);
    assert_eq!(drained(&[letter]), Some(EarlyLetter));
    let refused = "ack 1 0 5 reject sent; ack 1 0 5 reject refused";
    assert_eq!(drained(&[refused, letter]), Some(EarlyLetter));
}

#[test]
fn an_accepted_record_has_a_dead_letter_only_if_the_start_offset_may_have_passed_it() {
    let (sent, letter) = ("send 0 14", "letter 0 5 3 15");
    let [lower, higher] = [
        "delivery 2 1 0 4 14 2; ack 2 0 4 accept sent",
        "delivery 2 1 0 6 14 2; ack 2 0 6 accept sent",
    ];
    assert_eq!(drained(&[ACCEPTED, letter]), None);
    assert_eq!(drained(&[sent, ACCEPTED, "fetch 2 1", higher, letter]), None);
    assert_eq!(drained(&[sent, "fetch 2 1", ACCEPTED, lower, letter]), None);
    assert_eq!(drained(&[sent, REJECTED, "fetch 2 1", lower, letter]), None);
    assert_eq!(drained(&[sent, ACCEPTED, "fetch 2 1", lower, letter]), Some(AcceptedWithLetter));
}

#[test]
fn the_lag_after_the_last_send_is_zero() {
    for (last, expected) in [
        ("lag 0 2; lag 0 0", None),
        ("lag 0 0; lag 0 1", Some(Lag)),
        ("lag 0 -1", Some(Lag)),
        ("lag 0 0; send 0 16", Some(Lag)),
        ("lag 1 0", Some(Lag)),
        ("lag 0 0; send 1 16; lag 1 -1", None),
    ] {
        assert_eq!(judge(&[HELD, ACCEPTED, last]), expected, "{last}");
    }
}

#[test]
fn an_event_is_printed_as_it_is_parsed() {
    let others = "write 1 2; ack 1 2 3 release refused; letter 1 2 3 4; letter 1 2 3 -; lag 1 -1";
    for line in [HELD, ACCEPTED, REJECTED, others].iter().flat_map(|part| part.split("; ")) {
        assert_eq!(line.parse::<ShareEvent>().unwrap().to_string(), line);
    }
    for wrong in ["", "failed to send", "send 1", "lag 1 2 3", "ack 1 2 3 renew sent"] {
        assert!(wrong.parse::<ShareEvent>().is_err(), "{wrong}");
    }
}

#[test]
fn acknowledgement_types_have_kafkas_codes() {
    let expected =
        [None, Some(AckType::Accept), Some(AckType::Release), Some(AckType::Reject), None];
    assert_eq!([0, 1, 2, 3, 4].map(AckType::from_code), expected);
}
