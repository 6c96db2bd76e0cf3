//! The futures that the list of 0.1.1 lacks stay `Send`. This file only has to compile.

use headwater_consumer::{Checkpoint, Consumer, ShareConsumer, TypedConsumer, WorkOptions};
use headwater_producer::{Producer, TransactionalProducer};
use std::future::Ready;

fn any<T>() -> T {
    unreachable!()
}

fn is_send(_: impl Future + Send) {}

fn futures() {
    is_send(Consumer::poll_event(any()));
    is_send(Consumer::shutdown(any(), any()));
    is_send(Consumer::work(any(), any::<WorkOptions>(), |_| async { Ok(()) }, any::<Ready<()>>()));
    is_send(TypedConsumer::<String, String>::shutdown(any(), any()));
    is_send(Checkpoint::divergence(any(), any(), any()));
    is_send(ShareConsumer::poll(any()));
    is_send(ShareConsumer::poll_as::<String, String>(any()));
    is_send(ShareConsumer::commit(any()));
    is_send(ShareConsumer::close(any()));
    is_send(ShareConsumer::shutdown(any(), any()));
    is_send(ShareConsumer::work(any(), any(), |_| async { Ok(()) }, any::<Ready<()>>()));
    is_send(Producer::shutdown(any(), any()));
    is_send(TransactionalProducer::shutdown(any(), any()));
}
