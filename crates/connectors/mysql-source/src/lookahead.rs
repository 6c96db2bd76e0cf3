//! Finds the definitions of tables at a position for which none are stored.
//!
//! The catalog may be newer than that position. So this reads the log up to the time of the catalog's answer, and
//! undoes the DDL between the two. A table stays unknown if that is not possible.

use crate::catalog;
use crate::event::Event;
use crate::gtid::GtidSet;
use crate::log::{Log, ended};
use crate::name::Name;
use crate::position::{Place, Position};
use crate::schema::Schema;
use crate::server;
use crate::sql::{Creation, Ddl, Statement};
use crate::task::Task;
use headwater_connector::{Error, Json};
use headwater_mysql::Session;
use std::collections::{BTreeSet, VecDeque};

/// The server ends a read at the events that it has synced, which may be a moment behind the end of its log.
const READS_MAX: usize = 5;
/// The name of the progress in a task's status.
pub(crate) const STATUS: &str = "lookahead";

#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    /// All tables at a task's start. The position may be that of another server.
    All(&'a Position),
    /// One table at a place in this server's log, after these transactions.
    Table(&'a Name, &'a Place, Option<&'a GtidSet>),
}

#[derive(Default)]
pub(crate) struct Lookahead {
    /// The DDL between the stream and `scanned`, each with the rank of its end.
    ddl: VecDeque<(u128, Ddl)>,
    scanned: Option<Place>,
}

impl Lookahead {
    pub(crate) async fn read(
        &mut self,
        task: &Task<'_>,
        session: &mut Session,
        wanted: Wanted<'_>,
    ) -> Result<Schema, Error> {
        if let Wanted::Table(_, place, _) = wanted {
            self.pass(place);
        }
        let before = server::log_end(session).await?;
        self.scan(task, wanted, &before).await?;
        if !self.ddl.is_empty() {
            task.server.await_commits(task.config, session).await?;
        }
        let mut schema = match wanted {
            Wanted::All(_) => catalog::schema(task, session).await?,
            Wanted::Table(name, ..) => {
                catalog::define(task, session, &Vec::from_iter(&self.later_names(name))).await?
            }
        };
        self.scan(task, wanted, &server::log_end(session).await?).await?;
        for (rank, ddl) in self.ddl.iter().rev() {
            // The catalog may have answered before or after DDL that ran meanwhile.
            if *rank > before.rank() { schema.distrust(ddl) } else { schema.undo(ddl) }
        }
        Ok(schema)
    }

    /// The names that a table may have in the catalog, after the DDL ahead.
    fn later_names(&self, name: &Name) -> BTreeSet<Name> {
        let mut all = BTreeSet::from([name.clone()]);
        for (_, ddl) in self.ddl.iter().filter(|it| matches!(it.1, Ddl::Alter(..) | Ddl::Rename(_)))
        {
            let names = ddl.names();
            if names.iter().any(|it| all.contains(it)) {
                all.extend(names);
            }
        }
        all
    }

    /// The stream has reached `place`.
    pub(crate) fn pass(&mut self, place: &Place) {
        self.ddl.drain(..self.ddl.partition_point(|it| it.0 <= place.rank()));
        self.scanned.take_if(|it| it.rank() < place.rank());
    }

    /// Whether DDL ahead changes or removes a table that the connector reads.
    pub(crate) fn has_changes(&self, task: &Task<'_>) -> bool {
        let changes = self.ddl.iter().filter(|it| !matches!(it.1, Ddl::Create { .. }));
        changes.flat_map(|it| it.1.names()).any(|it| task.config.reads(&it))
    }

    async fn scan(
        &mut self,
        task: &Task<'_>,
        wanted: Wanted<'_>,
        end: &Place,
    ) -> Result<(), Error> {
        let (config, server) = (task.config, &task.server);
        let (start, start_gtids, done) = match wanted {
            Wanted::All(it) => (&it.place, it.gtids.as_ref(), it.gtids.as_ref()),
            Wanted::Table(_, place, done) => (place, None, done),
        };
        // After a failover, MySQL's log may have transactions of the offset among later ones.
        let done = done.filter(|_| !server.is_mariadb);
        for _ in 0..READS_MAX {
            let (place, gtids) =
                self.scanned.as_ref().map_or((start, start_gtids), |it| (it, None));
            if gtids.is_none() && place.rank() >= end.rank() {
                task.context.progress().set(STATUS, Json::Null);
                return Ok(());
            }
            let (mut log, mut is_done) = (Log::peek(config, server, place, gtids).await?, false);
            // Until the first transaction, the server may still be skipping those of `gtids`.
            let mut has_begun = gtids.is_none();
            while log.place.rank() < end.rank()
                && let Some(entry) = log.next_in_time(config, &task.charsets).await?
            {
                match entry.event {
                    Event::Group { gtid, .. } => {
                        has_begun = true;
                        is_done = done.zip(gtid).is_some_and(|(all, it)| all.contains(&it.into()));
                    }
                    Event::Format => {
                        task.context.progress().set(STATUS, format!("{} of {end}", log.place));
                    }
                    Event::Query(query) if !is_done => {
                        if let Statement::Ddl(ddl) = query.statement {
                            self.ddl.push_back((log.place.rank(), without_columns(ddl)));
                        }
                    }
                    _ => {}
                }
            }
            self.scanned = Some(log.place).filter(|it| has_begun || it.rank() >= end.rank());
        }
        Err(ended())
    }
}

/// Undoing a `CREATE` needs only its name, and a log may have very many of them.
fn without_columns(mut ddl: Ddl) -> Ddl {
    if let Ddl::Create { creation, .. } = &mut ddl {
        *creation = Creation::Clauses(Vec::new());
    }
    ddl
}
