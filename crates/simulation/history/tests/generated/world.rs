//! Valid histories: producers, consumers and transactions, interleaved at random over partitions
//! that do as they should, also while clients die, answers are lost, and records expire.

use super::partitions::{Partition, State};
use super::random::Random;
use super::script::Line;
use headwater_history::{
    End, Flags, Key, Micro, Operation, Outcome, Process, Record, Seen, Start, Value,
};
use headwater_types::Offset;
use std::collections::{BTreeMap, VecDeque};

/// What is asked for.
#[derive(Clone, Copy)]
pub struct Wanted {
    /// Steps of actors; about half as many operations.
    pub steps: usize,
    pub partitions: usize,
    /// Most partitions live to the end; faults are rarer.
    pub calm: bool,
    /// Whether everything is read at the end, and by how many.
    pub final_readers: usize,
}

/// The lines of one valid history.
pub fn generate(seed: u64, wanted: Wanted) -> Vec<Line> {
    let mut world = World::new(seed, wanted);
    for _ in 0..wanted.steps {
        world.step();
    }
    world.finish();
    world.lines
}

/// Any valid history of the seed's.
pub fn any(seed: u64) -> Vec<Line> {
    let mut random = Random::new(seed ^ 0xabcd);
    let steps = if random.one_in(100) { 3_000 } else { 160 };
    let wanted = Wanted {
        steps: random.between(1, steps),
        partitions: random.between(1, 5),
        calm: random.one_in(3),
        final_readers: random.below(4),
    };
    generate(seed, wanted)
}

struct World {
    random: Random,
    lines: Vec<Line>,
    operations: usize,
    values: u64,
    partitions: Vec<Partition>,
    actors: Vec<Actor>,
    calm: bool,
    final_readers: usize,
}

/// A client. What it has begun and not ended is pending.
enum Actor {
    Plain { pending: Vec<Pending>, late: Vec<Pending>, weak: bool },
    Idempotent { queue: VecDeque<Pending>, waiting: Vec<Pending> },
    Transactional { transaction: Option<Transaction>, undecided: bool, positions: Positions },
    Consumer { flags: Flags, pending: Option<(usize, usize)>, positions: Positions },
}

type Positions = BTreeMap<usize, usize>;

#[derive(Clone)]
struct Pending {
    operation: usize,
    partition: usize,
    value: Value,
    at: Vec<usize>,
    /// It has ended, and something of it may still be on the way.
    ended: bool,
}

struct Transaction {
    operation: usize,
    micros: Vec<Micro>,
    seen: Vec<Seen>,
    positions: Positions,
}

impl World {
    fn new(seed: u64, wanted: Wanted) -> Self {
        let mut random = Random::new(seed);
        let mut actors = Vec::new();
        let read_committed = Flags { read_committed: true, ..Flags::default() };
        for _ in 0..random.between(2, 7) {
            let positions = Positions::new();
            actors.push(match random.below(8) {
                0 => Actor::Plain { pending: Vec::new(), late: Vec::new(), weak: false },
                1 => Actor::Plain { pending: Vec::new(), late: Vec::new(), weak: true },
                2 | 3 => Actor::Idempotent { queue: VecDeque::new(), waiting: Vec::new() },
                4 | 5 => Actor::Transactional { transaction: None, undecided: false, positions },
                6 => Actor::Consumer { flags: read_committed, pending: None, positions },
                _ => {
                    let subscribed = random.one_in(2);
                    let flags =
                        Flags { subscribed, read_committed: random.one_in(2), ..Flags::default() };
                    Actor::Consumer { flags, pending: None, positions }
                }
            });
        }
        let mut world = Self {
            random,
            lines: Vec::new(),
            operations: 0,
            values: 0,
            partitions: Vec::new(),
            actors,
            calm: wanted.calm,
            final_readers: wanted.final_readers,
        };
        for _ in 0..wanted.partitions {
            world.new_partition();
        }
        world
    }

    fn new_partition(&mut self) {
        let contiguous = self.random.one_in(4);
        if contiguous {
            self.lines.push(Line::Contiguous(Key(self.partitions.len() as u32)));
        }
        self.partitions.push(Partition::new(contiguous));
    }

