//! The bounds of the proxy, and the defaults of those that settings change. `headwater-http` bounds bodies and connections.

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

/// The records of one request, and the headers of one record.
pub(crate) const ITEMS_MAX: usize = 50_000;
/// The body of a request that produces nothing.
pub(crate) const PLAIN_BODY_BYTES_MAX: usize = 1 << 20;
/// The JSON of one key or value that has a schema. Its parsed tree is many times larger.
pub(crate) const SCHEMA_DATA_BYTES_MAX: usize = 8 << 20;
/// The encoded records of one request. The defaults of a schema can make them larger than the body.
pub(crate) const ENCODED_BYTES_MAX: usize = 64 << 20;
/// An error may quote its input, and a request may have an error for each record.
pub(crate) const MESSAGE_BYTES_MAX: usize = 600;
/// Kafka's limit for a topic. It also holds for groups and consumer instances.
pub(crate) const NAME_BYTES_MAX: usize = 249;
/// The topics or partitions that one request gives to a consumer instance.
pub(crate) const SOURCES_MAX: usize = 10_000;

/// The cache of encoders is emptied beyond this count, or beyond this estimate of their schemas' memory.
pub(crate) const ENCODERS_MAX: usize = 1_000;
pub(crate) const ENCODER_BYTES_MAX: usize = 192 << 20;
/// After this time the proxy asks the registry again, because a subject may have been deleted.
pub(crate) const ENCODER_AGE_MAX: Duration = Duration::from_secs(60);
/// The same for a subject's latest schema. Data that does not fit it makes the proxy ask at once.
pub(crate) const LATEST_AGE_MAX: Duration = Duration::from_secs(1);
/// A request waits so long for the renewal of an encoder, and then takes the old one.
pub(crate) const RENEWAL_WAIT: Duration = Duration::from_secs(5);
/// The time from a failed renewal to the next attempt.
pub(crate) const RENEWAL_PAUSE: Duration = Duration::from_secs(15);

/// The cache of the schemas' subjects is emptied beyond this count.
pub(crate) const SCHEMAS_MAX: usize = 10_000;
/// That cache has no entry for a longer subject, because a request can name any subject.
pub(crate) const CACHED_SUBJECT_BYTES_MAX: usize = 1 << 10;

/// A long request reads its caller's permissions again after this time.
pub(crate) const PERMISSIONS_AGE_MAX: Duration = Duration::from_secs(1);

/// The time for a broker to create a topic on its first use, or to tell a quiet stream about its topic.
pub(crate) const TOPIC_WAIT: Duration = Duration::from_secs(3);

/// The defaults of `consumer.instances.max` and `stream.readers.max`.
pub(crate) const INSTANCES_MAX: usize = 256;
pub(crate) const READERS_MAX: u16 = 64;
/// The default of `consumer.fetch.max.bytes`.
pub(crate) const PREFETCH_BYTES: usize = 2 << 20;
/// Under a memory limit, instances and streams still fetch so many bytes ahead.
pub(crate) const PREFETCH_BYTES_MIN: usize = 256 << 10;
/// The buffers of an instance or a stream with that much.
pub(crate) const CONSUMER_BYTES: usize = 2 * PREFETCH_BYTES_MIN;
/// Under a memory limit, the answers of all instances fit the budget for connections, but each may have this size.
pub(crate) const ANSWER_BYTES_MIN: usize = 256 << 10;
/// The default of `consumer.request.max.bytes`.
pub(crate) const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The longest wait for records. It ends before the default of `request.handler.timeout.ms`.
pub(crate) const FETCH_WAIT_MAX: Duration = Duration::from_secs(60);
/// A request that has records waits so long for further ones.
pub(crate) const GATHER_WAIT: Duration = Duration::from_millis(10);
pub(crate) const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);

/// A stream hands its text to the connection in pieces of about this size.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// A quiet stream sends a sign of life, so that proxies keep it and a dead client frees its place.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// An event's id names all partitions. With more partitions only the last event of each piece has an id.
pub(crate) const PARTITIONS_IN_EACH_ID_MAX: usize = 32;

/// The time for consumers to leave their groups, and for the producer to send its rest.
pub(crate) const STOP_TIME_MAX: Duration = Duration::from_secs(5);

/// A JSON array whose parser gives up beyond [`ITEMS_MAX`].
pub(crate) struct Bounded<T>(pub Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Bounded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Items(PhantomData))
    }
}

struct Items<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Items<T> {
    type Value = Bounded<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Bounded<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element()? {
            if items.len() == ITEMS_MAX {
                return Err(Error::custom(format_args!(
                    "an array has more than {ITEMS_MAX} items"
                )));
            }
            items.push(item);
        }
        Ok(Bounded(items))
    }
}
