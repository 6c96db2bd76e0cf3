//! The result of one step of a `SELECT`, and what all steps share.

use crate::data::{Row, Rows};
use crate::placement::Sources;
use crate::settings::{CONVERTS_TIMES, REPARTITION_SOURCES, STANDARD_AGGREGATES};
use crate::{Binder, Query, Runtime, Scope, Settings, Source, Windowing};
use headwater_formats::Value;
use headwater_sql_formats::FormatSpec;
use headwater_sql_syntax::{SourceKind, SqlError};
use headwater_streams::Store;
use std::cell::Cell;
use std::sync::Arc;

/// The records of a stream, or the updates of a table, with their meaning.
pub(crate) struct Relation {
    /// A table's update always has a key.
    pub rows: Rows,
    pub kind: SourceKind,
    /// A row has one value for each field.
    pub scope: Scope,
    /// For each value of the key: the fields that may stand for it in `SELECT`, the best first.
    pub keys: Vec<Vec<usize>>,
    /// The format that a sink inherits.
    pub key_format: FormatSpec,
    /// The format of the key's bytes that chose each row's partition. `None` if other bytes chose it.
    pub placed_by: Option<FormatSpec>,
    pub window: Option<Windowing>,
    /// The store of an aggregation.
    pub store: Option<Stored>,
}

/// A source after `FROM` or `JOIN`.
pub(crate) struct Input {
    pub relation: Relation,
    pub source: Source,
    /// The alias, or else the name.
    pub label: String,
    pub partitions: i32,
}

/// A store from which pull queries can read the rows of a table.
#[derive(Clone)]
pub(crate) struct Stored {
    pub name: String,
    /// Whether murmur2 of a stored key gives its partition.
    pub is_routed: bool,
    pub key: EncodeKey,
    pub row: DecodeRow,
}

/// Gives the stored bytes of a key, without a window.
pub(crate) type EncodeKey = Arc<dyn Fn(&[Value]) -> Vec<u8> + Send + Sync>;

/// Takes a stored key, its window and its value. Gives `None` if the table lacks the row.
pub(crate) type DecodeRow =
    Arc<dyn Fn(&[u8], Option<(i64, i64)>, &[u8]) -> Result<Option<Row>, String> + Send + Sync>;

/// The surroundings of one `SELECT`.
pub(crate) struct Context<'a> {
    pub binder: Binder,
    pub runtime: &'a Runtime,
    pub settings: &'a Settings,
    /// False for a push query.
    pub is_persistent: bool,
    pub sources: Sources,
    /// The format of the results' keys, once a persistent query has its sink.
    pub sink_keys: Option<&'a FormatSpec>,
    /// The query is from an older release, and its keys would change if it converted the units of times.
    pub keeps_units: bool,
    /// The plan has met an aggregate that would need exact sums.
    pub sums_doubles: Cell<bool>,
}

impl<'a> Context<'a> {
    pub fn persistent(runtime: &'a Runtime, settings: &'a Settings) -> Self {
        let mut binder = Binder::new(runtime.functions.clone(), settings, runtime.log.clone());
        binder.defaults = &[];
        Self {
            binder,
            runtime,
            settings,
            is_persistent: true,
            sources: Sources::default(),
            sink_keys: None,
            keeps_units: false,
            sums_doubles: Cell::new(false),
        }
    }

    pub fn of(query: &'a Query, runtime: &'a Runtime) -> Self {
        Self {
            sources: Sources::of(query),
            sink_keys: Some(&query.sink.key_format),
            keeps_units: query.keys_depend_on_units()
                && query.settings.get(CONVERTS_TIMES).is_none(),
            ..Self::persistent(runtime, &query.settings)
        }
    }

    /// Whether a setting says that each source may have one key in several partitions. A push query reads them all in one task.
    pub fn repartitions_sources(&self) -> Result<bool, SqlError> {
        Ok(self.is_persistent && self.settings.flag(REPARTITION_SOURCES)? == Some(true))
    }

    /// Whether our bytes of a key give its partition, at least after a move to it. They do not if they carry a schema's id.
    pub fn is_placed(&self, source: &Source) -> Result<bool, SqlError> {
        Ok(!source.key_format.format.has_registry() && !self.repartitions_sources()?)
    }

    /// Whether aggregations follow standard SQL. Only a persistent query of an older release lacks the setting.
    pub fn has_standard_aggregates(&self) -> Result<bool, SqlError> {
        Ok(self.settings.flag(STANDARD_AGGREGATES)?.unwrap_or(!self.is_persistent))
    }

    pub fn store(&self, name: &str) -> Store {
        if self.runtime.cached { Store::named(name) } else { Store::named(name).uncached() }
    }
}
