//! The responses to requests that are rejected as a whole.

use crate::Refuse;
use crate::messages::find_coordinator::FindCoordinatorRequest;
use crate::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use headwater_types::ErrorCode;

const ERROR: ErrorCode = ErrorCode::NotCoordinator;

#[test]
fn each_partition_of_the_request_has_the_error() {
    let data = |index| PartitionProduceData { index, ..Default::default() };
    let partition_data = vec![data(3), data(7)];
    let topic = TopicProduceData { name: "t".into(), partition_data, ..Default::default() };
    let request = ProduceRequest { topic_data: vec![topic], ..Default::default() };
    let topic = request.refused(ERROR, None).responses.remove(0);
    let told = topic.partition_responses.iter().map(|it| (it.index, it.error_code, it.base_offset));
    assert_eq!(&*topic.name, "t");
    assert_eq!(told.collect::<Vec<_>>(), [(3, ERROR.code(), -1), (7, ERROR.code(), -1)]);
}

#[test]
fn the_response_has_the_error_where_the_request_names_nothing() {
    let mut request = FindCoordinatorRequest::default();
    assert_eq!(request.refused(ERROR, None).error_code, ERROR.code());
    request.coordinator_keys.push("a".into());
    let answer = request.refused(ERROR, Some("moved".into()));
    let told = &answer.coordinators[0];
    assert_eq!((answer.error_code, told.error_code, &*told.key), (0, ERROR.code(), "a"));
    assert_eq!(told.error_message.as_deref(), Some("moved"));
}
