//! Pull queries. The server reads a table's partitions where they are, and a stream from its topic.
//!
//! The owner of a partition filters its rows, and checks the caller's permissions again. A query that cannot read a
//! partition fails, so an answer never lacks rows without saying so.

use super::reader::Reader;
use super::record::{Record, with_raw};
use super::{Reply, attended, on_own_thread, parse};
use crate::budgets::{StateCharge, query_too_large};
use crate::limits::{LOOKUPS_MAX, RETRY_PAUSE};
use crate::refusal::{Outcome, Refusal, as_json};
use crate::session::Session;
use crate::shared::{Shared, blocking};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::{select_ok, try_join_all};
use headwater_client::admin::OffsetSpec;
use headwater_client::environment;
use headwater_http::{Operation, set_sender};
use headwater_sql_plan::pull::{Access, Ending, Merge, PULL_TIME_MAX, PullQuery, Row};
use headwater_sql_plan::{Binder, SourceReader, TableStore};
use headwater_sql_syntax::{Query, Statement};
use headwater_streams::internal::{Lookup, Page};
use headwater_streams::{ReadError, StreamsHandle};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::consume_budget;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The path at which servers ask each other. The number is the version of the exchange.
pub(crate) const PEER_PATH: &str = "/headwater/1/rows";

const STANDBY_READS: &str = "ksql.query.pull.enable.standby.reads";

/// If the owner has not answered by then, the standbys get the read too.
const STANDBY_DELAY: Duration = Duration::from_millis(250);

/// One read of a store. Both texts are Base64.
#[derive(Clone, Deserialize)]
pub(crate) struct Read {
    /// Without it, the key chooses the partition.
    partition: Option<i32>,
    key: Option<String>,
    /// The place of the page, if there is no key.
    from: String,
    /// A standby may answer.
    #[serde(default)]
    standby: bool,
}

/// The parts of a page, and the place of the next page.
type Found = (Vec<Row>, Option<String>);

struct Pull {
    shared: Arc<Shared>,
    session: Session,
    query: Query,
    plan: PullQuery,
    /// The last reason why the query had to wait for a partition.
    obstacle: Mutex<Option<Refusal>>,
    has_used_standby: AtomicBool,
    /// The groups and the sorted rows.
    charge: Mutex<StateCharge>,
}

/// `response` is the other end of `reply`.
pub(super) async fn answer(
    shared: Arc<Shared>,
    session: Session,
    head: Parts,
    query: Query,
    mut reply: Reply,
    response: impl Future<Output = Outcome<Response>>,
) -> Outcome<Response> {
    let pull = Pull::plan(shared, session, query).await?;
    let is_scan = !matches!(pull.plan.access(), Access::Keys(_));
    let deadline = Instant::now() + PULL_TIME_MAX;
    let turn = if is_scan {
        let turn = timeout_at(deadline, Arc::clone(&pull.shared.scans).acquire_owned()).await;
        Some(turn.map_err(|_| Refusal::new(42900, "the server runs too many scans"))?)
    } else {
        None
    };
    let work = async move {
        let run = attended(&pull.shared, reply.left(), pull.run(&head, &mut reply));
        let outcome = timeout_at(deadline, run).await.unwrap_or_else(|_| {
            let (most, obstacle) = (PULL_TIME_MAX.as_secs(), pull.obstacle.lock().take());
            let advice = obstacle.as_ref().map_or("ask for fewer rows", |it| &it.message);
            Err(Refusal::unavailable(format_args!("a pull query may take {most} s: {advice}")))
        });
        drop(turn);
        reply.end(outcome).await;
    };
    if is_scan {
        on_own_thread(work)?;
        return response.await;
    }
    // Most lookups end before their answer begins, and need no task.
    let (mut work, mut response) = (Box::pin(work), pin!(response));
    tokio::select! {
        biased;
        () = &mut work => response.await,
        response = &mut response => {
            tokio::spawn(work);
            response
        }
    }
}

