//! Sources and sinks whose formats are chosen at run time. Streaming SQL uses them.

use super::{Place, Stream, Topology};
use crate::data::{Header, Item, RawRecord};
use crate::error::{BoxError, Flow, TaskError};
use crate::graph::{Node, Role, Step, step, wrong_type};
use crate::task::{Cx, Route};
use std::sync::Arc;

/// A record as its topic holds it, for [`Topology::raw_stream`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct SourceRecord<'a> {
    /// `None` stands for null.
    pub key: Option<&'a [u8]>,
    /// `None` stands for null.
    pub value: Option<&'a [u8]>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The headers, in their order.
    pub headers: &'a [Header],
    /// The partition of the topic.
    pub partition: i32,
    /// The offset in that partition.
    pub offset: i64,
}

/// Gives the time of a record before a task processes it, or -1 if the record is bad.
pub type RawTime = Arc<dyn Fn(RawRecord<'_>) -> i64 + Send + Sync>;

/// A record that a sink's closure fills. It begins without a key and a value.
#[non_exhaustive]
pub struct Draft<'a> {
    /// The key, if `has_key`.
    pub key: &'a mut Vec<u8>,
    /// The value, if `has_value`.
    pub value: &'a mut Vec<u8>,
    /// Whether the key is not null.
    pub has_key: bool,
    /// Whether the value is not null.
    pub has_value: bool,
    /// So many bytes at the key's end do not count for the partition.
    pub suffix_bytes: usize,
    /// Milliseconds since 1970. It begins as the time of the input.
    pub timestamp: i64,
    /// Whether a record without a key keeps the number of its partition, and so its order.
    pub keeps_partition: bool,
}

impl<'a> Draft<'a> {
    #[inline]
    fn new(key: &'a mut Vec<u8>, value: &'a mut Vec<u8>, timestamp: i64) -> Self {
        Self {
            key,
            value,
            has_key: false,
            has_value: false,
            suffix_bytes: 0,
            timestamp,
            keeps_partition: false,
        }
    }

    #[inline]
    fn send(&self, cx: &mut Cx<'_>, topic: usize) {
        let key = self.has_key.then_some(self.key.as_slice());
        let value = self.has_value.then_some(self.value.as_slice());
        let keyless =
            if self.keeps_partition { Route::Own(cx.state.partition) } else { Route::Any };
        let route = route(key, self.suffix_bytes).unwrap_or(keyless);
        cx.at(self.timestamp).send_to(topic, route, key, value);
    }
}

impl Topology {
    /// Sets a separate rule for records that a topic rejects. `Ok` skips the record.
    /// `Err` stops the application, and its text tells the user how to skip such records.
    pub fn on_rejected(
        &mut self,
        rule: impl Fn(&TaskError) -> Result<(), &'static str> + Send + Sync + 'static,
    ) {
        self.0.graph().on_rejected = Some(Arc::new(rule));
    }