    /// A partition that lives; of a transaction one that may have gaps.
    fn partition(&mut self, with_gaps: bool) -> Option<usize> {
        let fits = |one: &Partition| !(one.deleted || (with_gaps && one.contiguous));
        let all: Vec<usize> =
            (0..self.partitions.len()).filter(|at| fits(&self.partitions[*at])).collect();
        self.random.pick(&all).copied()
    }

    fn value(&mut self) -> Value {
        self.values += 1;
        Value(self.values)
    }

    fn invoke(&mut self, actor: usize, operation: Operation) -> usize {
        self.lines.push(Line::Invoke { process: Process(actor as u32), operation });
        self.operations += 1;
        self.operations - 1
    }

    fn complete(&mut self, operation: usize, outcome: Outcome) {
        for seen in &outcome.seen {
            if let Seen::Polled(records) = seen {
                for record in records {
                    let partition = &mut self.partitions[record.key.0 as usize];
                    partition.reported = partition.reported.max(record.offset.0 as usize + 1);
                }
            }
        }
        self.lines.push(Line::Complete { operation, outcome });
    }

    fn step(&mut self) {
        let rare = if self.calm { 150 } else { 40 };
        if self.random.one_in(rare) {
            self.fault();
        }
        let actor = self.random.below(self.actors.len());
        let placeholder = Actor::Plain { pending: Vec::new(), late: Vec::new(), weak: false };
        let mut acting = std::mem::replace(&mut self.actors[actor], placeholder);
        let crash = self.random.one_in(rare);
        match &mut acting {
            Actor::Plain { pending, late, weak } => {
                if crash {
                    late.append(pending);
                    self.lines.push(Line::Crash(Process(actor as u32)));
                } else {
                    self.plain(actor, pending, late, *weak);
                }
            }
            Actor::Idempotent { queue, waiting } => {
                if crash {
                    queue.clear();
                    waiting.clear();
                    self.lines.push(Line::Crash(Process(actor as u32)));
                } else {
                    self.idempotent(actor, queue, waiting);
                }
            }
            Actor::Transactional { transaction, undecided, positions } => {
                if crash {
                    // It never said that it wants to commit.
                    if let Some(dead) = transaction.take() {
                        self.resolve(actor, false);
                        if self.random.one_in(2) {
                            self.complete(dead.operation, Outcome::info());
                        }
                    }
                    positions.clear();
                    self.lines.push(Line::Crash(Process(actor as u32)));
                } else {
                    self.transactional(actor, transaction, undecided, positions);
                }
            }
            Actor::Consumer { flags, pending, positions } => {
                if crash {
                    pending.take();
                    positions.clear();
                    self.lines.push(Line::Crash(Process(actor as u32)));
                } else {
                    self.consumer(actor, *flags, pending, positions);
                }
            }
        }
        self.actors[actor] = acting;
    }

    fn fault(&mut self) {
        let Some(at) = self.partition(false) else { return };
        let key = Key(at as u32);
        match self.random.below(3) {
            0 => {
                let start = self.partitions[at].delete_front(&mut self.random);
                self.lines.push(Line::Deleted(key, Offset(start as i64)));
            }
            1 => {
                let from = self.partitions[at].damage(&mut self.random);
                self.lines.push(Line::Damaged(key, Offset(from as i64)));
            }
            _ => {
                self.partitions[at].deleted = true;
                self.lines.push(Line::Deleted(key, Offset(i64::MAX)));
                self.new_partition();
            }
        }
    }

    /// Appends a copy, unless the partition is gone.
    fn append(&mut self, one: &mut Pending, state: State) {
        let partition = &mut self.partitions[one.partition];
        if !partition.deleted {
            one.at.push(partition.append(one.value, state));
        }
    }

    /// Where a consumer may begin: anywhere, but where nobody reads all at the end it leaves out
    /// only what another has read. (A log that nobody reads from its beginning can lose anything.)
    fn anywhere(&mut self, at: usize) -> usize {
        let partition = &self.partitions[at];
        let to = if self.final_readers > 0 { partition.end() } else { partition.reported };
        self.random.between(partition.start.min(to), to)
    }