/// Answers the read of another server. It never asks a third one.
pub(crate) async fn answer_peer(
    shared: Arc<Shared>,
    mut session: Session,
    sql: &str,
    read: Read,
    sender: Option<String>,
) -> Outcome<Response> {
    let Statement::Query(query) = parse(&shared, &mut session, sql)? else {
        return Err(Refusal::bad_statement("the statement is no pull query"));
    };
    let pull = Pull::plan(shared, session, *query).await?;
    let (store, handle) = pull.store()?;
    if let Some(sender) = sender
        && !handle.has_peer(&sender).await
    {
        return Err(Refusal::unavailable("the asking server is not in the query's group"));
    }
    let page = read.on(&handle, &store).await?.map_err(unread)?;
    let is_scan = read.key.is_none();
    let answer = move || {
        let (parts, next) = pull.filter(&store, &read, page)?;
        let text = |part: &Row| {
            let mut text = Vec::new();
            pull.plan.write_part(part, &mut text);
            serde_json::from_slice::<Json>(&text).map_err(Refusal::failed)
        };
        let parts = parts.iter().map(text).collect::<Outcome<Json>>()?;
        Ok(as_json(StatusCode::OK, &json!([parts, next])))
    };
    if is_scan { blocking(answer).await } else { answer() }
}

impl Read {
    async fn on(
        &self,
        handle: &StreamsHandle,
        store: &TableStore,
    ) -> Outcome<Result<Page, ReadError>> {
        let lookup = self.lookup()?;
        Ok(match self.standby {
            true => handle.look_up_standby(&store.name, self.partition, lookup).await,
            false => handle.look_up(&store.name, self.partition, lookup).await,
        })
    }

    fn lookup(&self) -> Outcome<Lookup> {
        let bytes = STANDARD.decode(self.key.as_ref().unwrap_or(&self.from));
        let bytes = bytes.map_err(Refusal::bad_request)?;
        Ok(if self.key.is_some() { Lookup::Key(bytes) } else { Lookup::From(bytes) })
    }
}

fn unread(error: ReadError) -> Refusal {
    match error {
        ReadError::Unavailable | ReadError::Elsewhere { .. } => {
            Refusal::unavailable("the table's query is starting or moving; try again")
        }
        error => Refusal::failed(error),
    }
}

impl Pull {
    async fn plan(shared: Arc<Shared>, session: Session, mut query: Query) -> Outcome<Self> {
        if shared.catalogue.now().catalog.source(&query.from.name).is_err() {
            Box::pin(shared.catalogue.catch_up()).await;
        }
        let content = shared.catalogue.now();
        let topic = &content.catalog.source(&query.from.name)?.topic;
        session.caller.need_on_source(Operation::Read, topic)?;
        let functions = Arc::clone(&shared.config.functions);
        let binder = Binder::new(functions, &session.settings, shared.log.of("pull"));
        let plan = shared.plans.plan(&mut query, &content.catalog, &binder)?;
        Ok(Self {
            charge: Mutex::new(StateCharge::new(&shared.budgets.transient)),
            shared,
            session,
            query,
            plan,
            obstacle: Mutex::default(),
            has_used_standby: false.into(),
        })
    }

    async fn run(&self, head: &Parts, reply: &mut Reply) -> Outcome<Option<Ending>> {
        reply.begin_pull(&format!("query_{}", environment::seed() >> 16), &self.plan)?;
        let mut merge = self.plan.merge();
        match self.plan.access() {
            // Each box here keeps the future of a local lookup small.
            Access::Stream => Box::pin(self.read_stream(&mut merge, reply)).await?,
            _ => self.read_table(head, &mut merge, reply).await?,
        }
        let (rows, ending) = merge.finish()?;
        for row in rows {
            reply.row(&row, false).await?;
        }
        Ok(ending)
    }

    async fn read_stream(&self, merge: &mut Merge<'_>, reply: &mut Reply) -> Outcome {
        let (source, mut scan) = (self.plan.source(), self.plan.scan());
        let rows = SourceReader::new(source, &self.shared.runtime("pull"), &self.session.settings)?;
        let starts = [(source.topic.clone(), OffsetSpec::Earliest)];
        let mut reader = Reader::open(&self.shared, starts.into()).await?;
        reader.is_bounded = true;
        while !merge.is_full() && !reader.has_ended() {
            let Some(record) = reader.next(Record::timestamp) else {
                reader.fill().await?;
                continue;
            };
            let row = with_raw(&record, |raw| rows.row(raw, record.partition(), record.offset()))?;
            self.pass(row.and_then(|row| scan.push(&row)), merge, reply).await?;
        }
        Ok(())
    }

