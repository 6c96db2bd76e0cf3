//! Opens the connector's sessions.

use crate::settings::Config;
use crate::task::Task;
use headwater_mysql::{Fault, Session};

/// The server waits so long for a connector that Kafka holds back, and for the next query.
const PATIENCE_SECONDS: u32 = 86_400;

impl Config {
    pub(crate) async fn connect(&self) -> Result<Session, Fault> {
        let mut session = Session::open(&self.target, self.query_timeout).await?;
        for statement in self.setup() {
            session.query(&statement).await?;
        }
        Ok(session)
    }

    /// The statements that each new connection runs.
    pub(crate) fn setup(&self) -> Vec<String> {
        // A default of the server must not pad texts, hide rows, or keep a transaction open.
        let setup = format!(
            "set names utf8mb4, time_zone = '+00:00', autocommit = 1, sql_select_limit = {}, \
             sql_mode = replace(@@sql_mode, 'PAD_CHAR_TO_FULL_LENGTH', ''), lock_wait_timeout = {}, \
             net_write_timeout = {PATIENCE_SECONDS}, wait_timeout = {PATIENCE_SECONDS}",
            u64::MAX,
            self.lock_seconds
        );
        self.statements.iter().cloned().chain([setup]).collect()
    }
}

/// A connection for short queries between long pauses.
#[derive(Default)]
pub(crate) struct Spare(Option<Session>);

impl Spare {
    pub(crate) async fn get(&mut self, task: &Task<'_>) -> Result<&mut Session, Fault> {
        if let Some(mut session) = self.0.take()
            && session.query("do 0").await.is_ok()
        {
            return Ok(self.0.insert(session));
        }
        Ok(self.0.insert(task.connect().await?))
    }
}
