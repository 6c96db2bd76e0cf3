//! Checks that a copy does not change a site. It judges the bytes between them by their effects, and uses none of the
//! product's checks of identity.

use super::World;
use crate::addresses::{cluster_of, is_copy};
use crate::context::{self, SITES, ensure};
use crate::copy_operator::OWN_TOPIC;
use crate::empty_fetches::take_frame;
use bytes::{Bytes, BytesMut};
use headwater_controller::QuorumStatus;
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::action;
use headwater_protocol::header::RequestHeader;
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_protocol::wire::Reader;
use headwater_protocol::{ApiKey, Message};
use headwater_simulation::internal::{Ends, Machine, MachineId, Observed, Party, PipeId};
use headwater_types::{EndOffset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

const NO_RAFT: &str = "a copy has no effect on the original's quorum";
const NO_REPLICATION: &str = "a copy and its original do not replicate each other";
const NO_CLIENTS: &str = "a copy sends no writer to the original";
const OWN_METADATA: &str = "the original's metadata has only its own changes";

/// Whether a request only reads a cluster.
fn only_reads(key: ApiKey) -> bool {
    let name = format!("{key:?}");
    ["ApiVersions", "Describe", "Fetch", "Find", "List", "Metadata", "OffsetFor"]
        .iter()
        .any(|word| name.contains(word))
}

#[derive(Default)]
pub(super) struct Isolation {
    /// The connections from the copy's programs to the sites.
    clients: BTreeMap<PipeId, Client>,
    /// The images that each site's machines have had, by their position.
    images: [BTreeMap<EndOffset, Arc<Image>>; SITES],
    /// The position of each machine's last image.
    positions: BTreeMap<MachineId, EndOffset>,
}

struct Client {
    server: MachineId,
    requests: BytesMut,
}

/// The state of a broker that only its own cluster may change.
#[derive(PartialEq)]
struct Footprint {
    quorum: Option<(QuorumStatus, EndOffset)>,
    /// The end and the high watermark of each open log.
    logs: BTreeMap<TopicPartition, (EndOffset, EndOffset)>,
}

impl Footprint {
    fn of(machine: &mut Machine) -> Self {
        let mut logs = BTreeMap::new();
        if let Some(node) = machine.node() {
            for (id, partition) in node.view().partitions.iter() {
                logs.extend(
                    partition.status().ends.map(|it| (*id, (it.log_end, it.high_watermark))),
                );
            }
        }
        Self { quorum: machine.quorum(), logs }
    }
}

/// Whether a connection is between a machine of the copy and a machine of a site.
pub(super) fn joins_copy_and_site(ends: Ends) -> bool {
    matches!(ends.client, Party::Machine(client) if is_copy(client) != is_copy(ends.server))
}

impl World {
    /// Delivers bytes between a machine of the copy and a machine of a site.
    pub(super) fn receive_across(&mut self, id: MachineId, pipe: PipeId, bytes: &Bytes) {
        context::count("messages between a copy and a site");
        // A step also does the work that has become due, so do that first.
        self.step_machine(id, |machine, now| machine.receive(pipe, &Bytes::new(), now));
        self.step_machine(id, |machine, now| {
            let before = Footprint::of(machine);
            let mut effects = machine.receive(pipe, bytes, now);
            let after = Footprint::of(machine);
            for observed in &effects.observed {
                if let Observed::Fetch(fetch) = observed {
                    effects.broken.push((NO_REPLICATION, format!("it has got {fetch:?}")));
                }
            }
            // A planned crash may have ended the process.
            if is_copy(id) || effects.ended.is_some() {
                return effects;
            }
            if before.quorum != after.quorum || !effects.raft_messages.is_empty() {
                let (before, after, sent) = (&before.quorum, &after.quorum, &effects.raft_messages);
                effects.broken.push((
                    NO_RAFT,
                    format!("{before:?} becomes {after:?}, and it sends {sent:?}"),
                ));
            }
            for (id, ends) in &before.logs {
                if let Some(new) = after.logs.get(id).filter(|new| *new != ends) {
                    effects
                        .broken
                        .push((NO_REPLICATION, format!("{id:?} goes from {ends:?} to {new:?}")));
                }
            }
            effects
        });
    }
}

impl Isolation {
    /// Watches a connection from a program of the copy to a site's broker.
    pub fn watch_client(&mut self, pipe: PipeId, server: MachineId) {
        self.clients.insert(pipe, Client { server, requests: BytesMut::new() });
    }

    pub fn forget(&mut self, pipe: PipeId) {
        self.clients.remove(&pipe);
    }

    /// Checks the bytes that a program sends. A broker cannot tell the copy's clients from its own.
    pub fn check_requests(&mut self, pipe: PipeId, bytes: &[u8]) {
        let Some(client) = self.clients.get_mut(&pipe) else { return };
        client.requests.extend_from_slice(bytes);
        while let Some(frame) = take_frame(&mut client.requests) {
            let mut reader = Reader::new(frame);
            let Ok(header) = RequestHeader::decode(&mut reader) else { continue };
            let Some(key) = ApiKey::from_code(header.api_key) else { continue };
            let is_harmless = only_reads(key)
                || (key == ApiKey::Mirror
                    && MirrorRequest::decode(&mut reader, header.api_version).is_ok_and(|it| {
                        [action::DESCRIBE, action::DESCRIBE_TOPICS].contains(&it.action)
                    }));
            let what = || format!("{} gets {key:?}", client.server.host());
            ensure(is_harmless, NO_CLIENTS, what).unwrap_or_else(context::report);
        }
    }

    /// Forgets the metadata of a cluster that has got other disks.
    pub fn forget_metadata(&mut self, cluster: usize) {
        self.images.get_mut(cluster).into_iter().for_each(BTreeMap::clear);
        self.positions.retain(|id, _| cluster_of(*id) != cluster);
    }

    /// Checks a machine's metadata, if it belongs to a site and has changed.
    pub fn check_metadata(&mut self, id: MachineId, machine: &Machine) {
        let Some((images, node)) = self.images.get_mut(cluster_of(id)).zip(machine.node()) else {
            return;
        };
        let image = &node.view().image;
        let end = image.position().end;
        if self.positions.insert(id, end) == Some(end) {
            return;
        }
        let brokers = image.brokers().flat_map(|broker| broker.endpoints.iter());
        let mut endpoints = brokers.chain(image.members().filter_map(|it| it.endpoint.as_ref()));
        let problem = if endpoints.any(|it| MachineId::of_host(&it.host).is_some_and(is_copy)) {
            "an address of the copy"
        } else if image.topic_named(OWN_TOPIC).is_some()
            && !context::with(|context| context.has_restored_copy)
        {
            "a topic of the copy"
        } else if images.entry(end).or_insert_with(|| Arc::clone(image)) != image {
            "other metadata than its peers"
        } else {
            return;
        };
        let what = format!("{} has {problem} at {end}", id.host());
        context::report(context::violation(OWN_METADATA, what));
    }
}
