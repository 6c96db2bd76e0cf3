//! Tests which APIs the broker advertises, and how it handles unknown APIs and versions.

use crate::support::Broker;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;

#[test]
fn only_implemented_api_versions_are_advertised() {
    let mut broker = Broker::start();
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let response = broker.request(4, &request);
    let offered = |key: ApiKey| {
        let row = response.api_keys.iter().find(|row| row.api_key == key.code())?;
        Some((row.min_version, row.max_version))
    };
    assert_eq!(offered(ApiKey::Produce), Some((0, 13)), "from 0, for old clients' sake");
    assert_eq!(offered(ApiKey::Fetch), Some((4, 18)));
    assert_eq!(offered(ApiKey::JoinGroup), Some((0, 9)));
    assert_eq!(offered(ApiKey::EndTxn), Some((0, 5)));
    assert_eq!(offered(ApiKey::ShareFetch), Some((1, 2)), "also while share groups are off");
    assert_eq!(offered(ApiKey::Mirror), None, "some foreign clients fail on an unknown key");
    assert_eq!(offered(ApiKey::Tier), None);
    let own = ApiVersionsRequest { client_software_name: "headwater-cli".into(), ..request };
    let more = broker.request(4, &own).api_keys.split_off(response.api_keys.len());
    let more: Vec<_> = more.iter().map(|it| (it.api_key, it.min_version, it.max_version)).collect();
    let own = [ApiKey::Mirror, ApiKey::Tier, ApiKey::SetAside, ApiKey::DeleteTransactionalIds];
    assert_eq!(more, own.map(|it| (it.code(), 0, 0)));
    let transactions =
        response.finalized_features.iter().find(|f| &*f.name == "transaction.version");
    assert_eq!(transactions, None, "the metadata of an older cluster has no level");
}

#[test]
fn a_client_that_expects_another_broker_must_bootstrap_again() {
    let mut broker = Broker::start();
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::None),
        (Some("test-cluster"), 1, ErrorCode::None),
        (Some("test-cluster"), 2, ErrorCode::RebootstrapRequired),
        (Some("other"), 1, ErrorCode::RebootstrapRequired),
        (Some("test-cluster"), -1, ErrorCode::InvalidRequest),
        (None, 1, ErrorCode::InvalidRequest),
    ] {
        let request = ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            cluster_id: cluster_id.map(Into::into),
            node_id,
            ..Default::default()
        };
        let response = broker.request(5, &request);
        assert_eq!(response.error_code, expected.code(), "{cluster_id:?} {node_id}");
        assert_eq!(response.api_keys.is_empty(), expected.is_error());
    }
}

#[test]
fn an_unknown_version_of_api_versions_is_answered_in_version_0() {
    let mut broker = Broker::start();
    broker.send_raw(ApiKey::ApiVersions.code(), 77, &[1, 2, 3]);
    let response = broker.response::<ApiVersionsRequest>(0).expect("an answer");
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
    assert_eq!(response.api_keys.len(), 1);
    let newest = *ApiVersionsRequest::VERSIONS.end();
    assert_eq!((response.api_keys[0].api_key, response.api_keys[0].max_version), (18, newest));
}

#[test]
fn other_unknown_apis_and_versions_close_the_connection() {
    for (key, version) in
        [(ApiKey::Produce.code(), 2), (ApiKey::Metadata.code(), 99), (999, 0), (-1, 0)]
    {
        let mut broker = Broker::start();
        assert!(broker.try_send_raw(key, version, &[]).is_err(), "{key} v{version}");
    }
}

#[test]
fn a_body_that_ends_early_closes_the_connection() {
    let mut broker = Broker::start();
    assert!(broker.try_send_raw(ApiKey::Metadata.code(), 1, &[0, 0, 0, 1, 0, 9]).is_err());
}

#[test]
fn a_metadata_request_auto_creates_topics() {
    let mut broker = Broker::start();
    let request = |allow: bool| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some("wanted".into()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: allow,
        ..MetadataRequest::default()
    };
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(broker.request(9, &request(false)).topics[0].error_code, unknown);
    assert_eq!(broker.request(9, &request(false)).topics[0].error_code, unknown, "not asked to");
    assert_eq!(broker.request(9, &request(true)).topics[0].error_code, unknown, "as Kafka answers");
    let response = broker.request(9, &request(true));
    assert_eq!(response.topics[0].error_code, 0);
    assert_eq!(response.topics[0].partitions[0].leader_id, 1);
}

#[test]
fn a_topic_named_very_often_is_described_once() {
    let mut broker = super::broker_with_topic(&[]);
    let topic = MetadataRequestTopic { name: Some("t".into()), ..MetadataRequestTopic::default() };
    let request =
        MetadataRequest { topics: Some(vec![topic; 1_500]), ..MetadataRequest::default() };
    assert_eq!(broker.request(9, &request).topics.len(), 1);
}
