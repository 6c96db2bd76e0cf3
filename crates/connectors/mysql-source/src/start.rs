//! One run of the connector: it finds its position, takes a snapshot if it must, and starts the stream.

use crate::catalog::{self, Listed};
use crate::cell::Cell;
use crate::chunks::Chunks;
use crate::gaps::Gaps;
use crate::layout::Layout;
use crate::name::Name;
use crate::position::{FILE_START, Place, Position};
use crate::settings::{Config, SnapshotMode};
use crate::snapshot::View;
use crate::store::Carry;
use crate::tables::Tables;
use crate::task::Task;
use crate::{cascades, lookahead, masks, permissions, server, stream};
use headwater_connector::{Error, Json, SourceContext};
use headwater_debezium::envelope::now_nanos;
use headwater_debezium::incremental::Incremental;
use headwater_mysql::Session;
use tokio::time::sleep;

use SnapshotMode::{Always, Initial, InitialOnly, Never, Recovery, WhenNeeded};

/// A first start takes a new position so many times while DDL changes captured tables.
const STARTS_MAX: usize = 3;
/// The warning about a takeover names no more columns.
const NAMED_COLUMNS_MAX: usize = 10;

struct Start<'a> {
    task: &'a Task<'a>,
    session: Session,
    tables: Tables,
    incremental: Incremental<Vec<Cell>>,
    gaps: Gaps,
}

pub(crate) async fn run(config: &Config, context: &dyn SourceContext) -> Result<(), Error> {
    let (mode, offset) = (config.snapshot, context.offset(&config.partition()).await?);
    let mut stored = offset.as_ref().map(Position::parse).transpose()?;
    let mut incremental = Incremental::new(&config.signals, offset.as_ref())?;
    for fact in ["snapshot", "table_warnings", "lag_ms", lookahead::STATUS] {
        context.progress().set(fact, Json::Null);
    }
    if mode == InitialOnly && stored.take().is_some_and(|it| !it.is_in_snapshot) {
        return Ok(());
    }
    let mut session = config.connect().await?;
    let task = &Task::new(config, context, &mut session).await?;
    let listed = catalog::tables(&mut session, config).await?;
    permissions::demand(
        &permissions::to_stream(&mut session, config, &task.server, &listed).await?,
    )?;
    if listed.is_empty() {
        task.note_no_table();
    }
    let gaps = Gaps::load(offset.as_ref())?;
    task.warnings.load_gaps(offset.as_ref())?;
    task.warnings.load_snapshots(offset.as_ref(), &incremental);
    task.keys.load(&config.common, offset.as_ref())?;
    task.keys.trim(listed.iter().map(|it| it.name.to_string()));
    task.warnings.retain_gaps(|table| {
        let split = |(place, _)| Some(Name::new(table.get(..place)?, table.get(place + 1..)?));
        table.match_indices('.').filter_map(split).any(|it| config.captures(&it))
    });
    masks::check_start(task, &mut session, (&listed, offset.as_ref()), &mut incremental).await?;
    let (mut log, mut tables) = (None, Tables::load(task, offset.as_ref()).await?);
    if let Some(position) = &mut stored {
        match task.resume(&mut session, position).await? {
            Ok(resumed) => {
                log = Some(resumed);
                tables.complete(task, &mut session, position, &listed).await?;
                note_keys(task, &tables, &listed);
                if position.server.is_none() {
                    warn_of_booleans(task, &tables, &listed);
                }
            }
            Err(gap) if matches!(mode, WhenNeeded | Always) => {
                task.warn(format!("{gap}: a new snapshot follows, without the deletes since then"));
                stored = None;
            }
            Err(gap) => return Err(lost(&gap)),
        }
    }
    let is_unfinished = stored.as_ref().is_none_or(|it| it.is_in_snapshot);
    let takes_snapshot =
        mode == Always || (is_unfinished && matches!(mode, Initial | InitialOnly | WhenNeeded));
    let mut start = Start { task, session, tables, incremental, gaps };
    let mut position = match stored {
        Some(position) if !takes_snapshot => {
            cascades::note(task, &cascades::find(task, &mut start.session, &listed).await?);
            position
        }
        None if !takes_snapshot => start.without_snapshot().await?,
        stored => {
            log = None;
            start.with_snapshot(stored, &listed).await?
        }
    };
    if mode == InitialOnly {
        return Ok(());
    }
    position.is_in_snapshot = false;
    let Start { tables, incremental, session, gaps, .. } = start;
    drop(session);
    let log = match log {
        Some(log) => log,
        None => {
            let is_again_possible = matches!(mode, WhenNeeded | Always);
            let fail =
                |gap: String| if is_again_possible { Error::transient(gap) } else { lost(&gap) };
            task.resume(&mut task.connect().await?, &mut position).await?.map_err(fail)?
        }
    };
    stream::run(task, log, position, tables, Chunks::new(incremental), gaps).await
}

