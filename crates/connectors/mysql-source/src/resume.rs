//! Checks that a server's log continues a stored position, and opens it there.

use crate::log::Log;
use crate::position::{FILE_START, Place, Position};
use crate::server;
use crate::task::Task;
use headwater_connector::Error;
use headwater_mysql::{LOG_UNREADABLE, Session};

impl Task<'_> {
    async fn file_created(&self, place: &Place) -> Result<Option<u64>, Error> {
        let start = Place { file: place.file.clone(), pos: FILE_START };
        Ok(Log::peek(self.config, &self.server, &start, None).await?.file_created)
    }

    /// Adds the fact by which a later task can tell that the log was reset.
    pub(crate) async fn stamp(&self, position: Position) -> Result<Position, Error> {
        Ok(Position { file_created: self.file_created(&position.place).await?, ..position })
    }

    /// Opens the log at `position`. The inner error tells why this server cannot send all that follows it.
    pub(crate) async fn resume(
        &self,
        session: &mut Session,
        position: &mut Position,
    ) -> Result<Result<Log, String>, Error> {
        if let Some(gap) = self.find_gap(session, position).await? {
            return Ok(Err(gap));
        }
        let Position { place, gtids, .. } = &*position;
        match Log::follow(self.config, &self.server, place, gtids.as_ref()).await {
            Err(fault) if fault.code == LOG_UNREADABLE => Ok(Err(format!(
                "the binary log no longer has all that follows {place}, and {}",
                fault.error
            ))),
            outcome => Ok(Ok(outcome?)),
        }
    }

    async fn find_gap(
        &self,
        session: &mut Session,
        position: &mut Position,
    ) -> Result<Option<String>, Error> {
        let is_same = position.server.as_ref().map(|it| *it == self.server.identity);
        position
            .gtids
            .take_if(|it| !self.server.has_gtids() && (is_same == Some(true) || it.is_empty()));
        let Position { place, gtids, unfinished, file_created, .. } = &*position;
        if let Some(gtids) = gtids.as_ref().filter(|it| is_same != Some(true) && !it.is_empty()) {
            let all = self.server.end(session).await?.gtids.unwrap_or_default();
            let Some(lacking) =
                std::iter::once(gtids).chain(unfinished).find(|it| !all.contains(it))
            else {
                return Ok(None);
            };
            let fact = format!("the server lacks some of the transactions {lacking}");
            if self.server.has_gtids() && self.server.is_replicating(session).await? {
                return Err(Error::transient(format!(
                    "{fact}; it is a replica, so the task waits until it has applied them"
                )));
            }
            return Ok(Some(format!(
                "{fact}, so it is another server, a failover has lost them, or its log was reset"
            )));
        }
        if is_same == Some(false) {
            return Ok(Some(format!("the offset {place} belongs to another server")));
        }
        let files = server::files(session).await?;
        let is_reset = match files.iter().find(|it| it.file == place.file) {
            Some(end) if end.pos < place.pos => true,
            Some(_) => file_created.is_some() && *file_created != self.file_created(place).await?,
            None => files.last().is_none_or(|end| end.rank() < place.rank()),
        };
        Ok(is_reset
            .then(|| format!("the binary log was reset, cut or restored since the offset {place}")))
    }
}