    async fn read_table(&self, head: &Parts, merge: &mut Merge<'_>, reply: &mut Reply) -> Outcome {
        let (store, count) = loop {
            let found = self.store().and_then(|(store, handle)| {
                Ok((handle.partitions(&store.name).map_err(unread)?, store))
            });
            if let Some((count, store)) = self.settled(found).await? {
                break (store, count);
            }
        };
        let Access::Keys(keys) = self.plan.access() else {
            for partition in (0..count).map(Some) {
                let mut next = Some(String::new());
                while let Some(from) = next.filter(|_| !merge.is_full()) {
                    let (parts, further) = self
                        .read(head, Read { partition, key: None, from, standby: false })
                        .await?;
                    self.pass(parts, merge, reply).await?;
                    next = further;
                }
            }
            return Ok(());
        };
        // Where the key's bytes do not tell the partition, each partition gets the question.
        let partitions: Vec<_> =
            if store.is_routed { vec![None] } else { (0..count).map(Some).collect() };
        for keys in keys.chunks(LOOKUPS_MAX / partitions.len().clamp(1, LOOKUPS_MAX)) {
            for partitions in partitions.chunks(LOOKUPS_MAX) {
                if merge.is_full() {
                    return Ok(());
                }
                let mut reads = Vec::new();
                for key in keys.iter().map(|key| STANDARD.encode(store.key(key))) {
                    let read = |&partition| Read {
                        partition,
                        key: Some(key.clone()),
                        from: String::new(),
                        standby: false,
                    };
                    reads.extend(partitions.iter().map(|it| self.read(head, read(it))));
                }
                for (parts, _) in try_join_all(reads).await? {
                    self.pass(parts, merge, reply).await?;
                }
            }
        }
        Ok(())
    }

    /// Gives `None` after a pause if the caller should try again.
    async fn settled<T>(&self, outcome: Outcome<T>) -> Outcome<Option<T>> {
        let obstacle = outcome.as_ref().err().filter(|it| it.is_unavailable()).cloned();
        if obstacle.is_none() {
            return outcome.map(Some);
        }
        *self.obstacle.lock() = obstacle;
        sleep(RETRY_PAUSE).await;
        Ok(None)
    }

    /// The table's store, and the application that keeps it.
    fn store(&self) -> Outcome<(Arc<TableStore>, StreamsHandle)> {
        let id = self.plan.keeper().unwrap_or_default();
        let slot = self.shared.queries.slot(id).ok_or_else(|| unread(ReadError::Unavailable))?;
        let wanted = slot.wanted().ok_or_else(|| unread(ReadError::Unavailable))?;
        if wanted.query.paused {
            return Err(Refusal::bad_statement(format_args!(
                "the query {id} is paused; RESUME it"
            )));
        }
        let handle = slot.healthy_handle().ok_or_else(|| match slot.current_failure() {
            Some(reason)
                if self.session.caller.sees_errors(&self.shared.catalogue.now(), &wanted.query) =>
            {
                Refusal::unavailable(format_args!("the query {id} has failed: {reason}"))
            }
            Some(_) => {
                Refusal::unavailable(format_args!("the query {id} has failed; ask its creator"))
            }
            None => unread(ReadError::Unavailable),
        })?;
        // A replaced query has other columns, and its record may come before or after that of its table.
        if wanted.query.sink.columns != self.plan.source().columns {
            return Err(Refusal::unavailable("the table has just been replaced; ask again"));
        }
        let store = match wanted.store.get() {
            Some(store) => store,
            None => {
                let store = wanted.query.table_store(&self.shared.runtime(id))?;
                wanted.store.get_or_init(|| Arc::new(store))
            }
        };
        Ok((Arc::clone(store), handle))
    }

    async fn read(&self, head: &Parts, read: Read) -> Outcome<Found> {
        loop {
            if let Some(found) = self.settled(self.read_once(head, &read).await).await? {
                return Ok(found);
            }
        }
    }

    async fn read_once(&self, head: &Parts, read: &Read) -> Outcome<Found> {
        match self.session.settings.flag(STANDBY_READS)? {
            Some(true) => Box::pin(self.read_owner_or_standby(head, read)).await,
            _ => self.read_owner(head, read).await,
        }
    }

    async fn read_owner_or_standby(&self, head: &Parts, read: &Read) -> Outcome<Found> {
        let mut owner = pin!(self.read_owner(head, read));
        // A scan must not wait for a dead machine again with each page.
        let delay = if self.has_used_standby.load(Ordering::Relaxed) {
            Duration::ZERO
        } else {
            STANDBY_DELAY
        };
        let standby = async {
            let found = self.read_standby(head, Read { standby: true, ..read.clone() }).await;
            found.inspect(|_| self.has_used_standby.store(true, Ordering::Relaxed))
        };
        match timeout(delay, &mut owner).await {
            Ok(Err(refusal)) if refusal.is_unavailable() => standby.await.ok_or(refusal),
            Ok(outcome) => outcome,
            Err(_) => tokio::select! {
                biased;
                outcome = owner => outcome,
                Some(found) = standby => Ok(found),
            },
        }
    }