    fn begin_send(&mut self, actor: usize, weak: bool, idempotent: bool) -> Option<Pending> {
        let partition = self.partition(false)?;
        let (key, value) = (Key(partition as u32), self.value());
        let operation =
            if weak { Operation::weak_send(key, value) } else { Operation::send(key, value) };
        let operation = if idempotent { operation.idempotent() } else { operation };
        let operation = self.invoke(actor, operation);
        Some(Pending { operation, partition, value, at: Vec::new(), ended: false })
    }

    /// It repeats what gets no answer, and copies of it may arrive long afterwards.
    fn plain(
        &mut self,
        actor: usize,
        pending: &mut Vec<Pending>,
        late: &mut Vec<Pending>,
        weak: bool,
    ) {
        if !late.is_empty() && self.random.one_in(4) {
            let at = self.random.below(late.len());
            let mut one = late.swap_remove(at);
            self.append(&mut one, State::Committed);
            return;
        }
        if pending.len() < 3 && (pending.is_empty() || self.random.one_in(3)) {
            pending.extend(self.begin_send(actor, weak, false));
            return;
        }
        let at = self.random.below(pending.len());
        if pending.is_empty() {
            return;
        }
        if pending[at].at.len() < 3 && (pending[at].at.is_empty() || self.random.one_in(4)) {
            let nowhere = pending[at].at.is_empty();
            if weak && nowhere && self.random.one_in(4) {
                // Answered, and lost before it was anywhere.
                let one = pending.swap_remove(at);
                let end = self.partitions[one.partition].end();
                self.complete(one.operation, Outcome::sent(Offset(end as i64)));
            } else if self.random.one_in(8) {
                let one = pending.swap_remove(at);
                let fail = nowhere && self.random.one_in(2);
                let outcome = if fail { Outcome::fail() } else { Outcome::info() };
                self.complete(one.operation, outcome);
                if !fail {
                    late.push(one);
                }
            } else {
                self.append(&mut pending[at], State::Committed);
            }
            return;
        }
        let one = pending.swap_remove(at);
        match self.random.pick(&one.at).copied() {
            Some(offset) if !self.random.one_in(6) => {
                let told = (!self.random.one_in(8)).then_some(Offset(offset as i64));
                self.complete(one.operation, Outcome::ok(vec![Seen::Sent(told)]));
            }
            _ => self.complete(one.operation, Outcome::info()),
        }
        if self.random.one_in(6) {
            late.push(one);
        }
    }

    /// Several are on the way, and they arrive in order and once.
    fn idempotent(
        &mut self,
        actor: usize,
        queue: &mut VecDeque<Pending>,
        waiting: &mut Vec<Pending>,
    ) {
        match self.random.below(4) {
            0 if queue.len() + waiting.len() < 5 => {
                queue.extend(self.begin_send(actor, false, true));
            }
            1 | 2 => {
                let Some(mut one) = queue.pop_front() else { return };
                if self.random.one_in(12) && !one.ended {
                    // It never arrived.
                    let fail = self.random.one_in(2);
                    let outcome = if fail { Outcome::fail() } else { Outcome::info() };
                    self.complete(one.operation, outcome);
                    return;
                }
                self.append(&mut one, State::Committed);
                if !one.ended {
                    waiting.push(one);
                }
            }
            _ if self.random.one_in(8) => {
                // Given up while it is still on the way.
                let open: Vec<usize> = (0..queue.len()).filter(|at| !queue[*at].ended).collect();
                if let Some(at) = self.random.pick(&open) {
                    queue[*at].ended = true;
                    let operation = queue[*at].operation;
                    self.complete(operation, Outcome::info());
                }
            }
            _ => {
                if waiting.is_empty() {
                    return;
                }
                let at = self.random.below(waiting.len());
                let one = waiting.swap_remove(at);
                let outcome = match one.at.first() {
                    Some(offset) if !self.random.one_in(8) => Outcome::sent(Offset(*offset as i64)),
                    _ => Outcome::info(),
                };
                self.complete(one.operation, outcome);
            }
        }
    }

