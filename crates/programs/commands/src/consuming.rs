//! Shared by the commands that read records.

use crate::client_settings::ClientSettings;
use crate::exit::{Failure, Failures};
use crate::outages;
use clap::{Args, ValueEnum};
use headwater_consumer::{Consumer, Isolation};
use headwater_service::Signals;

/// The choice of the records of transactions.
#[derive(Debug, Default, Args)]
pub struct IsolationOption {
    /// With read_uncommitted, also read the records of open and aborted transactions [default: the client setting
    /// isolation.level, or read_committed]
    #[arg(long, value_name = "LEVEL", ignore_case = true)]
    isolation_level: Option<Level>,

    /// The same as --isolation-level read_committed
    #[arg(long, conflicts_with = "isolation_level")]
    read_committed: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Level {
    ReadCommitted,
    ReadUncommitted,
}

impl IsolationOption {
    /// The level of the options, or else that of the client settings.
    ///
    /// # Errors
    /// The setting names no level.
    pub fn or_setting(&self, file: &ClientSettings) -> Result<Isolation, Failure> {
        let level = match (self.isolation_level, file.get("isolation.level")) {
            (Some(level), _) => level,
            (None, Some(text)) if !self.read_committed => {
                Level::from_str(text, true).map_err(|_| {
                    Failure::usage("isolation.level must be read_committed or read_uncommitted")
                })?
            }
            (None, _) => Level::ReadCommitted,
        };
        Ok(match level {
            Level::ReadCommitted => Isolation::ReadCommitted,
            Level::ReadUncommitted => Isolation::ReadUncommitted,
        })
    }
}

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