fn lost(gap: &str) -> Error {
    Error::fatal(format!(
        "{gap}: reset the offsets for a new snapshot, or set snapshot.mode=when_needed (both lose the deletes \
         since the last offset)"
    ))
}

impl Start<'_> {
    /// After an earlier snapshot or stream, the log must bring the deletes since the `stored` position.
    async fn with_snapshot(
        &mut self,
        stored: Option<Position>,
        listed: &[Listed],
    ) -> Result<Position, Error> {
        let (task, config) = (self.task, self.task.config);
        permissions::demand(
            &permissions::to_read(&mut self.session, config, &task.server, listed).await?,
        )?;
        sleep(config.common.snapshot_delay).await;
        let mut view = View::open(task, &mut self.session).await?;
        if stored.is_none() {
            let mut starts = 1;
            while !self.tables.start(task, &mut self.session, &view.position).await?
                && starts < STARTS_MAX
            {
                drop(view);
                (view, starts) = (View::open(task, &mut self.session).await?, starts + 1);
            }
        }
        let position = match stored {
            Some(position) => position,
            None => task.stamp(view.position.clone()).await?,
        };
        note_keys(task, &self.tables, listed);
        let unfinished = Position { is_in_snapshot: true, ..position.clone() };
        let unfinished = self.offset(&unfinished).await?;
        task.store_start(unfinished.clone()).await?;
        let listed = catalog::tables(&mut self.session, config).await?;
        cascades::note(task, &cascades::find(task, &mut self.session, &listed).await?);
        task.warnings.start_repairs(|table| config.common.is_in_snapshot(table));
        let records = view.send(task, &unfinished).await?;
        task.warnings.end_repairs(|table| config.common.is_in_snapshot(table));
        let finished = self.offset(&Position { is_in_snapshot: false, ..position.clone() }).await?;
        task.send(records, finished).await?;
        if config.snapshot != InitialOnly {
            sleep(config.common.streaming_delay).await;
        }
        Ok(position)
    }

    async fn without_snapshot(&mut self) -> Result<Position, Error> {
        let (task, session) = (self.task, &mut self.session);
        let mut starts = 0;
        let position = loop {
            let position = match task.config.snapshot {
                Recovery => {
                    return Err(Error::fatal(
                        "snapshot.mode=recovery needs a stored offset: choose another mode",
                    ));
                }
                Never => {
                    let files = server::files(session).await?;
                    let file = files.into_iter().next().unwrap_or_default().file;
                    task.server.at(session, Place { file, pos: FILE_START }).await?
                }
                _ => task.server.committed_end(task.config, session).await?,
            };
            starts += 1;
            let is_quiet = self.tables.start(task, session, &position).await?;
            if is_quiet || starts == STARTS_MAX || task.config.snapshot == Never {
                break task.stamp(position).await?;
            }
        };
        let listed = catalog::tables(session, task.config).await?;
        note_keys(task, &self.tables, &listed);
        cascades::note(task, &cascades::find(task, session, &listed).await?);
        task.store_start(self.offset(&position).await?).await?;
        Ok(position)
    }

    async fn offset(&mut self, position: &Position) -> Result<Json, Error> {
        let mut offset = position.offset(now_nanos() / 1000);
        self.incremental.store(&mut offset);
        self.gaps.store(self.task, &mut offset);
        self.tables.attach(self.task, &mut offset, Carry::Little).await?;
        Ok(offset)
    }
}

/// Notes each table's topic, and the schema of its key, because DDL may change it before the table's next record.
fn note_keys(task: &Task<'_>, tables: &Tables, listed: &[Listed]) {
    for Listed { name, .. } in listed {
        let Some(definition) = tables.definition(task, name) else { continue };
        task.note_topic(name, &definition);
        if task.keys.is_new() {
            // The table's first record reports an error.
            drop(Layout::new(task, name, &definition));
        }
    }
}

/// Debezium sends a `BOOLEAN` as a number if its snapshot has seen the table, and else as true or false. Only its
/// history topic knows which.
fn warn_of_booleans(task: &Task<'_>, tables: &Tables, listed: &[Listed]) {
    let mut names = Vec::new();
    for Listed { name, .. } in listed {
        for column in tables.definition(task, name).unwrap_or_default().columns {
            let full_name = format!("{name}.{}", column.name);
            if column.is_boolean
                && task.config.common.columns.allows(&full_name)
                && task.config.converters.find(&full_name, &column).is_none()
            {
                names.push(full_name);
            }
        }
    }
    if !names.is_empty() {
        let count = names.len();
        names.truncate(NAMED_COLUMNS_MAX);
        task.warn(format!(
            "{count} BOOLEAN columns are sent as numbers, such as {}; if Debezium sent one as true or false, select it \
             with TinyIntOneToBooleanConverter in converters",
            names.join(", ")
        ));
    }
}
