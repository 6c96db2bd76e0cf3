//! Processors that merge their input between two commits, and a topic that brings them several streams. SQL views use them.

use super::processor::lend;
use super::topology::read;
use super::{Context, Processor, StoreId, Stream};
use crate::data::{Data, Item, encode};
use crate::error::BoxError;
use crate::graph::{Node, Role, step};
use crate::task::Route;

/// A processor that keeps input in its fields. It reports their size with [`Context::set_buffered`].
pub trait Buffered<K, V>: Processor<K, V> {
    /// Processes all that is buffered. The task calls it before a commit, and when its record cache is full.
    fn flush(&mut self, context: &mut Context<'_, Self::Key, Self::Value>) -> Result<(), BoxError>;
}

impl<K, V> Context<'_, K, V> {
    /// Counts the processor's buffer as a part of the record cache, until its next [`Buffered::flush`].
    pub fn set_buffered(&mut self, bytes: usize) {
        self.cx.set_buffered(bytes);
    }

    /// While a processor is busy, its task takes no input, and flushes it again whenever the producer has room. The
    /// task may commit meanwhile, so the unfinished work must be in a store.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.cx.set_busy(is_busy);
    }
}

impl<K: Item, V: Item> Stream<K, V> {
    /// As [`process`](Self::process). Earlier processors are flushed first.
    pub fn process_buffered<P: Buffered<K, V>>(
        &self,
        name: &str,
        stores: &[StoreId],
        make: impl Fn() -> P + Send + Sync + 'static,
    ) -> Stream<P::Key, P::Value> {
        let results = self.process(name, stores, make);
        let flush = step(|cx, ()| lend(cx, P::flush));
        results.place.graph().nodes[results.place.node].flush = Some(flush);
        results
    }
}

impl<V: Data> Stream<i32, V> {
    /// Moves each record of this stream and the others to the partition that its key names, through the one topic
    /// `APP-NAME-repartition`. Only the records of each upstream task keep their order, so no reader waits for a
    /// watermark. No rule skips a record that the topic rejects.
    pub fn shuffle(&self, others: &[Self], name: &str, partitions: i32) -> Self {
        let name = format!("{name}-repartition");
        let topic = self.place.repartition_topic(&name, Some(partitions));
        let write = step(move |cx, (partition, value): (i32, V)| {
            let (key, value) = (encode(&partition)?, encode(&value)?);
            cx.send_change(topic, Route::Partition(partition), key.as_bytes(), value.as_bytes());
            Ok(())
        });
        let sink = |number: usize| Node::new(format!("{name}-sink-{number}"), write.clone());
        for (index, other) in others.iter().enumerate() {
            self.place
                .adopt(&other.place)
                .child(Node { role: Role::Sink(topic), ..sink(index + 2) });
        }
        let source = Node::new(format!("{name}-source"), read::<i32, V>(None));
        Self::new(self.place.through(topic, sink(1), Node { is_unordered: true, ..source }))
    }
}
