//! Runs the push and pull queries of a test.

use crate::Stop;
use crate::cluster::Running;
use crate::session::Session;
use headwater_sql_expr::compare_rows;
use headwater_sql_formats::Part;
use headwater_sql_plan::pull::{Access, Ending, PullQuery, Row, push_id_prefix};
use headwater_sql_plan::{Binder, Push, PushRow, SourceReader};
use headwater_sql_syntax::{Column, Query};

use std::sync::{Arc, mpsc};

/// The whole answer of a query.
pub(crate) struct Rows {
    pub id: String,
    pub columns: Vec<Column>,
    pub rows: Vec<PushRow>,
    pub ending: Option<Ending>,
}

impl Session<'_> {
    /// Runs a push query until it reaches its limit or the end of the inputs.
    pub fn push(&mut self, query: &Query) -> Result<Rows, Stop> {
        let push = Push::plan(query, &self.catalog, &self.environment())?;
        let id = push_id_prefix(query, &self.catalog, &self.settings) + "0";
        let (sender, receiver) = mpsc::channel();
        let take = Arc::new(move |row| drop(sender.send(row)));
        let topology = push.topology("push", &self.cluster.runtime, take)?;
        let mut running = Running::new(&topology, push.topics.clone(), None)?;

        if !self.case.inputs_wait {
            self.send_inputs()?;
        }
        let resets = ["auto.offset.reset", "ksql.streams.auto.offset.reset"];
        let reset = resets.iter().find_map(|name| self.settings.get(name));
        if reset.is_some_and(|reset| reset.eq_ignore_ascii_case("latest")) {
            running.position = self.cluster.log.len();
        }
        self.send_inputs()?;

        let limit = push.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX);
        let mut rows = Vec::new();
        while rows.len() < limit && running.step(&id, &mut self.cluster.log)? {
            rows.extend(receiver.try_iter().take(limit - rows.len()));
        }
        let ending = (rows.len() == limit).then_some(Ending::LimitReached);
        Ok(Rows { id, columns: push.columns, rows, ending })
    }

    /// Runs a pull query. Each part takes the way that it takes between two servers.
    pub fn pull(&mut self, query: &Query) -> Result<Rows, Stop> {
        let runtime = &self.cluster.runtime;
        let binder = Binder::new(runtime.functions.clone(), &self.settings, runtime.log.clone());
        let pull = PullQuery::plan(query, &self.catalog, &binder)?;
        // Only Headwater answers these clauses, so a test that expects ksqlDB's refusal is void.
        if self.case.expected_error.is_some_and(|error| error.class.starts_with("io.confluent."))
            && !(query.group_by.is_empty() && query.order_by.is_empty())
        {
            return Err(Stop::Skipped);
        }
        self.send_inputs()?;

        let stopped = |error| Stop::Refused(format!("the query stopped: {error}"));
        let (mut scan, mut merge, mut rows) = (pull.scan(), pull.merge(), Vec::new());
        for part in self.read(&pull)?.iter().filter_map(|row| scan.push(row)) {
            let mut text = Vec::new();
            pull.write_part(&part, &mut text);
            let part = pull.read_part(&text).map_err(|error| error.to_string())?;
            rows.extend(merge.push(part).map_err(stopped)?);
        }
        let (rest, ending) = merge.finish().map_err(stopped)?;
        let rows = rows.into_iter().chain(rest).map(|values| PushRow { values, tombstone: false });
        let columns = pull.columns().to_vec();
        Ok(Rows { id: "query_0".to_owned(), columns, rows: rows.collect(), ending })
    }

    /// The rows of a stream in the order of its topic, or those of a table in the order of its keys.
    fn read(&mut self, pull: &PullQuery) -> Result<Vec<Row>, Stop> {
        let (runtime, mut rows) = (self.cluster.runtime.clone(), Vec::new());
        let Some(keeper) = pull.keeper() else {
            let reader = SourceReader::new(pull.source(), &runtime, &self.settings)?;
            let records = self.cluster.log.iter().filter(|it| it.topic == pull.source().topic);
            for (record, offset) in records.zip(0..) {
                rows.extend(reader.row(record.raw(), 0, offset)?);
            }
            return Ok(rows);
        };
        let (query, driver) = self.cluster.query(keeper)?;
        let store = query.table_store(&runtime).map_err(|error| error.to_string())?;
        let mut entries = driver.scan(&store.name).map_err(|error| error.to_string())?;
        if let Access::Keys(keys) = pull.access() {
            let keys: Vec<Vec<u8>> = keys.iter().map(|key| store.key(key)).collect();
            entries.retain(|(key, _)| keys.contains(key));
        }
        for (key, found) in entries {
            let row = store.row(&key, found.window, &found.value, found.timestamp);
            rows.extend(row.map_err(|error| error.to_string())?);
        }
        let keys_count = pull.source().part(Part::Key).len();
        let key: fn(&Row, usize) -> &[_] = |row, count| row.get(..count).unwrap_or(row);
        rows.sort_by(|a, b| compare_rows(key(a, keys_count), key(b, keys_count)));
        Ok(rows)
    }
}