    /// Reads a topic with a closure, for a format that is known only at run time or depends on a header.
    ///
    /// `read` gives a key and a value. With `None` the record is dropped, counted and logged. An error follows the
    /// topology's [rule](crate::OnError). No other source may read the topic.
    ///
    /// As after [`map`](Stream::map), a later operator with state repartitions the records. If the keys keep their
    /// bytes, [`assume_partitioned`](Stream::assume_partitioned) avoids that.
    ///
    /// ```
    /// use headwater_streams::{TestDriver, Topology};
    ///
    /// let mut app = Topology::new("app");
    /// let lines = app.raw_stream("lines", |record| {
    ///     let Some(bytes) = record.value else { return Ok(None) };
    ///     Ok(Some((record.offset, str::from_utf8(bytes)?.to_owned())))
    /// });
    /// lines.to("numbered");
    ///
    /// let mut driver = TestDriver::new(&app)?;
    /// driver.send("lines", (), (), 1_000)?;
    /// driver.send("lines", (), "hello", 2_000)?;
    /// let read = driver.read::<i64, String>("numbered")?;
    /// assert_eq!((read.len(), read[0].key, read[0].timestamp), (1, 1, 2_000));
    /// # Ok::<(), headwater_streams::BoxError>(())
    /// ```
    pub fn raw_stream<K: Item, V: Item>(
        &mut self,
        topic: &str,
        read: impl Fn(SourceRecord<'_>) -> Result<Option<(K, V)>, BoxError> + Send + Sync + 'static,
    ) -> Stream<K, V> {
        let source = self.raw_source(topic, None, move |record, partition, offset| {
            let RawRecord { key, value, timestamp, headers } = record;
            let pair = read(SourceRecord { key, value, timestamp, headers, partition, offset })?;
            Ok(pair.map(|(key, value)| (key, value, timestamp)))
        });
        Stream::rekeyed(source.place)
    }

    /// Reads a topic. `read` gets a record with its partition and offset, and gives a key, a value
    /// and a timestamp, or `None` to drop the record.
    pub fn raw_source<K: Item, V: Item>(
        &mut self,
        topic: &str,
        time: Option<RawTime>,
        read: impl Fn(RawRecord<'_>, i32, i64) -> Result<Option<(K, V, i64)>, BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Stream<K, V> {
        let step = step(move |cx, ()| {
            let found = read(cx.origin.record, cx.state.partition, cx.origin.offset);
            let Some((key, value, time)) = found.map_err(TaskError::returned)? else {
                return cx.drop_record();
            };
            cx.accept(time)?;
            cx.forward((key, value))
        });
        let mut node = Node::new("", step);
        if let Some(time) = time {
            node.extract = Some(Arc::new(move |_, _, record| Ok(time(record))));
        }
        Stream::new(self.source(topic, node))
    }

    /// Offers each record of a [raw source](Self::raw_source) to `write` before the source's operators get it.
    ///
    /// `write` gives true if it has filled a record for `sink`, and false if the record has no result. With `None` the
    /// operators get the record. Each task has its own `S`. After [`to_raw_in_order`](Stream::to_raw_in_order), the filled
    /// record also passes through that repartition topic.
    pub fn shortcut<S: Default + Send + 'static>(
        &mut self,
        source: &str,
        sink: &str,
        write: impl Fn(&mut S, SourceRecord<'_>, &mut Draft<'_>) -> Option<bool> + Send + Sync + 'static,
    ) {
        let mut graph = self.0.graph();
        let (role, sink) = (Role::Source(graph.external_topic(source)), graph.external_topic(sink));
        let writer = graph.nodes.iter().find(|node| node.role == Role::Sink(sink));
        let sink = match writer.and_then(|node| graph.nodes.get(*node.parents.first()?)) {
            Some(Node { role: Role::Source(between), fed_by: Some(_), .. }) => *between,
            _ => sink,
        };
        let Some(node) = graph.nodes.iter_mut().find(|node| node.role == role) else { return };
        let Some(operators) = node.step.take() else { return };
        node.step = Some(Arc::new(move |cx, input| {
            let is_done = cx.with_buffers(|cx, [key, value]| -> Flow<bool> {
                let mut draft = Draft::new(key, value, cx.time);
                let (partition, offset) = (cx.state.partition, cx.origin.offset);
                let RawRecord { key, value, timestamp, headers } = cx.origin.record;
                let record = SourceRecord { key, value, timestamp, headers, partition, offset };
                let own = cx.slot().get_or_insert_with(|| Box::new(S::default()));
                let own = own.downcast_mut().ok_or_else(wrong_type)?;
                let Some(has_result) = write(own, record, &mut draft) else { return Ok(false) };
                cx.accept(timestamp)?;
                cx.state.shortcuts += 1;
                if has_result {
                    draft.send(cx, sink);
                }
                Ok(true)
            })?;
            if is_done { Ok(()) } else { operators(cx, input) }
        }));
    }
}

impl<K: Item, V: Item> Stream<K, V> {
    /// Writes to a topic. `write` fills the record, or gives false to drop it.
    pub fn to_raw(
        &self,
        topic: &str,
        write: impl Fn(K, V, &mut Draft<'_>) -> Result<bool, BoxError> + Send + Sync + 'static,
    ) {
        let topic = self.place.graph().external_topic(topic);
        self.place.sink(topic, send_draft(topic, write));
    }

    /// As [`to_raw`](Self::to_raw), but each partition gets its records in the order of event time.
    ///
    /// They pass through the topic `APP-NAME-repartition`, whose readers merge them by their watermarks.
    /// `partitions` is the count of `topic`, so that each of its partitions has one writer.
    /// `sets_time` says that `write` can change the timestamp.
    pub fn to_raw_in_order(
        &self,
        topic: &str,
        name: &str,
        partitions: i32,
        suffix_bytes: usize,
        sets_time: bool,
        write: impl Fn(K, V, &mut Draft<'_>) -> Result<bool, BoxError> + Send + Sync + 'static,
    ) {
        let name = format!("{name}-repartition");
        let between = self.place.repartition_topic(&name, Some(partitions));
        let read = step(|cx, ()| {
            cx.accept(cx.time)?;
            cx.forward(())
        });
        let source = self.place.through(
            between,
            Node { sets_time, ..Node::new(format!("{name}-sink"), send_draft(between, write)) },
            Node::new(format!("{name}-source"), read),
        );
        let topic = self.place.graph().external_topic(topic);
        let copy = step(move |cx, ()| {
            let RawRecord { key, value, .. } = cx.origin.record;
            let route = route(key, suffix_bytes).unwrap_or(Route::Own(cx.state.partition));
            cx.send_to(topic, route, key, value);
            Ok(())
        });
        source.sink(topic, copy);
    }
}

impl Place {
    fn sink(&self, topic: usize, step: Step) {
        self.child(Node { role: Role::Sink(topic), ..Node::new(self.name("KSTREAM-SINK"), step) });
    }
}

fn send_draft<K: Item, V: Item>(
    topic: usize,
    write: impl Fn(K, V, &mut Draft<'_>) -> Result<bool, BoxError> + Send + Sync + 'static,
) -> Step {
    step(move |cx, pair: (K, V)| {
        cx.with_buffers(|cx, [key, value]| {
            let mut draft = Draft::new(key, value, cx.time);
            if !write(pair.0, pair.1, &mut draft).map_err(TaskError::returned)? {
                return cx.drop_record();
            }
            draft.send(cx, topic);
            Ok(())
        })
    })
}

fn route(key: Option<&[u8]>, suffix_bytes: usize) -> Option<Route<'_>> {
    key.and_then(|key| key.get(..key.len().saturating_sub(suffix_bytes))).map(Route::Key)
}
