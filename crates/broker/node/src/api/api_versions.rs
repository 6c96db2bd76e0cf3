//! ApiVersions: lists the API versions and features that this broker supports. Nearly every client sends it first.

use super::TABLE;
use crate::call::{Call, HandlerResult, Step, run};
use crate::features;
use headwater_protocol::extension::monitoring::HEALTH_SOFTWARE;
use headwater_protocol::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use headwater_protocol::wire::Str;
use headwater_protocol::wire::{DecodeError, Reader};
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;

/// The lowest and highest supported versions of ApiVersions.
pub(super) const VERSIONS: (i16, i16) =
    (*ApiVersionsRequest::VERSIONS.start(), *ApiVersionsRequest::VERSIONS.end());

/// First version in which a client must send its software name and version (KIP-511).
const NAMES_SOFTWARE_FROM: i16 = 3;
/// The first ApiVersions version whose clients accept a feature with a minimum level of 0 (KAFKA-17011).
const LEVEL_ZERO_FROM: i16 = 4;
/// The node id in a request that names no broker.
const NO_NODE: i32 = -1;
/// Only clients whose software name begins with this are offered the Mirror API, because kafka-python's
/// `api_versions()` fails on an unknown API key.
const OWN_SOFTWARE: &str = "headwater";

/// Handles ApiVersions of any version. An unsupported version gets a version 0 response with an error and the supported
/// versions of ApiVersions itself, so that the client can retry (KIP-511).
pub(super) fn handle_any_version(
    call: &mut Call<'_>,
    reader: &mut Reader,
) -> Result<Step, DecodeError> {
    if (VERSIONS.0..=VERSIONS.1).contains(&call.api_version) {
        return run::<ApiVersionsRequest>(call, reader, handle, |response, ms| {
            response.throttle_time_ms = ms
        });
    }
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![ApiVersion {
            api_key: ApiKey::ApiVersions.code(),
            min_version: VERSIONS.0,
            max_version: VERSIONS.1,
            ..ApiVersion::default()
        }],
        ..ApiVersionsResponse::default()
    };
    call.api_version = 0;
    Ok(call.encode::<ApiVersionsRequest>(&response).map_or(Step::Close, Step::Ready))
}

fn handle(call: &mut Call<'_>, request: ApiVersionsRequest) -> HandlerResult<ApiVersionsResponse> {
    // If this broker's metadata is stale, close the connection. Otherwise a reconnecting client would keep asking this
    // broker for metadata, and never another one.
    if call.node.is_metadata_stuck() && *request.client_software_name != *HEALTH_SOFTWARE {
        return HandlerResult::Close;
    }
    let is_own_client = request.client_software_name.starts_with(OWN_SOFTWARE);
    if call.api_version >= NAMES_SOFTWARE_FROM {
        let (name, version) = (request.client_software_name, request.client_software_version);
        if !is_valid_software_field(&name) || !is_valid_software_field(&version) {
            return refused(ErrorCode::InvalidRequest);
        }
        call.software = Some((name, version));
    }
    if let Err(error) = check_addressee(call, request.cluster_id.as_deref(), request.node_id) {
        return refused(error);
    }
    let image = &call.view.image;
    HandlerResult::Now(ApiVersionsResponse {
        error_code: ErrorCode::None.code(),
        api_keys: TABLE
            .iter()
            .filter(|api| is_own_client || api.key.code() < ApiKey::Mirror.code())
            .map(|api| ApiVersion {
                api_key: api.key.code(),
                min_version: api.advertised.0,
                max_version: api.advertised.1,
                ..ApiVersion::default()
            })
            .collect(),
        supported_features: features::SUPPORTED
            .iter()
            .filter(|feature| call.api_version >= LEVEL_ZERO_FROM || feature.min_level > 0)
            .map(|feature| SupportedFeatureKey {
                name: Str::from_static(feature.name),
                min_version: feature.min_level,
                max_version: feature.max_level,
                ..SupportedFeatureKey::default()
            })
            .collect(),
        finalized_features_epoch: image.position().end.0,
        finalized_features: features::finalized(image)
            .map(|(name, level)| FinalizedFeatureKey {
                name: Str::from(name),
                max_version_level: level,
                min_version_level: level,
                ..FinalizedFeatureKey::default()
            })
            .collect(),
        ..ApiVersionsResponse::default()
    })
}

fn refused(error: ErrorCode) -> HandlerResult<ApiVersionsResponse> {
    HandlerResult::Now(ApiVersionsResponse { error_code: error.code(), ..Default::default() })
}

/// Checks that the client has reached the broker that its metadata names (KIP-1242). A client names both ids, or none.
fn check_addressee(
    call: &Call<'_>,
    cluster_id: Option<&str>,
    node_id: i32,
) -> Result<(), ErrorCode> {
    match (cluster_id, node_id) {
        (None, NO_NODE) => Ok(()),
        (None, _) | (_, NO_NODE) => Err(ErrorCode::InvalidRequest),
        (Some(named), _) => {
            let is_own_cluster = call.view.image.cluster_id().is_some_and(|own| **own == *named);
            if is_own_cluster && node_id == call.node.me().0 {
                Ok(())
            } else {
                Err(ErrorCode::RebootstrapRequired)
            }
        }
    }
}

/// Whether a client software name or version is valid: letters, digits, `-` and `.`, with a letter or digit at both
/// ends.
fn is_valid_software_field(text: &str) -> bool {
    let bytes = text.as_bytes();
    let ends_well = |end: Option<&u8>| end.is_some_and(u8::is_ascii_alphanumeric);
    ends_well(bytes.first())
        && ends_well(bytes.last())
        && bytes.iter().all(|&byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_follow_kip_511() {
        for good in ["a", "librdkafka", "apache-kafka-java", "2.12.1", "v1.0-rc1"] {
            assert!(is_valid_software_field(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".5", "5.", "a b", "é"] {
            assert!(!is_valid_software_field(bad), "{bad}");
        }
    }
}
