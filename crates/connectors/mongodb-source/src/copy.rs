//! Reads a whole collection, for a snapshot or a scan.

use headwater_mongodb::server::{Cursor, Fault, Name, REPLY_DOCUMENTS_MAX, Server};
use mongodb::bson::{Document, doc};

/// The number of documents by the server's statistics.
pub(crate) async fn estimate(server: &Server, name: &Name) -> Result<u64, Fault> {
    let reply = server.command(&name.database, doc! {"count": &name.collection}).await;
    let reply = reply.map_err(|it| it.needing("find", &name.database))?;
    Ok(reply.get_i32("n").map(i64::from).or(reply.get_i64("n")).unwrap_or(0).unsigned_abs())
}

pub(crate) async fn open(
    server: &Server,
    name: &Name,
    pipeline: Vec<Document>,
    concern: &Document,
) -> Result<Cursor, Fault> {
    let command = doc! {
        "aggregate": &name.collection, "pipeline": pipeline, "readConcern": concern,
        "cursor": {"batchSize": REPLY_DOCUMENTS_MAX},
    };
    let cursor = server.cursor(&name.database, command, None).await;
    cursor.map_err(|it| it.needing("find", &name.database))
}
