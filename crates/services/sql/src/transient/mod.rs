//! Pull queries, push queries and `PRINT`. They belong to one request, and leave nothing behind on the brokers.

mod print;
mod pull;
mod push;
mod reader;
mod record;
mod reply;
mod task;

pub(crate) use pull::{PEER_PATH, answer_peer};
pub(crate) use push::Pushes;
pub(crate) use reader::Reader;
pub(crate) use reply::{LINES, Layout, Reply};

use crate::access::Rule;
use crate::refusal::{Outcome, Refusal};
use crate::session::Session;
use crate::shared::Shared;
use axum::http::request::Parts;
use axum::response::Response;
use headwater_sql_plan::pull::Ending;
use headwater_sql_syntax::{Statement, split};
use std::sync::Arc;
use tokio::runtime::Handle;

/// Answers one `SELECT` or `PRINT`.
pub(crate) async fn ask(
    shared: Arc<Shared>,
    mut session: Session,
    head: Parts,
    sql: &str,
    layout: Layout,
) -> Outcome<Response> {
    let (reply, response) = Reply::new(layout);
    match parse(&shared, &mut session, sql)? {
        Statement::Query(query) if query.emit.is_none() => {
            return pull::answer(shared, session, head, *query, reply, response).await;
        }
        // The boxes keep the future small for pull queries.
        Statement::Query(query) => Box::pin(push::start(shared, session, *query, reply)).await?,
        Statement::Print { topic, from_beginning, interval, limit } => {
            let print = print::Print { topic, from_beginning, interval, limit };
            Box::pin(print.start(shared, session, reply)).await?;
        }
        _ => {
            let reason = "this path takes SELECT and PRINT; send other statements to /ksql";
            return Err(Refusal::bad_statement(reason));
        }
    }
    response.await
}

fn parse(shared: &Shared, session: &mut Session, sql: &str) -> Outcome<Statement> {
    let [piece] = split(sql)?[..] else {
        return Err(Refusal::bad_statement("this path takes exactly one statement"));
    };
    let statement = piece.parse(shared.catalogue.now().catalog.types(), &session.variables)?;
    session.caller.begin(Rule::of(&statement).action);
    Ok(statement)
}

/// Gives the outcome of `work`, unless the client leaves or the server stops before.
async fn attended(
    shared: &Shared,
    left: impl Future<Output = ()>,
    work: impl Future<Output = Outcome<Option<Ending>>>,
) -> Outcome<Option<Ending>> {
    tokio::select! {
        biased;
        () = left => Ok(None),
        () = shared.stopped() => Err(Refusal::unavailable("the server stops")),
        outcome = work => outcome,
    }
}

/// Runs work that computes for long, or blocks on the registry. The callers bound the number of these threads.
fn on_own_thread(work: impl Future<Output = ()> + Send + 'static) -> Outcome {
    let (runtime, work) = (Handle::current(), Box::pin(work));
    let thread = std::thread::Builder::new().name("sql-query".to_owned());
    thread.spawn(move || runtime.block_on(work)).map(drop).map_err(Refusal::unavailable)
}
