//! The strategies for `_id`.
//!
//! The original's generated ids are random, so a replay doubles its documents. Here they follow from the record's
//! position in Kafka.

use crate::documents::{ID, Parts};
use crate::projection::Projection;
use crate::settings::*;
use headwater_connector::{Finding, Record, Setting, Settings, SinkContext};
use md5::{Digest, Md5};
use mongodb::bson::oid::ObjectId;
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Bson, Uuid};

/// A record, and a digest of its connector and topic.
pub(crate) struct Position<'a> {
    pub record: &'a Record,
    pub topic_digest: [u8; 16],
}

impl Position<'_> {
    /// The topic's id tells it from an earlier topic of the same name. Two clusters may have connectors of one name.
    pub fn digest_topic(context: &SinkContext, topic: &str, topic_id: Option<&str>) -> [u8; 16] {
        let parts = [&*context.reader, &*context.name, topic, topic_id.unwrap_or_default()];
        Md5::digest(parts.join("\0")).into()
    }

    pub fn partition_and_offset(&self) -> (i32, i64) {
        self.record.origin.as_ref().map_or((0, 0), |it| (it.partition, it.offset))
    }

    /// The record's time in seconds, and its offset plus a number for its partition. So no two records of a
    /// partition share an id, and ids rise as generated ones do.
    pub fn object_id(&self) -> ObjectId {
        let (partition, offset) = self.partition_and_offset();
        let base = u128::from_be_bytes(self.digest(&[partition.into()])) as u64;
        let [a, b, c, d, e, f, g, h] = base.wrapping_add(offset.cast_unsigned()).to_be_bytes();
        let seconds = u32::try_from(self.record.timestamp.unwrap_or(0) / 1000).unwrap_or(0);
        ObjectId::from_parts(seconds, [a, b, c, d, e], [f, g, h])
    }

    /// It has the version and the variant of a random UUID.
    fn uuid(&self) -> Uuid {
        let (partition, offset) = self.partition_and_offset();
        let mut bytes =
            self.digest(&[partition.into(), offset, self.record.timestamp.unwrap_or(0)]);
        (bytes[6], bytes[8]) = ((bytes[6] & 0x0f) | 0x40, (bytes[8] & 0x3f) | 0x80);
        Uuid::from_bytes(bytes)
    }

    fn digest(&self, numbers: &[i64]) -> [u8; 16] {
        let mut digest = Md5::new_with_prefix(self.topic_digest);
        numbers.iter().for_each(|it| digest.update(it.to_be_bytes()));
        digest.finalize().into()
    }
}

pub(crate) enum Ids {
    ObjectId,
    Uuid { is_binary: bool },
    KafkaMetaData,
    FullKey,
    Provided { is_in_key: bool, is_uuid: bool },
    PartialKey(Projection),
    PartialValue(Projection),
}

impl Ids {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let partial = |[own_type, own_list, kind, list]: [Setting; 4]| {
            let either = |own, other| if settings.get(own).is_some() { own } else { other };
            let projection = Projection::new(
                settings.text(either(own_type, kind)),
                &settings.list(either(own_list, list)),
            );
            projection.ok_or_else(|| {
                Finding::new(own_type.name, "the id strategy needs AllowList or BlockList")
            })
        };
        let ids = match class_name(settings, ID_STRATEGY) {
            "BsonOidStrategy" => Self::ObjectId,
            "UuidStrategy" => Self::Uuid { is_binary: settings.text(UUID_FORMAT) == "binary" },
            "KafkaMetaDataStrategy" => Self::KafkaMetaData,
            "FullKeyStrategy" => Self::FullKey,
            "PartialKeyStrategy" => {
                Self::PartialKey(partial([ID_KEY_TYPE, ID_KEY_LIST, KEY_TYPE, KEY_LIST])?)
            }
            "PartialValueStrategy" => {
                Self::PartialValue(partial([ID_VALUE_TYPE, ID_VALUE_LIST, VALUE_TYPE, VALUE_LIST])?)
            }
            name => Self::Provided {
                is_in_key: name.contains("InKey"),
                is_uuid: name.starts_with("Uuid"),
            },
        };
        let unused: &[Setting] = match ids {
            Self::PartialKey(_) => &[ID_VALUE_LIST],
            Self::PartialValue(_) => &[ID_KEY_LIST],
            _ => &[ID_KEY_LIST, ID_VALUE_LIST],
        };
        match first_changed(settings, unused) {
            Some(name) => Err(Finding::new(
                name,
                "document.id.strategy does not use it: change one of the two",
            )),
            None => Ok(ids),
        }
    }

    /// No other record has the same id.
    pub fn is_derived(&self) -> bool {
        matches!(self, Self::ObjectId | Self::Uuid { .. })
    }

    pub fn is_from_key(&self) -> bool {
        matches!(self, Self::FullKey | Self::PartialKey(_) | Self::Provided { is_in_key: true, .. })
    }

    pub fn is_partial(&self) -> bool {
        matches!(self, Self::PartialKey(_) | Self::PartialValue(_))
    }

    pub fn generate(&self, parts: &mut Parts<'_>, position: &Position<'_>) -> Result<Bson, String> {
        Ok(match self {
            Self::ObjectId => position.object_id().into(),
            Self::Uuid { is_binary: true } => position.uuid().into(),
            Self::Uuid { is_binary: false } => position.uuid().to_string().into(),
            Self::KafkaMetaData => {
                let (partition, offset) = position.partition_and_offset();
                format!("{}#{partition}#{offset}", position.record.topic).into()
            }
            Self::FullKey => parts.key()?.clone().into(),
            Self::PartialKey(projection) => projection.copy(parts.key()?).into(),
            Self::PartialValue(projection) => projection.copy(parts.value()?).into(),
            Self::Provided { is_in_key, is_uuid } => {
                let (place, document) =
                    if *is_in_key { ("key", parts.key()?) } else { ("value", parts.value()?) };
                let id = document.get(ID).filter(|it| **it != Bson::Null);
                let id = id.ok_or_else(|| format!("the {place} has no _id"))?;
                if *is_uuid { uuid(id).ok_or("_id is not a UUID")? } else { id.clone() }
            }
        })
    }
}

fn uuid(id: &Bson) -> Option<Bson> {
    match id {
        Bson::Binary(it) if matches!(it.subtype, BinarySubtype::Uuid | BinarySubtype::UuidOld) => {
            Some(id.clone())
        }
        _ => Uuid::parse_str(id.as_str()?).ok().map(Bson::from),
    }
}
