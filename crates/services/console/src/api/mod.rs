//! The calls of the pages. Each module adds its own to the table.

mod about;
mod changes;
pub(crate) mod cluster;
mod connectors;
mod empty;
mod flow;
mod groups;
mod history;
mod internal_topics;
mod owners;
mod permissions;
mod records;
mod reset;
mod schemas;
mod security;
mod settings;
mod sql;
mod topics;

pub(crate) use records::Readings;

use crate::calls::Calls;
use crate::typescript::Types;

pub(crate) fn calls(types: Option<Types>) -> Calls {
    let mut calls = Calls { router: axum::Router::new(), types };
    crate::login::add(&mut calls);
    about::add(&mut calls);
    permissions::add(&mut calls);
    history::add(&mut calls);
    flow::add(&mut calls);
    topics::add(&mut calls);
    empty::add(&mut calls);
    settings::add(&mut calls);
    groups::add(&mut calls);
    records::add(&mut calls);
    reset::add(&mut calls);
    cluster::add(&mut calls);
    security::add(&mut calls);
    schemas::add(&mut calls);
    connectors::add(&mut calls);
    sql::add(&mut calls);
    calls
}
