//! Takes the broker's place around the mirror tasks and the jobs of tiered storage.

use crate::context::{self, Call, Reply};
use crate::world;
use headwater_client::{AdminClient, Security};
use headwater_metadata::command::Command;
use headwater_mirror as mirror;
use headwater_node::{Node, Now, Outbox};
use headwater_simulation::Micros;
use headwater_simulation::internal::{Clock, MS, MachineId, Random, SECOND};
use headwater_tiering as tiering;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A job's longest wait for the controller. It is shorter than a broker's, because it holds up all jobs that began earlier.
const WAIT_MAX: Micros = 4 * SECOND;

/// One process of a broker, from its start to its end.
#[derive(Clone)]
pub struct Life {
    pub machine: MachineId,
    pub site: usize,
    pub clock: Clock,
    has_ended: Arc<AtomicBool>,
}

impl Life {
    pub fn new(machine: MachineId, site: usize, clock: Clock) -> Self {
        Self { machine, site, clock, has_ended: Arc::default() }
    }

    pub fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    fn deliver(&self, out: &mut Outbox) {
        if !out.is_empty() {
            context::call(Call::Deliver(self.clone(), std::mem::take(out)));
        }
    }

    fn submit(&self, command: Command, reply: Reply) {
        context::call(Call::Submit(self.clone(), Box::new(command), reply));
    }
}

impl mirror::Host for Life {
    fn now(&self) -> Now {
        self.clock.now(context::now())
    }

    fn elapsed_ms(&self) -> u64 {
        self.clock.now(context::now()).monotonic_ms
    }

    fn deliver(&self, out: &mut Outbox) {
        Life::deliver(self, out);
    }

    fn submit(&self, command: Command, reply: Reply) {
        Life::submit(self, command, reply);
    }

    fn source_client(&self, settings: BTreeMap<String, String>) -> Result<AdminClient, String> {
        mirror::client(settings).map_err(|error| error.to_string())
    }

    fn local_security(&self) -> Security {
        Security::default()
    }

    fn should_log(&self, _: &str) -> bool {
        true
    }

    fn is_paused(&self) -> bool {
        false
    }
}

impl tiering::Runtime for Life {
    fn now(&self) -> Now {
        self.clock.now(context::now())
    }

    fn seed(&self) -> u64 {
        context::draw(Random::draw)
    }

    fn has_threads(&self) -> bool {
        false
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        let (machine, delay) = (self.machine, context::draw(|random| random.below(2 * MS)));
        context::call(Call::Run(delay, Box::new(move || context::on_machine(Some(machine), work))));
        Ok(())
    }

    fn sleep(&self, time: Duration) {
        world::run_for(micros(time), || self.has_ended());
    }

    fn wait(&self, timeout: Duration, poll: &mut dyn FnMut(Duration) -> bool) {
        world::run_for(micros(timeout).min(WAIT_MAX), || self.has_ended() || poll(Duration::ZERO));
    }
}

pub struct TierHost {
    pub life: Life,
    pub node: Arc<Node>,
    pub disk_id: u64,
}

impl tiering::Host for TierHost {
    fn node(&self) -> &Arc<Node> {
        &self.node
    }

    fn disk_ids(&self) -> Vec<String> {
        vec![self.disk_id.to_string()]
    }

    fn deliver(self: Arc<Self>, out: &mut Outbox) {
        self.life.deliver(out);
    }

    fn submit(self: Arc<Self>, command: Command, reply: Reply) {
        self.life.submit(command, reply);
    }

    fn should_log(&self, _: &str) -> bool {
        true
    }

    fn set_fatal_error(&self, why: &'static str) {
        context::report(context::violation("nothing panics", why.to_owned()));
    }
}

pub fn micros(time: Duration) -> Micros {
    Micros::try_from(time.as_micros()).unwrap_or(Micros::MAX)
}
