//! Programs of users of `headwater-history`.

#[test]
fn first_steps() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_history::{
            History, Key, Kind, Operation, Options, Outcome, Process, Record, Value, check,
        };
        use headwater_types::Offset;

        let (producer, consumer, key) = (Process(1), Process(2), Key(0));
        let mut history = History::new();
        for (value, offset) in [(Value(10), 0), (Value(11), 1)] {
            let send = history.invoke(producer, 1, Operation::send(key, value).idempotent());
            history.complete(send, 2, Outcome::sent(Offset(offset)))?;
        }
        let poll = history.invoke(consumer, 3, Operation::poll());
        let read = Record { key, offset: Offset(1), value: Value(11) };
        history.complete(poll, 4, Outcome::polled(vec![read]))?;

        // Offset 1 was read, so somebody must have read offset 0 too.
        let report = check(&history, &Options::default());
        assert_eq!(report.illegal(Kind::LostWrite), 1);
        assert_eq!(History::parse(&history.to_string())?.to_string(), history.to_string());
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}
