//! Reading, filtering, downloading and producing records. No call joins a group or commits an offset.
//!
//! `pages` answers the page's calls. It asks a `pager` which offsets to read, and a `scan` reads them.

mod condition;
mod decode;
mod download;
mod filter;
mod leaders;
mod pager;
mod pages;
mod produce;
mod query;
pub(super) mod record;
mod row;
mod scan;
mod worker;

use crate::calls::Calls;

pub(super) fn add(calls: &mut Calls) {
    calls.stream("records", pages::page);
    calls.stream("records/live", pages::live);
    calls.read("records/one", pages::one);
    calls.route(download::NAME, axum::routing::get(download::download));
    calls.read("records/subjects", produce::subjects);
    calls.read("records/schema-id", produce::schema_id);
    calls.change("records/produce", produce::produce);
}
