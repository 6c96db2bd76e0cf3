//! The wire encoding of the commands that change mirrors, and of the mirrors' metadata records.

use super::{Wire, WireError, message, narrow, read_all, required, write_all};
use crate::extension::{
    Cut, Mirror, MirrorChange, MirrorSettings, MirrorState, MirrorTopic, SourceTopic,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset, TopicId, TopicPartition};
use message::change_mirror::Kind;

impl Wire for MirrorChange {
    type Message = Kind;

    fn write(&self) -> Kind {
        match self {
            Self::Create { source_cluster_id, settings } => Kind::Create(message::CreateMirror {
                source_cluster_id: source_cluster_id.clone(),
                settings: Some(settings.write()),
            }),
            Self::Alter(settings) => Kind::Alter(settings.write()),
            Self::Delete => Kind::Delete(message::Done {}),
            Self::SetState { topics, state, fences_source } => {
                Kind::SetState(message::SetMirrorState {
                    topics: topics.clone(),
                    state: state.write(),
                    fences_source: *fences_source,
                })
            }
            Self::AddTopics(topics) => {
                Kind::AddTopics(message::SourceTopics { topics: write_all(topics) })
            }
            Self::RaiseEpochs(topics) => {
                let topics = topics
                    .iter()
                    .map(|(id, epoch)| message::TopicEpoch { topic: id.write(), epoch: epoch.0 });
                Kind::RaiseEpochs(message::RaiseEpochs { topics: topics.collect() })
            }
            Self::Fail(failures) => {
                let failures = failures.iter().map(|(at, reason)| write_failure(*at, reason));
                Kind::Fail(message::MirrorFailures { failures: failures.collect() })
            }
            Self::Stop { topics, is_forced, is_whole } => {
                let topics = topics
                    .iter()
                    .map(|(id, sum)| message::TopicEnds { topic: id.write(), end_sum: *sum });
                Kind::Stop(message::StopMirror {
                    topics: topics.collect(),
                    is_forced: *is_forced,
                    is_whole: *is_whole,
                })
            }
            Self::Mark { keys, is_set } => {
                Kind::Mark(message::MirrorMarks { keys: keys.clone(), is_set: *is_set })
            }
            Self::Cut { cuts, shrinks_isr } => {
                Kind::Cut(message::Cuts { cuts: write_all(cuts), shrinks_isr: *shrinks_isr })
            }
            Self::Recovered(topic) => Kind::Recovered(topic.write()),
        }
    }

    fn read(message: Kind) -> Result<Self, WireError> {
        Ok(match message {
            Kind::Create(message::CreateMirror { source_cluster_id, settings }) => {
                Self::Create { source_cluster_id, settings: required(settings, "settings")? }
            }
            Kind::Alter(settings) => Self::Alter(MirrorSettings::read(settings)?),
            Kind::Delete(_) => Self::Delete,
            Kind::SetState(message::SetMirrorState { topics, state, fences_source }) => {
                Self::SetState { topics, state: MirrorState::read(state)?, fences_source }
            }
            Kind::AddTopics(all) => Self::AddTopics(read_all(all.topics)?),
            Kind::RaiseEpochs(all) => {
                let topics = all.topics.into_iter();
                let topics = topics
                    .map(|one| TopicId::read(one.topic).map(|id| (id, LeaderEpoch(one.epoch))));
                Self::RaiseEpochs(topics.collect::<Result<_, _>>()?)
            }
            Kind::Fail(all) => Self::Fail(read_failures(all.failures)?),
            Kind::Stop(message::StopMirror { topics, is_forced, is_whole }) => {
                let topics = topics
                    .into_iter()
                    .map(|one| TopicId::read(one.topic).map(|id| (id, one.end_sum)));
                Self::Stop { topics: topics.collect::<Result<_, _>>()?, is_forced, is_whole }
            }
            Kind::Mark(message::MirrorMarks { keys, is_set }) => Self::Mark { keys, is_set },
            Kind::Cut(message::Cuts { cuts, shrinks_isr }) => {
                Self::Cut { cuts: read_all(cuts)?, shrinks_isr }
            }
            Kind::Recovered(topic) => Self::Recovered(TopicId::read(topic)?),
        })
    }
}