    fn resolve(&mut self, actor: usize, committed: bool) {
        for partition in self.partitions.iter_mut().filter(|one| !one.deleted) {
            partition.resolve(actor, committed);
        }
    }

    fn transactional(
        &mut self,
        actor: usize,
        transaction: &mut Option<Transaction>,
        undecided: &mut bool,
        positions: &mut Positions,
    ) {
        let Some(open) = transaction else {
            if std::mem::take(undecided) {
                let committed = self.random.one_in(2);
                self.resolve(actor, committed);
                return;
            }
            if positions.is_empty() || self.random.one_in(20) {
                self.assign(actor, positions);
            }
            let mut micros = Vec::new();
            for _ in 0..self.random.between(1, 4) {
                if self.random.one_in(2) {
                    micros.push(Micro::Poll);
                } else if let Some(at) = self.partition(true) {
                    let (key, value) = (Key(at as u32), self.value());
                    micros.push(Micro::Send { key, value, weak: false });
                }
            }
            let operation = self.invoke(actor, Operation::transaction(micros.clone()));
            let positions = positions.clone();
            *transaction = Some(Transaction { operation, micros, seen: Vec::new(), positions });
            return;
        };
        match open.micros.get(open.seen.len()) {
            Some(Micro::Send { key, value, .. }) => {
                let partition = &mut self.partitions[key.0 as usize];
                let offset = (!partition.deleted)
                    .then(|| Offset(partition.append(*value, State::Open(actor)) as i64));
                open.seen.push(Seen::Sent(offset));
            }
            Some(Micro::Poll) => {
                let flags = Flags { read_committed: true, ..Flags::default() };
                let mut moved = Vec::new();
                let polled = self.poll(flags, &mut open.positions, &mut moved);
                open.seen.push(Seen::Polled(polled));
            }
            None => {
                if let Some(done) = transaction.take() {
                    self.end_transaction(actor, done, undecided, positions);
                }
            }
        }
    }

    fn end_transaction(
        &mut self,
        actor: usize,
        done: Transaction,
        undecided: &mut bool,
        positions: &mut Positions,
    ) {
        let told = !self.random.one_in(4);
        let seen = if told { done.seen } else { Vec::new() };
        // What was polled must be told: the consumer has it.
        let seen_all = told || !done.micros.contains(&Micro::Poll);
        match self.random.below(8) {
            0 => {
                self.resolve(actor, false);
                self.complete(
                    done.operation,
                    Outcome { end: End::Fail, seen, ..Outcome::default() },
                );
            }
            1 => {
                match self.random.below(3) {
                    0 => *undecided = true,
                    one => self.resolve(actor, one == 1),
                }
                self.complete(
                    done.operation,
                    Outcome { end: End::Info, seen, ..Outcome::default() },
                );
                // It may go on behind what it never told that it has read, if another reads that.
                if self.random.one_in(2) && (told || self.final_readers > 0) {
                    *positions = done.positions;
                }
            }
            _ if seen_all => {
                self.resolve(actor, true);
                self.complete(done.operation, Outcome::ok(seen));
                *positions = done.positions;
            }
            _ => {
                self.resolve(actor, false);
                self.complete(done.operation, Outcome::fail());
            }
        }
    }

    /// One poll of all positions; a group may move some meanwhile.
    fn poll(
        &mut self,
        flags: Flags,
        positions: &mut Positions,
        moved: &mut Vec<Key>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for (at, position) in positions.iter_mut() {
            let (most, anywhere) = (self.random.below(6), self.anywhere(*at));
            let partition = &mut self.partitions[*at];
            if flags.subscribed && self.random.one_in(6) {
                *position = anywhere;
                moved.push(Key(*at as u32));
            }
            records.extend(partition.read(Key(*at as u32), position, flags.read_committed, most));
        }
        records
    }

