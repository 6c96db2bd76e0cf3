//! Reading, filtering, downloading and producing records. No call joins a group or commits an offset.
//!
//! `pages` answers the page's calls. It asks a `pager` which offsets to read, and a `scan` reads them. `decode` chooses
//! the decoder of each key and value.

mod columns;
mod condition;
mod convert;
mod decode;
mod download;
mod filter;
mod leaders;
mod pager;
mod pages;
mod produce;
mod query;
pub(super) mod record;
mod resend;
mod row;
mod sample;
mod scan;
mod worker;

pub(crate) use worker::Readings;

use crate::calls::Calls;

pub(super) fn add(calls: &mut Calls) {
    calls.stream("records", pages::page);
    calls.stream("records/live", pages::live);
    calls.read("records/one", pages::one);
    calls.route(download::NAME, axum::routing::get(download::download));
    calls.route(download::EXPORT, axum::routing::post(download::export));
    calls.read("records/messages", pages::messages);
    calls.read("records/subjects", produce::subjects);
    calls.read("records/schema-id", produce::schema_id);
    calls.read("records/sample", produce::sample);
    calls.change("records/produce", produce::produce);
    calls.change("records/resend", resend::resend);
}
