//! The wire encoding of the commands and replies about the metadata quorum.

use super::{Wire, WireError, message, read_all, required, write_all};
use crate::command::{MemberProgress, QuorumProgress, VoterKey};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Uuid};

impl Wire for VoterKey {
    type Message = message::VoterKey;

    fn write(&self) -> Self::Message {
        message::VoterKey { node: self.node.0, directory: self.directory.write() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self { node: BrokerId(message.node), directory: Uuid::read(message.directory)? })
    }
}

impl Wire for QuorumProgress {
    type Message = message::QuorumProgress;

    fn write(&self) -> Self::Message {
        message::QuorumProgress {
            leader: self.leader.0,
            epoch: self.epoch.0,
            high_watermark: self.high_watermark.0,
            voters: write_all(&self.voters),
            observers: write_all(&self.observers),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            leader: BrokerId(message.leader),
            epoch: LeaderEpoch(message.epoch),
            high_watermark: EndOffset(message.high_watermark),
            voters: read_all(message.voters)?,
            observers: read_all(message.observers)?,
        })
    }
}

impl Wire for MemberProgress {
    type Message = message::MemberProgress;

    fn write(&self) -> Self::Message {
        let Self { key, log_end, last_heard_ms, last_caught_up_ms } = *self;
        message::MemberProgress {
            key: Some(key.write()),
            log_end: log_end.0,
            last_heard_ms,
            last_caught_up_ms,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::MemberProgress { key, log_end, last_heard_ms, last_caught_up_ms } = message;
        Ok(Self {
            key: required(key, "member")?,
            log_end: EndOffset(log_end),
            last_heard_ms,
            last_caught_up_ms,
        })
    }
}
