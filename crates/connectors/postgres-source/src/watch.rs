//! Keeps a task from holding up its server. These checks run beside the task's work, so they also run while the
//! connector is paused or Kafka is slow.

use crate::slot;
use crate::task::Task;
use crate::wire::has_state;
use headwater_connector::Error;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The status warns when the slot holds so much of the log.
const HELD_BYTES_WARNING: u64 = 1 << 30;
/// The time between two checks of the server.
const SERVER_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two logins. Only a login notices a smart shutdown, which waits for the idle connection.
const LOGIN_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two checks of a snapshot's locks.
const LOCKS_INTERVAL: Duration = Duration::from_secs(1);
/// A snapshot blocks another session for no longer.
const BLOCKING_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Snapshot,
    Stream,
}

/// Shows the size of the slot, and ends the task when the server shuts down.
///
/// A server that shuts down waits until each stream has confirmed all of its log, or has disconnected. A task confirms
/// only the offset that Kafka has stored, so it must disconnect.
pub(crate) async fn server(task: &Task<'_>, phase: Phase) -> Result<Infallible, Error> {
    let mut next_login = Instant::now() + LOGIN_INTERVAL;
    loop {
        let check = async {
            if next_login <= Instant::now() {
                next_login = Instant::now() + LOGIN_INTERVAL;
                task.give_back(task.config.connect().await?);
            }
            show_slot(task).await
        };
        if let Err(error) = check.await {
            // A proxy may hide the shutdown behind a failed connection. The class 53 is a server without resources.
            let may_be_down = error.is_transient() && !has_state(&error, "53");
            if has_state(&error, "57P03") || (may_be_down && phase == Phase::Stream) {
                return Err(error);
            }
            tracing::debug!("the size of the slot is unknown: {error}");
        }
        sleep(SERVER_INTERVAL).await;
    }
}

async fn show_slot(task: &Task<'_>) -> Result<(), Error> {
    let (config, progress) = (task.config, task.context.progress());
    let mut wire = task.borrow().await?;
    let now = slot::server(&mut wire).await?.lsn;
    let slot = slot::find(&mut wire, config).await?;
    task.give_back(wire);
    let Some(slot) = slot else { return Ok(()) };
    let held = now.saturating_sub(slot.restart);
    progress.set("slot_bytes", held);
    progress.set("lag_bytes", now.saturating_sub(slot.confirmed));
    let warning = (held >= HELD_BYTES_WARNING).then(|| {
        format!(
            "the slot {} holds {} MiB of the log on the server's disk: look for a long transaction, a paused \
             connector or a slow Kafka",
            config.slot,
            held >> 20
        )
    });
    progress.set("warning", warning);
    Ok(())
}

/// Runs `work`, unless the server's process `pid` blocks another session. DDL waits for the lock of a reader, and all
/// later queries of that table wait behind the DDL.
pub(crate) async fn unless_blocking<T>(
    task: &Task<'_>,
    pid: u32,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let blocks = async {
        let mut first: Option<(String, Instant)> = None;
        loop {
            sleep(LOCKS_INTERVAL).await;
            match (blocked_table(task, pid).await, &first) {
                (Ok(Some(table)), Some((own, since))) if table == *own => {
                    if since.elapsed() >= BLOCKING_MAX {
                        return table;
                    }
                }
                (Ok(table), _) => first = table.map(|table| (table, Instant::now())),
                (Err(error), _) => tracing::debug!("the snapshot's locks are unknown: {error}"),
            }
        }
    };
    tokio::select! {
        outcome = work => outcome,
        table = blocks => Err(Error::transient(format!(
            "the snapshot has stopped reading {table}, because another session waits to lock that table: if this \
             repeats, postpone the DDL, or use snapshot.mode=no_data and send a signal for a snapshot"
        ))),
    }
}

async fn blocked_table(task: &Task<'_>, pid: u32) -> Result<Option<String>, Error> {
    let sql = format!(
        "select relation::regclass from pg_locks where case when locktype = 'relation' and not granted \
            then {pid} = any (pg_blocking_pids(pid)) end \
            and relation in (select relation from pg_locks where pid = {pid} and granted) \
        order by relation limit 1"
    );
    let mut wire = task.borrow().await?;
    let row = wire.query(&sql).await?.pop();
    task.give_back(wire);
    Ok(row.map(|row| row.text(0).to_owned()))
}
