//! Tracks the active brokers that this one cannot reach.
//!
//! A failed request makes a broker suspect. It is then probed until it answers or is fenced, because no other request
//! may follow once it has handed its partitions over.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::peers::{OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_metadata::image::Image;
use headwater_protocol::extension::balancer::Traffic;
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_types::{BrokerId, Now};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// The time between two probes, and before the first, in ms.
const PROBE_EVERY_MS: u64 = 5_000;
const PROBE_TIMEOUT_MS: u64 = 3_000;
/// The size limit of a probe's response, which lists the log directories.
const PROBE_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(crate) struct Reachability {
    suspects: Mutex<BTreeMap<BrokerId, Suspect>>,
    /// False if there is no suspect, so that a response needs no lock.
    has_suspects: AtomicBool,
}

struct Suspect {
    next_probe_ms: u64,
    has_failed_probe: bool,
}

impl Reachability {
    /// Records the outcome of a request.
    pub fn record(&self, id: RequestId, is_answered: bool, now: Now) {
        if is_answered && !self.has_suspects.load(Ordering::Relaxed) {
            return;
        }
        let suspects = &mut *self.suspects.lock();
        match id.connection {
            _ if is_answered => drop(suspects.remove(&id.broker)),
            PeerConnection::Probes => {
                suspects.entry(id.broker).and_modify(|one| one.has_failed_probe = true);
            }
            PeerConnection::Records | PeerConnection::Reports | PeerConnection::Loads => {
                let next_probe_ms = now.monotonic_ms.saturating_add(PROBE_EVERY_MS);
                suspects
                    .entry(id.broker)
                    .or_insert(Suspect { next_probe_ms, has_failed_probe: false });
            }
            _ => {}
        }
        self.has_suspects.store(!suspects.is_empty(), Ordering::Relaxed);
    }

    /// Sends the probes that are due.
    pub fn tick(&self, image: &Image, now: Now, out: &mut Outbox) {
        let suspects = &mut *self.suspects.lock();
        suspects.retain(|id, _| image.is_active(*id));
        let due = suspects.iter_mut().filter(|(_, one)| one.next_probe_ms <= now.monotonic_ms);
        for (&broker, suspect) in due {
            suspect.next_probe_ms = now.monotonic_ms.saturating_add(PROBE_EVERY_MS);
            let mut request =
                DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
            // It then needs only the permission of a broker.
            Traffic::request(&mut request.unknown_tagged_fields);
            let number = suspect.next_probe_ms;
            out.send(OutboundRequest {
                id: RequestId { broker, connection: PeerConnection::Probes, number },
                timeout_ms: PROBE_TIMEOUT_MS,
                response_bytes_max: PROBE_BYTES_MAX,
                body: PeerRequest::DescribeLogDirs(request),
            });
        }
    }

    pub fn is_unreachable(&self, broker: BrokerId) -> bool {
        self.suspects.lock().get(&broker).is_some_and(|one| one.has_failed_probe)
    }
}

impl Node {
    pub(crate) fn unreachable_brokers(&self) -> Vec<i32> {
        let suspects = self.replication.reachability.suspects.lock();
        suspects.iter().filter(|(_, one)| one.has_failed_probe).map(|(id, _)| id.0).collect()
    }
}
