//! OffsetCommit, and TxnOffsetCommit after its conversion to an OffsetCommit.

use crate::api::{Caller, Response};
use crate::groups::GroupRef;
use crate::record::Record;
use crate::{Groups, Turn};
use headwater_protocol::Refuse;
use headwater_protocol::messages::classic_group_records::OffsetCommitValue;
use headwater_protocol::messages::group_record_keys::OffsetCommitKey;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use headwater_types::{ErrorCode, Ticket};

/// The first OffsetCommit version that supports KIP-848 groups and returns `GROUP_ID_NOT_FOUND` for a missing group.
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;

/// The first TxnOffsetCommit version that returns `GROUP_ID_NOT_FOUND` and `STALE_MEMBER_EPOCH` (KIP-1319). Earlier
/// ones return `ILLEGAL_GENERATION` instead.
const TRANSACTIONAL_CAUSES_FROM: i16 = 6;

impl Groups {
    /// OffsetCommit: commits each partition's offset, or reports an error for that partition.
    pub(crate) fn offset_commit(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        caller: &Caller,
        request: &OffsetCommitRequest,
    ) {
        if let Err(error) = self.check_commit(turn, caller, request) {
            return turn.reply(ticket, Response::OffsetCommit(request.refused(error, None)));
        }
        let expire_timestamp = match request.retention_time_ms {
            -1 => -1,
            given => turn.now.wall_ms.saturating_add(given.max(0)),
        };
        let mut response = OffsetCommitResponse::default();
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let outcome = check_metadata(turn, partition);
                partitions.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
                    ..Default::default()
                });
                if outcome.is_err() {
                    continue;
                }
                let key = OffsetCommitKey {
                    group: request.group_id.clone(),
                    topic: topic.name.clone(),
                    partition: partition.partition_index,
                };
                let value = OffsetCommitValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.clone().unwrap_or_default(),
                    commit_timestamp: turn.now.wall_ms,
                    expire_timestamp,
                    topic_id: topic.topic_id,
                    ..Default::default()
                };
                turn.emit(self, Record::OffsetCommit(key, Some(value)));
            }
            response.topics.push(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
                ..Default::default()
            });
        }
        turn.reply(ticket, Response::OffsetCommit(response));
    }

    fn check_commit(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if turn.is_transactional() {
            return self.check_transactional_commit(request, caller.api_version);
        }
        match self.find(&request.group_id) {
            Some(GroupRef::Classic(_)) => self.check_classic_commit(turn, request),
            Some(GroupRef::Consumer(group)) => group.check_commit(request, caller.api_version),
            Some(GroupRef::Streams(group)) => group.check_commit(request, caller.api_version),
            Some(GroupRef::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            // Accept a commit without a generation even though the group does not exist yet. Such a client uses the
            // group only to store offsets.
            None if request.generation_id_or_member_epoch < 0 => Ok(()),
            None if caller.api_version >= GROUP_ID_NOT_FOUND_FROM => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// Validates a producer's commit on behalf of a consumer. Producers from before KIP-447 name no member, and only
    /// their producer epoch fences them.
    fn check_transactional_commit(
        &self,
        request: &OffsetCommitRequest,
        api_version: i16,
    ) -> Result<(), ErrorCode> {
        let names_cause = api_version >= TRANSACTIONAL_CAUSES_FROM;
        let has_generation = request.generation_id_or_member_epoch >= 0;
        let has_member = !request.member_id.is_empty() || request.group_instance_id.is_some();
        let checked = match self.find(&request.group_id) {
            _ if request.group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
            Some(GroupRef::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            None if has_generation && names_cause => Err(ErrorCode::GroupIdNotFound),
            None if has_generation => Err(ErrorCode::IllegalGeneration),
            None => Ok(()),
            Some(_) if !has_generation && !has_member => Ok(()),
            Some(GroupRef::Classic(group)) => group.check_commit(request),
            Some(GroupRef::Consumer(group)) => group.check_commit(request, GROUP_ID_NOT_FOUND_FROM),
            Some(GroupRef::Streams(group)) => group.check_commit(request, GROUP_ID_NOT_FOUND_FROM),
        };
        match checked {
            // Accept the commit during a rebalance, because the sender is a member of this generation. The partition's
            // next owner waits for the transaction to end.
            Err(ErrorCode::RebalanceInProgress) => Ok(()),
            Err(ErrorCode::StaleMemberEpoch) if !names_cause => Err(ErrorCode::IllegalGeneration),
            checked => checked,
        }
    }
}

fn check_metadata(
    turn: &Turn<'_>,
    partition: &OffsetCommitRequestPartition,
) -> Result<(), ErrorCode> {
    // Measure the metadata in UTF-16 code units, as Kafka does, although the setting's name says bytes.
    let limit = turn.world.settings().offset_metadata_max_bytes;
    match &partition.committed_metadata {
        Some(text) if text.len() > limit && text.encode_utf16().count() > limit => {
            Err(ErrorCode::OffsetMetadataTooLarge)
        }
        Some(_) | None => Ok(()),
    }
}