fn write_failure(partition: TopicPartition, reason: &str) -> message::MirrorFailure {
    message::MirrorFailure { partition: Some(partition.write()), reason: reason.to_owned() }
}

fn read_failures(
    all: Vec<message::MirrorFailure>,
) -> Result<Vec<(TopicPartition, String)>, WireError> {
    all.into_iter().map(|one| Ok((required(one.partition, "partition")?, one.reason))).collect()
}

impl Wire for MirrorState {
    type Message = i32;

    fn write(&self) -> i32 {
        self.code().into()
    }

    fn read(message: i32) -> Result<Self, WireError> {
        Self::from_code(narrow(message, "state")?).ok_or(WireError::Invalid("state"))
    }
}

impl Wire for MirrorSettings {
    type Message = message::MirrorSettings;

    fn write(&self) -> Self::Message {
        let settings = self.0.iter().map(|(name, value)| message::Setting {
            name: name.clone(),
            value: Some(value.clone()),
        });
        message::MirrorSettings { settings: settings.collect() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let settings = message.settings.into_iter();
        Ok(Self(settings.map(|one| (one.name, one.value.unwrap_or_default())).collect()))
    }
}

impl Wire for SourceTopic {
    type Message = message::SourceTopic;

    fn write(&self) -> Self::Message {
        message::SourceTopic {
            topic: Some(self.topic.write()),
            source_id: self.source_id.write(),
            epoch: self.epoch.0,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            topic: required(message.topic, "topic")?,
            source_id: TopicId::read(message.source_id)?,
            epoch: LeaderEpoch(message.epoch),
        })
    }
}

impl Wire for Mirror {
    type Message = message::Mirror;

    fn write(&self) -> Self::Message {
        message::Mirror {
            name: self.name.clone(),
            source_cluster_id: self.source_cluster_id.clone(),
            settings: Some(self.settings.write()),
            state: self.state.write(),
            fences_source: self.fences_source,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            name: message.name,
            source_cluster_id: message.source_cluster_id,
            settings: required(message.settings, "settings")?,
            state: MirrorState::read(message.state)?,
            fences_source: message.fences_source,
        })
    }
}

impl Wire for MirrorTopic {
    type Message = message::MirrorTopic;

    fn write(&self) -> Self::Message {
        let failures = self.failures.iter().map(|(&partition, reason)| {
            write_failure(TopicPartition { topic: self.id, partition }, reason)
        });
        message::MirrorTopic {
            name: self.name.clone(),
            id: self.id.write(),
            mirror: self.mirror.clone(),
            source_cluster_id: self.source_cluster_id.clone(),
            source_id: self.source_id.write(),
            state: self.state.write(),
            failures: failures.collect(),
            stop_epoch: self.stop_epoch.0,
            end_sum: self.end_sum,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let failures = read_failures(message.failures)?.into_iter();
        Ok(Self {
            name: message.name,
            id: TopicId::read(message.id)?,
            mirror: message.mirror,
            source_cluster_id: message.source_cluster_id,
            source_id: TopicId::read(message.source_id)?,
            state: MirrorState::read(message.state)?,
            failures: failures.map(|(at, reason)| (at.partition, reason)).collect(),
            stop_epoch: LeaderEpoch(message.stop_epoch),
            end_sum: message.end_sum,
        })
    }
}

impl Wire for Cut {
    type Message = message::Cut;

    fn write(&self) -> Self::Message {
        let epochs = self.epochs.iter();
        message::Cut {
            partition: Some(self.partition.write()),
            offset: self.offset.0,
            old_end: self.old_end.0,
            epochs: epochs
                .map(|(epoch, start)| message::CutEpoch { epoch: epoch.0, start: start.0 })
                .collect(),
            leader_epoch: self.leader_epoch.0,
            saved_in: self.saved_in.clone(),
            records: self.records,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let epochs = message.epochs.iter();
        Ok(Self {
            partition: required(message.partition, "partition")?,
            offset: Offset(message.offset),
            old_end: EndOffset(message.old_end),
            epochs: epochs.map(|one| (LeaderEpoch(one.epoch), Offset(one.start))).collect(),
            leader_epoch: LeaderEpoch(message.leader_epoch),
            saved_in: message.saved_in,
            records: message.records,
        })
    }
}