    /// Reads this server's copy of the partition, or else the first one that another server offers.
    async fn read_standby(&self, head: &Parts, read: Read) -> Option<Found> {
        let (store, handle) = self.store().ok()?;
        if let Ok(Ok(page)) = read.on(&handle, &store).await {
            return self.filter(&store, &read, page).ok();
        }
        let peers = Some(handle.peers()).filter(|peers| !peers.is_empty())?;
        let first = select_ok(
            peers.iter().map(|peer| Box::pin(self.ask_member(&handle, peer, head, &read))),
        );
        first.await.ok().map(|(found, _)| found)
    }

    /// Gives up when the server has left the query's group, because a dead machine refuses no connection.
    async fn ask_member(
        &self,
        handle: &StreamsHandle,
        peer: &str,
        head: &Parts,
        read: &Read,
    ) -> Outcome<Found> {
        let mut answer = pin!(self.ask(peer, head, read));
        loop {
            if let Ok(outcome) = timeout(RETRY_PAUSE, &mut answer).await {
                return outcome;
            }
            if !handle.peers().iter().any(|it| it == peer) {
                return Err(unread(ReadError::Unavailable));
            }
        }
    }

    async fn read_owner(&self, head: &Parts, read: &Read) -> Outcome<Found> {
        let (store, handle) = self.store()?;
        match read.on(&handle, &store).await? {
            Err(ReadError::Elsewhere { endpoint: Some(owner) }) => {
                Box::pin(self.ask_member(&handle, &owner, head, read)).await
            }
            page => self.filter(&store, read, page.map_err(unread)?),
        }
    }

    fn filter(&self, store: &TableStore, read: &Read, page: Page) -> Outcome<Found> {
        let (mut scan, mut parts, lookup) = (self.plan.scan(), Vec::new(), read.lookup()?);
        for (key, found) in &page.rows {
            let key = if let Lookup::Key(key) = &lookup { key } else { key };
            let row = store.row(key, found.window, &found.value, found.timestamp)?;
            parts.extend(row.and_then(|row| scan.push(&row)));
            if scan.is_full() {
                break;
            }
        }
        Ok((parts, page.next.map(|next| STANDARD.encode(next))))
    }

    async fn ask(&self, owner: &str, head: &Parts, read: &Read) -> Outcome<Found> {
        let Shared { forwarder, scheme, config, .. } = &*self.shared;
        let is_own = |(name, value): &(&str, &str)| config.settings.get(name) != Some(value);
        let properties: BTreeMap<_, _> = self.session.settings.iter().filter(is_own).collect();
        let Read { partition, key, from, standby } = read;
        let body = json!({
            "sql": self.query.to_string(),
            "properties": properties,
            "partition": partition,
            "key": key,
            "from": from,
            "standby": standby,
        });
        let (mut head, url) = (head.clone(), format!("{scheme}://{owner}"));
        head.uri = Uri::from_static(PEER_PATH);
        set_sender(&mut head, &self.shared.address);
        let answer = forwarder.forward(&url, &head, body.to_string().into(), PULL_TIME_MAX).await;
        let (head, body) = answer.map_err(Refusal::unavailable)?.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Refusal::unavailable)?;
        if head.status != StatusCode::OK {
            let error: Json = serde_json::from_slice(&body).unwrap_or_default();
            let reason = error.get("message").and_then(Json::as_str).unwrap_or("no reason");
            let code = u32::from(head.status.as_u16().max(400)) * 100;
            return Err(Refusal::new(code, format_args!("{url} answers: {reason}")));
        }
        let (parts, next): (Vec<&RawValue>, _) =
            serde_json::from_slice(&body).map_err(Refusal::failed)?;
        let parts = parts.iter().map(|part| Ok(self.plan.read_part(part.get().as_bytes())?));
        Ok((parts.collect::<Outcome<_>>()?, next))
    }

    async fn pass(
        &self,
        parts: impl IntoIterator<Item = Row>,
        merge: &mut Merge<'_>,
        reply: &mut Reply,
    ) -> Outcome {
        // The time limit can end the query only where it waits.
        consume_budget().await;
        for part in parts {
            match merge.push(part)? {
                Some(row) => reply.row(&row, false).await?,
                None => self.charge.lock().resize(merge.bytes()).map_err(query_too_large)?,
            }
            consume_budget().await;
        }
        Ok(())
    }
}
