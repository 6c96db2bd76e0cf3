//! Encodes requests and decodes responses for the client core.

use super::error::{ConnectionError, SendError};
use super::versions::VersionRange;
use bytes::Bytes;
use headwater_protocol::header::{self, ResponseHeader};
use headwater_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use headwater_protocol::wire::{Reader, Segment, Str, Writer};
use headwater_protocol::{ApiKey, Message, Request};
use headwater_types::ErrorCode;

/// A request as a whole frame, length included, in parts to be written one after another.
///
/// # Errors
/// If the request has a value that the version cannot encode, or refers to a file's bytes.
pub fn encode_request<R: Request>(
    request: &R,
    version: i16,
    correlation_id: i32,
    client_id: Option<Str>,
) -> Result<Vec<Bytes>, SendError> {
    let failed = |reason: String| SendError::Encode { api: R::KEY, version, reason };
    let mut writer = Writer::new();
    header::encode_request(&mut writer, request, version, correlation_id, client_id)
        .map_err(|error| failed(error.to_string()))?;
    let segments = writer.finish_frame().map_err(|error| failed(error.to_string()))?;
    let in_memory = |segment| match segment {
        Segment::Memory(bytes) => Ok(bytes),
        Segment::External { .. } => Err(failed("it refers to bytes of a file".to_owned())),
    };
    segments.into_iter().map(in_memory).collect()
}

/// A response's correlation id, which is always its first four bytes.
pub(super) fn correlation_id(frame: &Bytes) -> Result<i32, ConnectionError> {
    frame.first_chunk::<4>().map(|bytes| i32::from_be_bytes(*bytes)).ok_or_else(|| {
        ConnectionError::MalformedHeader { reason: format!("{} bytes in all", frame.len()) }
    })
}

/// Strips a response's header, and returns its body.
pub(super) fn body_of(frame: Bytes, api: ApiKey, version: i16) -> Result<Bytes, ConnectionError> {
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(&mut reader, api.response_header_version(version))
        .map_err(|error| ConnectionError::MalformedHeader { reason: error.to_string() })?;
    Ok(reader.into_rest())
}

/// A decoded ApiVersions response.
pub(super) enum DecodedApiVersions {
    /// The response in the requested version.
    Versions(ApiVersionsResponse),
    /// UNSUPPORTED_VERSION in the layout of version 0, with the broker's supported range for ApiVersions if it sent one
    /// (KIP-511).
    UnsupportedVersion(Option<VersionRange>),
}

/// Decodes an ApiVersions response. Its error code comes first in every version.
pub(super) fn decode_api_versions(
    body: Bytes,
    version: i16,
) -> Result<DecodedApiVersions, ConnectionError> {
    let decode = |body: Bytes, version: i16| {
        ApiVersionsResponse::decode(&mut Reader::new(body), version).map_err(|error| {
            ConnectionError::MalformedApiVersions { version, reason: error.to_string() }
        })
    };
    let code = body.first_chunk::<2>().map(|bytes| i16::from_be_bytes(*bytes));
    if code != Some(ErrorCode::UnsupportedVersion.code()) {
        return decode(body, version).map(DecodedApiVersions::Versions);
    }
    let response = decode(body, 0)?;
    let key = ApiVersionsRequest::KEY.code();
    let range = response
        .api_keys
        .iter()
        .find(|api| api.api_key == key)
        .map(|api| VersionRange { min: api.min_version, max: api.max_version });
    Ok(DecodedApiVersions::UnsupportedVersion(range))
}
