//! Asks other brokers for their clocks, in rounds.

use super::timekeeper::{PeerClock, Round, offset_of};
use crate::outbox::Outbox;
use crate::peers::{OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_metadata::image::Image;
use headwater_protocol::extension::balancer::Traffic;
use headwater_protocol::extension::clock::ClockReading;
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use headwater_types::{BrokerId, Now};

/// The time between two rounds while the clocks agree, and while they do not.
const EVERY_MS: u64 = 30_000;
const URGENT_EVERY_MS: u64 = 2_000;
/// A slower answer is ignored. So a peer's time is known to within half of this.
const TIMEOUT_MS: u64 = 2_000;
/// A round asks the brokers with the next ids, so its cost does not grow with the cluster.
const PEERS_MAX: usize = 6;
/// The size limit of a response. A broker that sends no time lists its log directories.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Probes {
    /// The number of the last round, and its start on the monotonic clock.
    number: u64,
    began_ms: u64,
    asked: Vec<BrokerId>,
    /// The brokers of `asked` that have neither answered nor failed. Empty between rounds.
    awaited: Vec<BrokerId>,
    round: Round,
    /// Whether an answer of the last round is missing.
    is_incomplete: bool,
}

impl Probes {
    /// Begins a round if one is due. Returns a round that has ended without some answers.
    pub fn tick(
        &mut self,
        me: BrokerId,
        image: &Image,
        is_urgent: bool,
        now: Now,
        out: &mut Outbox,
    ) -> Option<Round> {
        let age_ms = now.monotonic_ms.saturating_sub(self.began_ms);
        if !self.awaited.is_empty() {
            if age_ms <= TIMEOUT_MS {
                return None;
            }
            self.awaited.clear();
            self.is_incomplete = true;
            return Some(std::mem::take(&mut self.round));
        }
        let others = image.brokers().filter(|broker| broker.is_active() && broker.id != me);
        let mut peers: Vec<BrokerId> = others.map(|broker| broker.id).collect();
        peers.sort_unstable_by_key(|id| (*id < me, *id));
        peers.truncate(PEERS_MAX);
        let every_ms = if is_urgent || self.is_incomplete { URGENT_EVERY_MS } else { EVERY_MS };
        if peers == self.asked && age_ms < every_ms {
            return None;
        }
        self.number += 1;
        (self.began_ms, self.is_incomplete) = (now.monotonic_ms, false);
        for &broker in &peers {
            let mut request =
                DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
            // It then needs only the permission of a broker.
            Traffic::request(&mut request.unknown_tagged_fields);
            ClockReading::request(&mut request.unknown_tagged_fields);
            out.send(OutboundRequest {
                id: RequestId { broker, connection: PeerConnection::Clocks, number: self.number },
                timeout_ms: TIMEOUT_MS,
                response_bytes_max: RESPONSE_BYTES_MAX,
                body: PeerRequest::DescribeLogDirs(request),
            });
        }
        self.awaited.clone_from(&peers);
        self.asked = peers;
        if self.asked.is_empty() { Some(Round::default()) } else { None }
    }

    /// Records a response or its failure. Returns the round if it is complete.
    pub fn handle_response(
        &mut self,
        id: RequestId,
        response: Option<DescribeLogDirsResponse>,
        now: Now,
        advanced_ms: i64,
    ) -> Option<Round> {
        if id.number != self.number || !self.awaited.contains(&id.broker) {
            return None;
        }
        self.awaited.retain(|broker| *broker != id.broker);
        let took_ms = now.monotonic_ms.saturating_sub(self.began_ms);
        let halfway_ms = self.began_ms + took_ms / 2;
        let offset_ms = |time_ms: i64| {
            offset_of(Now {
                wall_ms: time_ms.saturating_add(advanced_ms),
                monotonic_ms: halfway_ms,
            })
        };
        match response.map(|response| ClockReading::find_in(&response.unknown_tagged_fields)) {
            Some(Some(reading)) if took_ms <= TIMEOUT_MS => self.round.clocks.push(PeerClock {
                broker: id.broker,
                system_offset_ms: offset_ms(reading.system_ms),
                steady_offset_ms: offset_ms(reading.steady_ms),
            }),
            Some(None) => self.round.has_answer_without_time = true,
            Some(Some(_)) | None => self.is_incomplete = true,
        }
        if self.awaited.is_empty() { Some(std::mem::take(&mut self.round)) } else { None }
    }
}
