//! Shared by the commands that read records.

use crate::exit::{Failure, Failures};
use crate::outages;
use headwater_consumer::Consumer;
use headwater_service::Signals;

/// Has the group take the offsets, and leaves it. A signal ends the wait for that.
///
/// # Errors
/// The offsets were not committed, or the group had not answered before the signal.
pub async fn close(consumer: Consumer, signals: &mut Signals) -> Result<(), Failures> {
    tokio::select! {
        closed = consumer.close() => closed.map_err(Failures::from),
        () = outages::report_end("the group to take the offsets") => Ok(()),
        () = signals.next() => Err(Failure::failed("ended before the group had answered").into()),
    }
}