    fn assign(&mut self, actor: usize, positions: &mut Positions) {
        let beginning = self.random.one_in(2);
        let before = std::mem::take(positions);
        for at in 0..self.partitions.len() {
            if self.random.one_in(4) {
                continue;
            }
            let anywhere = self.anywhere(at);
            let position = match before.get(&at) {
                _ if beginning => 0,
                Some(kept) => *kept,
                None => anywhere,
            };
            positions.insert(at, position);
        }
        let keys = positions.keys().map(|at| Key(*at as u32)).collect();
        let start = if beginning { Start::Beginning } else { Start::Kept };
        self.lines.push(Line::Assign { process: Process(actor as u32), keys, start });
    }

    fn consumer(
        &mut self,
        actor: usize,
        flags: Flags,
        pending: &mut Option<(usize, usize)>,
        positions: &mut Positions,
    ) {
        let Some((operation, polls)) = pending.take() else {
            if positions.is_empty() || self.random.one_in(15) {
                self.assign(actor, positions);
            }
            if flags.subscribed {
                for (at, position) in positions.iter_mut() {
                    if self.random.one_in(5) {
                        *position = self.anywhere(*at);
                    }
                }
            }
            let polls = self.random.between(1, 2);
            let operation = Operation { micros: vec![Micro::Poll; polls], flags };
            *pending = Some((self.invoke(actor, operation), polls));
            return;
        };
        let mut after = positions.clone();
        let mut rebalanced = Vec::new();
        let seen: Vec<Seen> = (0..polls)
            .map(|_| Seen::Polled(self.poll(flags, &mut after, &mut rebalanced)))
            .collect();
        match self.random.below(10) {
            0 => {
                self.complete(operation, Outcome::info());
                if self.random.one_in(2) && self.final_readers > 0 {
                    *positions = after;
                }
            }
            1 => self.complete(operation, Outcome { end: End::Fail, seen, rebalanced }),
            _ => {
                self.complete(operation, Outcome { end: End::Ok, seen, rebalanced });
                *positions = after;
                self.commit(actor, positions);
            }
        }
    }

    fn commit(&mut self, actor: usize, positions: &Positions) {
        if self.random.one_in(4)
            && let Some((at, position)) = positions.iter().next()
        {
            let unfinished = self.random.between(0, *position);
            self.lines.push(Line::Commit {
                process: Process(actor as u32),
                key: Key(*at as u32),
                next: Offset(self.random.between(0, unfinished) as i64),
                unfinished: Offset(unfinished as i64),
            });
        }
    }

    /// Transactions are decided, what is still on the way arrives or does not, and all is read.
    fn finish(&mut self) {
        for actor in 0..self.actors.len() {
            let committed = self.random.one_in(2);
            match &self.actors[actor] {
                Actor::Transactional { undecided: true, .. } => self.resolve(actor, committed),
                // Its client is gone; a transaction times out.
                Actor::Transactional { .. } => self.resolve(actor, false),
                _ => {}
            }
        }
        if self.final_readers == 0 {
            return;
        }
        self.lines.push(Line::Final);
        for reader in 0..self.final_readers {
            let actor = 100 + reader;
            let mut positions: Positions = (0..self.partitions.len()).map(|at| (at, 0)).collect();
            self.lines.push(Line::Assign {
                process: Process(actor as u32),
                keys: positions.keys().map(|at| Key(*at as u32)).collect(),
                start: Start::Beginning,
            });
            let flags = Flags { read_committed: reader < 2, ..Flags::default() };
            let mut missing = self.readable();
            while missing > 0 {
                let mut moved = Vec::new();
                let polled = self.poll(flags, &mut positions, &mut moved);
                // Who does not mind what was not committed sees more.
                missing = match flags.read_committed {
                    true => missing - polled.len(),
                    false if polled.is_empty() && self.random.one_in(4) => 0,
                    false => missing,
                };
                let operation = Operation { micros: vec![Micro::Poll], flags };
                let operation = self.invoke(actor, operation);
                self.complete(operation, Outcome::polled(polled));
            }
        }
    }

    fn readable(&self) -> usize {
        self.partitions.iter().filter(|one| !one.deleted).map(Partition::committed).sum()
    }
}
