//! A producer that serializes typed keys and values for one topic.

use super::{Delivery, Producer};
use crate::core::{ProduceError, Record};
use headwater_client::typed::{Encoded, Part, Serialize};
use std::marker::PhantomData;
use std::sync::Arc;

/// A [`Producer`] for one topic, with typed keys and values. Clones share the same producer.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_producer::{Producer, ProducerConfig, TypedProducer};
///
/// let producer = Producer::new(ProducerConfig::new("localhost:9092"))?;
/// let payments: TypedProducer<str, i64> = producer.topic("payments");
/// payments.send("customer-7", &995).await?.await?;
/// # Ok(())
/// # }
/// ```
///
/// With the feature `json` a value can be whatever serde can write:
///
/// ```no_run
/// # #[cfg(feature = "json")]
/// # async fn example(producer: headwater_producer::Producer) -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_producer::{Json, TypedProducer};
///
/// #[derive(serde::Serialize)]
/// struct Order {
///     article: String,
///     count: u32,
/// }
///
/// let orders: TypedProducer<str, Json<Order>> = producer.topic("orders");
/// let order = Order { article: "paper".to_owned(), count: 3 };
/// orders.send("customer-7", &Json(order)).await?.await?;
/// # Ok(())
/// # }
/// ```
pub struct TypedProducer<K: ?Sized, V: ?Sized> {
    producer: Producer,
    topic: Arc<str>,
    types: PhantomData<fn(&K, &V)>,
}

impl Producer {
    /// Returns a handle to this producer that sends typed keys and values to one topic.
    pub fn topic<K, V>(&self, name: impl Into<Arc<str>>) -> TypedProducer<K, V>
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        TypedProducer { producer: self.clone(), topic: name.into(), types: PhantomData }
    }
}

impl<K: Serialize + ?Sized, V: Serialize + ?Sized> TypedProducer<K, V> {
    /// Serializes and queues a record, see [`Producer::send`].
    ///
    /// Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// The record was not accepted.
    pub async fn send(&self, key: &K, value: &V) -> Result<Delivery, ProduceError> {
        self.send_with(Record::default(), key, value).await
    }

    /// Like `send`, but takes the headers, timestamp and partition from a [`Record`], whose topic, key and value are
    /// ignored.
    ///
    /// Cancel-safe: if dropped early, the record is not accepted.
    ///
    /// # Errors
    /// The record was not accepted.
    pub async fn send_with(
        &self,
        record: Record<'_>,
        key: &K,
        value: &V,
    ) -> Result<Delivery, ProduceError> {
        let key = self.map_format_error(Part::Key, key.serialize())?;
        let value = self.map_format_error(Part::Value, value.serialize())?;
        let (key, value) = (key.as_bytes(), value.as_bytes());
        self.producer.send(Record { topic: &self.topic, key, value, ..record }).await
    }

    fn map_format_error<'a>(
        &self,
        part: Part,
        written: Result<Encoded<'a>, headwater_client::typed::FormatError>,
    ) -> Result<Encoded<'a>, ProduceError> {
        let topic = || self.topic.to_string();
        written.map_err(|cause| ProduceError::Format { topic: topic(), part, cause })
    }
}

impl<K: ?Sized, V: ?Sized> Clone for TypedProducer<K, V> {
    fn clone(&self) -> Self {
        Self { producer: self.producer.clone(), topic: Arc::clone(&self.topic), types: PhantomData }
    }
}

impl<K: ?Sized, V: ?Sized> std::fmt::Debug for TypedProducer<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TypedProducer").field("topic", &self.topic).finish_non_exhaustive()
    }
}
