//! Programs of users of `headwater-group`.

#[test]
fn first_steps() {
    use headwater_group::{Api, Response};
    use headwater_protocol::messages::sync_group::SyncGroupRequest;
    use headwater_types::ErrorCode;

    let request = Api::SyncGroup(SyncGroupRequest::default());
    let Response::SyncGroup(answer) = request.refuse(ErrorCode::CoordinatorLoadInProgress) else {
        unreachable!("the answer is of the request's API")
    };
    assert_eq!(answer.error_code, ErrorCode::CoordinatorLoadInProgress.code());
}
