//! API version negotiation, the first exchange on a connection.
//!
//! The client sends its newest ApiVersions. A broker that does not support that version responds in the layout of
//! version 0, with UNSUPPORTED_VERSION and its supported range (KIP-511). The client then retries once, within that
//! range.
//!
//! If the request names a cluster and a node, any other broker responds with REBOOTSTRAP_REQUIRED (KIP-1242).

use super::codec::{DecodedApiVersions, decode_api_versions};
use super::error::ConnectionError;
use super::versions::{BrokerVersions, VersionRange};
use bytes::Bytes;
use headwater_protocol::Request;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode};

/// The next step after an ApiVersions response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Retry with this version.
    Retry(i16),
    /// The negotiation is complete.
    Agreed(BrokerVersions),
}

/// The broker that the metadata places at a connection's address.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedBroker {
    pub cluster_id: Str,
    pub id: BrokerId,
}

/// A negotiation in progress.
#[derive(Debug)]
pub(super) struct Negotiation {
    version: i16,
    downgraded: bool,
    expected: Option<ExpectedBroker>,
}

impl Negotiation {
    pub(super) fn new(expected: Option<ExpectedBroker>) -> Self {
        Self {
            version: *<ApiVersionsRequest as Request>::VERSIONS.end(),
            downgraded: false,
            expected,
        }
    }

    /// The version of the next ApiVersions request.
    pub(super) fn version(&self) -> i16 {
        self.version
    }

    /// Builds the ApiVersions request from the client software's `name` and `version`. Send it with the API version
    /// from [`Negotiation::version`].
    pub(super) fn request(&self, name: &Str, version: &Str) -> ApiVersionsRequest {
        ApiVersionsRequest {
            client_software_name: name.clone(),
            client_software_version: version.clone(),
            cluster_id: self.expected.as_ref().map(|broker| broker.cluster_id.clone()),
            node_id: self.expected.as_ref().map_or(-1, |broker| broker.id.0),
            ..Default::default()
        }
    }

    /// Handles the body of the response to the last ApiVersions request.
    pub(super) fn handle_response(&mut self, body: Bytes) -> Result<Step, ConnectionError> {
        let response = match decode_api_versions(body, self.version)? {
            DecodedApiVersions::Versions(response) => response,
            DecodedApiVersions::UnsupportedVersion(theirs) => return self.downgrade(theirs),
        };
        let code = response.error_code;
        if code == ErrorCode::None.code() {
            return Ok(Step::Agreed(BrokerVersions::from_response(&response)));
        }
        // Retry with version 2, which has no software name field. Some brokers reject that name by their own rules.
        if code == ErrorCode::InvalidRequest.code() && self.version >= 3 && !self.downgraded {
            return self.downgrade(Some(VersionRange { min: 0, max: 2 }));
        }
        Err(ConnectionError::NegotiationRefused { code })
    }

    fn downgrade(&mut self, theirs: Option<VersionRange>) -> Result<Step, ConnectionError> {
        let ours = VersionRange {
            min: *<ApiVersionsRequest as Request>::VERSIONS.start(),
            max: *<ApiVersionsRequest as Request>::VERSIONS.end(),
        };
        // A broker from before KIP-511 sends no range, but supports version 0.
        let theirs = theirs.unwrap_or(VersionRange { min: 0, max: 0 });
        let version = ours.max.min(theirs.max);
        let common = version >= ours.min.max(theirs.min);
        // The broker has just rejected a version, so only a lower one can succeed.
        if self.downgraded || !common || version >= self.version {
            return Err(ConnectionError::NoCommonApiVersions { ours, theirs });
        }
        self.downgraded = true;
        self.version = version;
        Ok(Step::Retry(version))
    }
}
