//! Plans for the programs that use our own client libraries, with randomized settings.

use crate::agenda::MS;
use crate::client::cores::{ConsumerPlan, Membership, ProgramPlan};
use crate::random::Random;
use headwater_consumer::{Assignor, GroupProtocol, GroupSettings};
use headwater_history::Process;
use headwater_producer::{Acks, Codec};

/// Generates the producer and consumer programs for a seed, using a separate random stream.
pub(super) fn draw(
    seed: u64,
    machines: usize,
    mut next_process: impl FnMut() -> Process,
) -> (Vec<ProgramPlan>, Vec<ConsumerPlan>) {
    let mut random = Random::named(seed, "programs");
    let producers =
        (0..random.between(1, 3)).map(|_| producer(&mut random, next_process(), machines));
    let producers = producers.collect();
    let mut consumers = vec![consumer(&mut random, next_process(), machines, Membership::Assigned)];
    let protocol = match random.below(10) {
        0..4 => Some(GroupProtocol::Classic),
        4..8 => Some(GroupProtocol::Consumer),
        // `None` makes the group mix members of both protocols.
        _ => None,
    };
    let mut assignors = vec![Assignor::CooperativeSticky];
    if random.per_mille(500) {
        assignors.insert(
            0,
            *random.pick(&[Assignor::Range, Assignor::RoundRobin]).unwrap_or(&Assignor::Range),
        );
    }
    // Give all members the same `max.poll.interval.ms`. A rebalance waits for the member with the longest interval, and
    // the other members get no response until then.
    let poll_interval_max_ms = random.between(3_000, 10_000);
    for number in 0..random.between(1, 4) {
        let mixed = if number % 2 == 0 { GroupProtocol::Classic } else { GroupProtocol::Consumer };
        let group = GroupSettings {
            protocol: protocol.unwrap_or(mixed),
            assignors: assignors.clone(),
            session_timeout_ms: 6_000,
            heartbeat_interval_ms: random.between(400, 1_500),
            ..GroupSettings::new("programs")
        };
        let consumer = consumer(&mut random, next_process(), machines, Membership::Group(group));
        consumers.push(ConsumerPlan { poll_interval_max_ms, ..consumer });
    }
    (producers, consumers)
}

fn producer(random: &mut Random, process: Process, machines: usize) -> ProgramPlan {
    let idempotent = random.per_mille(750);
    let linger_ms = *random.pick(&[0, 5, 50]).unwrap_or(&5);
    let request_ms = random.between(2_000, 8_000);
    ProgramPlan {
        process,
        machines,
        idempotent,
        acks: match idempotent {
            true => Acks::All,
            false => *random.pick(&[Acks::All, Acks::Leader, Acks::None]).unwrap_or(&Acks::All),
        },
        linger_ms,
        batch_bytes: *random.pick(&[600, 4_000, 64_000]).unwrap_or(&4_000),
        buffer_bytes: *random.pick(&[8_000, 30_000, 1 << 20]).unwrap_or(&30_000),
        in_flight_max: usize::try_from(random.between(1, 6)).unwrap_or(5),
        delivery_ms: linger_ms + request_ms + random.below(20_000),
        request_ms,
        compression: if random.per_mille(200) { Codec::Lz4 } else { Codec::None }.into(),
        every: random.between(100 * MS, 600 * MS),
        records_max: *random.pick(&[1, 5, 25]).unwrap_or(&5),
    }
}

fn consumer(
    random: &mut Random,
    process: Process,
    machines: usize,
    membership: Membership,
) -> ConsumerPlan {
    ConsumerPlan {
        process,
        machines,
        membership,
        auto_commit_ms: random.per_mille(500).then(|| random.between(100, 3_000)),
        records_max: *random.pick(&[1, 20, 500]).unwrap_or(&20),
        poll_interval_max_ms: random.between(3_000, 10_000),
        work: random.between(MS, 300 * MS),
    }
}
