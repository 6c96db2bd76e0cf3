//! The controller addresses that a node may connect to.
//!
//! A copy of a metadata directory has the original cluster's addresses, so a stored list proves nothing by itself. A
//! node trusts a list only if the list has the node's own address, or that of the controller that reported it. One such
//! address vouches for all others, because a leader erases every address that it cannot confirm before it records a new
//! one.

use crate::core::MEMBERS_MAX;
use crate::first_start::Report;
use headwater_metadata::image::{BrokerImage, Image};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The controllers that a node's settings name, each as `host:port`.
#[derive(Clone, Debug, Default)]
pub struct PeerSettings {
    /// `controller.quorum.voters`. These addresses override all others.
    pub voters: BTreeMap<BrokerId, String>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap: BTreeSet<String>,
}

impl PeerSettings {
    fn names(&self, address: &str) -> bool {
        self.bootstrap.contains(address) || self.voters.values().any(|one| one == address)
    }
}

/// The controllers' addresses in the metadata, at the log index `applied`.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressList {
    pub(super) controllers: BTreeMap<BrokerId, String>,
    pub(super) applied: u64,
}

/// One node's knowledge of the controllers' addresses.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// This node's id and advertised address, if it has a controller listener.
    own: Option<(BrokerId, String)>,
    /// `None` if the program has its own transport, which decides where messages go. Every list is trusted then.
    settings: Option<PeerSettings>,
    /// The list in this node's own metadata.
    stored: AddressList,
    /// The newest list that this node trusts.
    trusted: AddressList,
    /// The addresses that the nodes reported themselves. Each is valid until `trusted` changes the node's address.
    reported: BTreeMap<BrokerId, String>,
    /// The highest broker epoch when this node started.
    broker_epoch_at_start: i64,
    /// The highest broker epoch in metadata that this node did not trust.
    broker_epoch_untrusted: i64,
}

impl Addresses {
    pub(super) fn new(own: Option<&Report>, settings: Option<PeerSettings>, image: &Image) -> Self {
        let mut addresses = Self {
            own: own.and_then(|own| Some((own.node, own.address()?))),
            settings,
            broker_epoch_at_start: image.last_broker_epoch(),
            ..Self::default()
        };
        addresses.update_from_image(image);
        addresses
    }

    /// Whether the shell routes by these addresses, and so can verify peers.
    pub(super) fn has_settings(&self) -> bool {
        self.settings.is_some()
    }

    /// Whether a list belongs to the place where this node runs. A node without a listener has no address in any list,
    /// so its settings decide.
    fn is_local(&self, controllers: &BTreeMap<BrokerId, String>) -> bool {
        match (&self.settings, &self.own) {
            (None, _) => true,
            (Some(_), Some((node, address))) => controllers.get(node) == Some(address),
            (Some(settings), None) => controllers.values().any(|one| settings.names(one)),
        }
    }

    /// Whether this node's metadata has its address, and `report` gives it another one.
    pub(super) fn is_contradicted_by(&self, report: &Report) -> bool {
        let Some((node, address)) = &self.own else { return false };
        self.has_settings()
            && self.is_local(&self.stored.controllers)
            && report.view.controllers.get(node).is_some_and(|theirs| theirs != address)
    }

    /// Updates the addresses from this node's own metadata.
    pub(super) fn update_from_image(&mut self, image: &Image) {
        let controllers =
            image.members().filter_map(|one| Some((one.node, one.endpoint.as_ref()?.address())));
        let applied = u64::try_from(image.position().end.0).unwrap_or(0);
        self.stored = AddressList { controllers: controllers.collect(), applied };
        // Later entries of the same log add no foreign address to a trusted list.
        let follows_trusted =
            !self.trusted.controllers.is_empty() && applied >= self.trusted.applied;
        if follows_trusted || self.is_local(&self.stored.controllers) {
            self.trust(self.stored.clone());
        } else {
            self.broker_epoch_untrusted = image.last_broker_epoch();
        }
    }

    fn trust(&mut self, list: AddressList) {
        if list.applied > self.trusted.applied {
            let before = &self.trusted.controllers;
            self.reported.retain(|node, _| list.controllers.get(node) == before.get(node));
            self.trusted = list;
        }
    }

    /// Learns the address of a node that introduces itself. It never replaces a known address, because any process can
    /// send a request.
    pub(super) fn update_from_request(&mut self, request: &Report) {
        if !self.trusted.controllers.contains_key(&request.node)
            && !self.reported.contains_key(&request.node)
        {
            self.record_reported(request);
        }
    }

    /// Updates the addresses from a controller that this node has connected to. That controller's own address replaces a
    /// known one only if `may_move`.
    pub(super) fn update_from_response(&mut self, response: &Report, may_move: bool) {
        let controllers = &response.view.controllers;
        if (response.lists_itself() || self.is_local(controllers))
            && !self.is_contradicted_by(response)
        {
            let applied = response.view.applied;
            self.trust(AddressList { controllers: controllers.clone(), applied });
        }
        if may_move { self.record_reported(response) } else { self.update_from_request(response) }
    }

    pub(super) fn record_reported(&mut self, report: &Report) {
        if let Some(address) = report.address()
            && self.reported.len() < MEMBERS_MAX
        {
            self.reported.insert(report.node, address);
        }
    }

    /// Whether the newest trusted list has the address that a node reports.
    pub(super) fn is_recorded(&self, report: &Report) -> bool {
        self.trusted.controllers.get(&report.node) == report.address().as_ref()
    }

    /// The list for this node's own report. Each receiver decides whether to trust it.
    pub(super) fn newest(&self) -> &AddressList {
        if self.stored.applied > self.trusted.applied { &self.stored } else { &self.trusted }
    }

    /// The maps of usable addresses. Later ones override earlier ones.
    fn sources(&self) -> impl DoubleEndedIterator<Item = &BTreeMap<BrokerId, String>> {
        let voters = self.settings.as_ref().map(|settings| &settings.voters);
        [&self.trusted.controllers, &self.reported].into_iter().chain(voters)
    }

    /// The address to which this node sends a controller's messages.
    pub(super) fn route(&self, node: BrokerId) -> Option<&str> {
        self.sources().rev().find_map(|source| source.get(&node)).map(String::as_str)
    }

    pub(super) fn routes(&self) -> BTreeMap<BrokerId, String> {
        self.sources().flatten().map(|(node, address)| (*node, address.clone())).collect()
    }

    /// Whether anything but this node's copy of the metadata gives `node` this address.
    pub(super) fn is_confirmed(&self, node: BrokerId, address: &str) -> bool {
        self.settings.as_ref().is_none_or(|settings| settings.names(address))
            || self.sources().any(|source| source.get(&node).is_some_and(|one| one == address))
    }

    /// The other nodes whose stored addresses may belong to another cluster, with those addresses.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = (BrokerId, &str)> {
        let own = self.own.as_ref().map(|(node, _)| *node);
        let stored = self.stored.controllers.iter().map(|(node, one)| (*node, one.as_str()));
        stored.filter(move |(node, one)| Some(*node) != own && !self.is_confirmed(*node, one))
    }

    /// Whether a broker's registration may have been copied from another cluster.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub(super) fn may_be_copied(&self, broker: &BrokerImage) -> bool {
        broker.epoch <= self.broker_epoch_untrusted
            || (broker.fenced && broker.epoch <= self.broker_epoch_at_start)
    }
}
