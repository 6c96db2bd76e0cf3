//! Groups and `DISTINCT`. The store has the state of each group, and the values that its aggregates need.

use super::changes::Delta;
use super::operator::{Budget, Operator, STEP_BYTES};
use super::rows::Output;
use super::{Builder, Outcome, Relation, Route, State, field, inconsistent};
use crate::data::{Key, Row, decode, encode, encode_key};
use crate::group::{Aggregates, Call, Results, ValueStore};
use crate::view::graph::{ColumnId, Sql};
use crate::{Binder, Scope};
use headwater_sql_expr::{BoundAggregate, bind_aggregate};
use headwater_sql_syntax::{Expr, SourceKind, SqlError};
use std::sync::Arc;

/// The first byte of a state's key, before that of the group. The keys of [`ValueStore`] begin with 1.
const STATE: u8 = 0;

/// # Errors
/// The arguments do not fit, or the aggregate cannot take a row back.
pub(in crate::view) fn bind_call(
    binder: &Binder,
    scope: &Scope,
    call: &Expr,
) -> Result<BoundAggregate, SqlError> {
    let bound = bind_aggregate(call, &binder.view(scope), &binder.functions)?;
    let bound = bound.standard().with_multiset(SourceKind::Table).exact();
    if !bound.can_undo() {
        return Err(call.error(format!(
            "{call} is not supported in a view, because it cannot take back a row"
        )));
    }
    Ok(bound)
}

impl Builder<'_> {
    pub(super) fn aggregate(
        &mut self,
        name: &str,
        input: &Relation,
        keys: &[ColumnId],
        calls: &[(ColumnId, Sql)],
        is_local: bool,
    ) -> Result<Relation, SqlError> {
        let (binder, places) = (&self.cx.binder, input.places(keys)?);
        let mut fields =
            Vec::from_iter(places.iter().filter_map(|it| input.scope.fields.get(*it).cloned()));
        let mut aggregates = Aggregates {
            calls: Vec::new(),
            deletes_empty_groups: !keys.is_empty(),
            arguments_count: 0,
        };
        for (id, Sql(call)) in calls {
            let bound = bind_call(binder, &input.scope, call)?;
            fields.push(field(id, bound.ty(), &input.scope, call));
            aggregates.calls.push(Call::new(bound, binder.reporter(call)));
        }
        let results =
            Results { keys_count: keys.len(), aggregates: Arc::new(aggregates), having: None };
        let keyed = input.keyed(0, move |row| {
            let key = Vec::from_iter(places.iter().filter_map(|place| row.0.get(*place).cloned()));
            Some((encode_key(&key), row))
        });
        let route = match keys {
            _ if is_local => Route::Local,
            [] => Route::Single,
            _ => Route::ByKey,
        };
        let state = self.state(name, results.aggregates.uses_values());
        let changes = self.operate(name, keyed, route, state, Aggregate { state, results })?;
        Ok(Relation { branches: vec![changes], scope: Scope { fields } })
    }
}

struct Aggregate {
    state: State,
    results: Results,
}

impl Operator for Aggregate {
    type Key = Row;
    type Value = i64;

    /// Without keys there is a row even if no input comes.
    fn start(&self, context: &mut Output<'_>) -> Outcome {
        if self.results.keys_count > 0 {
            return Ok(());
        }
        self.change(context, &encode_key(&[]), Delta::new())
    }

    fn apply(
        &self,
        context: &mut Output<'_>,
        key: &[u8],
        [delta, _]: &mut [Delta; 2],
        budget: &mut Budget,
    ) -> Outcome {
        // With the new rows first, a group is not deleted in between.
        delta.sort_by_key(|(_, count)| *count < 0);
        let taken =
            delta.iter_mut().map(|(row, count)| (row.clone(), budget.take(count, STEP_BYTES)));
        self.change(context, key, taken.collect())
    }
}

impl Aggregate {
    fn change(&self, context: &mut Output<'_>, key: &[u8], delta: Delta) -> Outcome {
        let (aggregates, group) = (&self.results.aggregates, Key::new(decode(key)?));
        let key = [&[STATE], key].concat();
        let old = self.state.get(context, &key)?;
        let mut new = old.clone().or_else(|| group.values.is_empty().then(|| aggregates.init()));
        let mut values = ValueStore::Table(self.state).open(context, &group, 0);
        for (row, count) in delta {
            let row = Row(decode(&row)?);
            for _ in 0..count.unsigned_abs() {
                let change = match &new {
                    _ if count > 0 => [None, Some(row.clone())],
                    Some(_) => [Some(row.clone()), None],
                    None => return Err(inconsistent()),
                };
                new = aggregates.update(new, change, Some(&mut values));
            }
        }
        values.close()?;
        let bytes = |row: &Option<Row>| row.as_ref().map(|row| encode(&row.0));
        match &new {
            _ if bytes(&old) == bytes(&new) => return Ok(()),
            Some(state) => self.state.put(context, &key, state)?,
            None => self.state.delete(context, &key)?,
        }
        let [old, new] =
            [old, new].map(|state| state.map(|state| self.results.row(&group, &state)));
        if bytes(&old) != bytes(&new) {
            for (row, count) in new.map(|row| (row, 1)).into_iter().chain(old.map(|row| (row, -1)))
            {
                context.forward(row, count)?;
            }
        }
        Ok(())
    }
}
