//! Calls that change the nodes of a cluster, and the feature levels that they agree on.

use super::text;
use crate::core::operation::{Answers, Operation, single_key};
use crate::core::{Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::add_raft_voter::{
    AddRaftVoterRequest, AddRaftVoterResponse, Listener,
};
use headwater_protocol::messages::remove_raft_voter::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use headwater_protocol::messages::unregister_broker::{
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use headwater_protocol::messages::update_features::{
    FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use headwater_types::{BrokerId, Uuid};
use std::collections::BTreeMap;

/// How long the controller may take to add a voter.
const ADD_TIMEOUT_MS: i32 = 30_000;

/// Removes a broker's registration. Its replicas stay assigned to it.
#[derive(Clone, Copy, Debug)]
pub struct UnregisterBroker(pub BrokerId);

impl Operation for UnregisterBroker {
    type Value = ();
    type Request = UnregisterBrokerRequest;

    single_key!(AnyBroker, |call| Subject::Broker(call.0));

    fn request(&self, _keys: &[()], _version: i16) -> Result<Self::Request, &'static str> {
        Ok(UnregisterBrokerRequest { broker_id: self.0.0, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: UnregisterBrokerResponse,
        _version: i16,
    ) -> Answers<Self> {
        single_result(self, response.error_code, response.error_message.as_deref())
    }
}

/// Promotes a controller from observer to voter in the metadata quorum (KIP-853).
#[derive(Clone, Debug)]
pub struct AddRaftVoter {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// The `directory.id` of its metadata log directory.
    pub directory: Uuid,
    /// The new voter's controller listeners. Apache Kafka requires them in the request, whereas Headwater already knows
    /// them.
    pub endpoints: Vec<VoterEndpoint>,
}

/// A listener of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// The listener's name.
    pub name: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Operation for AddRaftVoter {
    type Value = ();
    type Request = AddRaftVoterRequest;

    single_key!(AnyBroker, |call| Subject::Resource(format!("node {}", call.id)));

    fn request(&self, _keys: &[()], _version: i16) -> Result<Self::Request, &'static str> {
        let listeners = self.endpoints.iter().map(|one| Listener {
            name: text(&one.name),
            host: text(&one.host),
            port: one.port,
            ..Default::default()
        });
        Ok(AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: ADD_TIMEOUT_MS,
            voter_id: self.id.0,
            voter_directory_id: self.directory,
            listeners: listeners.collect(),
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: AddRaftVoterResponse,
        _version: i16,
    ) -> Answers<Self> {
        single_result(self, response.error_code, response.error_message.as_deref())
    }
}

/// Makes a voter of the metadata quorum an observer (KIP-853).
#[derive(Clone, Copy, Debug)]
pub struct RemoveRaftVoter {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// The `directory.id` of its metadata log directory.
    pub directory: Uuid,
}

impl Operation for RemoveRaftVoter {
    type Value = ();
    type Request = RemoveRaftVoterRequest;

    single_key!(AnyBroker, |call| Subject::Resource(format!("node {}", call.id)));

    fn request(&self, _keys: &[()], _version: i16) -> Result<Self::Request, &'static str> {
        Ok(RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: self.id.0,
            voter_directory_id: self.directory,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: RemoveRaftVoterResponse,
        _version: i16,
    ) -> Answers<Self> {
        single_result(self, response.error_code, response.error_message.as_deref())
    }
}

/// Changes the finalised levels of features.
#[derive(Clone, Debug, Default)]
pub struct UpdateFeatures {
    /// The new levels by feature. Level 0 turns a feature off.
    pub levels: BTreeMap<String, i16>,
    /// Whether this is an upgrade, a safe downgrade or an unsafe downgrade.
    pub upgrade_type: UpgradeType,
    /// If true, the controller only validates the new levels and does not apply them.
    pub validate_only: bool,
}

/// The direction in which a feature's level changes. The discriminants are Kafka's protocol codes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i8)]
pub enum UpgradeType {
    /// Raises the level.
    #[default]
    Upgrade = 1,
    /// Lowers the level only if no metadata is lost.
    SafeDowngrade = 2,
    /// Lowers the level even if that loses metadata.
    UnsafeDowngrade = 3,
}

impl Operation for UpdateFeatures {
    type Value = ();
    type Request = UpdateFeaturesRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], version: i16) -> Result<Self::Request, &'static str> {
        if version == 0 && (self.validate_only || self.upgrade_type != UpgradeType::Upgrade) {
            return Err("features are only upgraded, without a dry run");
        }
        let updates = self.levels.iter().map(|(name, level)| FeatureUpdateKey {
            feature: text(name),
            max_version_level: *level,
            upgrade_type: self.upgrade_type as i8,
            ..Default::default()
        });
        Ok(UpdateFeaturesRequest {
            feature_updates: updates.collect(),
            validate_only: self.validate_only,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: UpdateFeaturesResponse,
        _version: i16,
    ) -> Answers<Self> {
        // Before version 2 each feature has an outcome of its own.
        if let Some(failed) = response.results.iter().find(|result| result.error_code != 0) {
            return single_result(self, failed.error_code, failed.error_message.as_deref());
        }
        single_result(self, response.error_code, response.error_message.as_deref())
    }
}

fn single_result<O: Operation<Key = (), Value = ()>>(
    call: &O,
    code: i16,
    message: Option<&str>,
) -> Answers<O> {
    let refusal = Refusal::from_code(O::Request::KEY, || call.subject(&()), code, message);
    vec![((), refusal.map_or(Ok(()), Err))]
}
