//! The table of the APIs that brokers call on each other.

use headwater_protocol::wire::{DecodeError, Reader};
use headwater_protocol::{Message, messages};

macro_rules! peer_apis {
    ($($api:ident: $module:ident::{$request:ident, $response:ident},)*) => {
        /// A request of one broker to another.
        #[derive(Debug)]
        pub enum PeerRequest {
            $($api(messages::$module::$request),)*
        }

        /// The response to the [`PeerRequest`] of the same name.
        #[derive(Debug)]
        pub enum PeerResponse {
            $($api(messages::$module::$response),)*
        }

        impl PeerRequest {
            /// Decodes the response to this request.
            ///
            /// # Errors
            /// The response is malformed.
            pub fn decode_response(
                &self,
                body: &mut Reader,
                version: i16,
            ) -> Result<PeerResponse, DecodeError> {
                match self {
                    $(Self::$api(_) => Message::decode(body, version).map(PeerResponse::$api),)*
                }
            }
        }

        $(impl TryFrom<PeerResponse> for messages::$module::$response {
            type Error = ();

            fn try_from(response: PeerResponse) -> Result<Self, ()> {
                match response {
                    PeerResponse::$api(response) => Ok(response),
                    _ => Err(()),
                }
            }
        })*
    };
}

peer_apis! {
    Fetch: fetch::{FetchRequest, FetchResponse},
    AddPartitionsToTxn:
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse},
    WriteTxnMarkers: write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
    ListTransactions: list_transactions::{ListTransactionsRequest, ListTransactionsResponse},
    InitializeShareGroupState:
        initialize_share_group_state::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse},
    ReadShareGroupState:
        read_share_group_state::{ReadShareGroupStateRequest, ReadShareGroupStateResponse},
    WriteShareGroupState:
        write_share_group_state::{WriteShareGroupStateRequest, WriteShareGroupStateResponse},
    DeleteShareGroupState:
        delete_share_group_state::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse},
    ReadShareGroupStateSummary:
        read_share_group_state_summary::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse},
    DescribeShareGroupOffsets:
        describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse},
    ListOffsets: list_offsets::{ListOffsetsRequest, ListOffsetsResponse},
    Produce: produce::{ProduceRequest, ProduceResponse},
    DescribeLogDirs: describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse},
    OffsetForLeaderEpoch:
        offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse},
}
