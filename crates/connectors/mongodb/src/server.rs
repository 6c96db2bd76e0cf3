//! Commands and cursors on raw bytes, and the class of each of the server's errors.

use crate::login::Login;
use crate::tls;
use futures_util::StreamExt;
use headwater_connector::Error;
use mongodb::bson::{Document, RawDocument, RawDocumentBuf, Timestamp, doc};
use mongodb::error::ErrorKind;
use mongodb::options::{ClientOptions, ReadPreference, SelectionCriteria};
use mongodb::raw_batch_cursor::{RawBatch, RawBatchCursor};
use mongodb::{Client, bson::Bson};
use std::fmt::Display;
use std::time::Duration;

/// A reply has at most so many documents, and at most 16 MB.
pub const REPLY_DOCUMENTS_MAX: u32 = 2048;
/// The wire version of MongoDB 7.0, which can split a large event.
const SPLITTING_WIRE_VERSION: i32 = 21;
pub const UNAUTHORIZED: i32 = 13;
const TOO_LARGE: i32 = 10334;
const SNAPSHOT_UNAVAILABLE: i32 = 246;
const STREAM_FATAL: i32 = 280;
const HISTORY_LOST: i32 = 286;
/// The codes for a lost cursor, an election, a shutdown, a timeout, a moved chunk and an overload.
const TRANSIENT: &[i32] = &[
    6, 7, 24, 43, 50, 63, 89, 91, 94, 133, 134, 136, 150, 175, 189, 202, 211, 234, 237, 239, 246,
    249, 262, 462, 9001, 10107, 11600, 11601, 11602, 13388, 13435, 13436,
];

const NO_TOKEN: &str = "MongoDB's oplog no longer has the stored resume token, so changes are lost. \
    The oplog is too small, or the server is not the one that the offset is from: connect to a server \
    that has the token";

pub fn is_transient(code: i32) -> bool {
    TRANSIENT.contains(&code)
}

/// An error with the facts on which a caller may act.
#[derive(Debug)]
pub enum Fault {
    /// The server's log does not have the position from which the stream must continue. The text is the reason.
    Lost(&'static str),
    /// The user lacks a permission. The text names it.
    Denied(String),
    Other(Error),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Lost(reason) => Self::fatal(format!(
                "{reason}, or reset the connector's offsets for a new snapshot, which loses the deletes since the \
                 last offset"
            )),
            Fault::Denied(message) => Self::fatal(message),
            Fault::Other(error) => error,
        }
    }
}

impl From<mongodb::error::Error> for Fault {
    /// Only the error's kind is printed, because the whole error may quote the server's reply.
    fn from(error: mongodb::error::Error) -> Self {
        let transient = || Error::transient(format!("MongoDB is not available: {}", error.kind));
        Self::Other(match &*error.kind {
            ErrorKind::Command(command) => match (command.code, &command.message) {
                (HISTORY_LOST, _) => return Self::Lost(NO_TOKEN),
                (STREAM_FATAL, text) if text.contains("token was not found") => {
                    return Self::Lost(NO_TOKEN);
                }
                (UNAUTHORIZED, text) if text.contains("requires authentication") => {
                    Error::fatal("MongoDB asks for a login: give a user and a password")
                }
                (UNAUTHORIZED, _) => return Self::Denied("the user lacks a permission".to_owned()),
                (TOO_LARGE, _) => Error::fatal(
                    "an event is larger than 16 MB: use MongoDB 7.0 or later and let the connector split \
                     events, or remove fields with a pipeline",
                ),
                (SNAPSHOT_UNAVAILABLE, text) if text.contains("capped") => {
                    Error::fatal("this server cannot read a capped collection at one time")
                }
                (code, _) if is_transient(code) => transient(),
                _ if error.contains_label("ResumableChangeStreamError") => transient(),
                (code, text) => Error::fatal(format!("MongoDB answers with error {code}: {text}")),
            },
            ErrorKind::Authentication { message, .. } if !is_shutdown(message) => {
                Error::fatal(format!(
                    "MongoDB refuses the login ({message}): check the user, the password and authSource"
                ))
            }
            ErrorKind::Authentication { .. }
            | ErrorKind::Io(_)
            | ErrorKind::DnsResolve { .. }
            | ErrorKind::ServerSelection { .. }
            | ErrorKind::ConnectionPoolCleared { .. } => transient(),
            other => Error::fatal(format!("MongoDB's client fails: {other}")),
        })
    }
}

fn is_shutdown(message: &str) -> bool {
    let message = message.to_lowercase();
    ["shutdown", "shutting down", "interrupted"].iter().any(|it| message.contains(it))
}

impl Fault {
    /// Names the permission that a denied command needs, and the database of that command.
    pub fn needing(self, actions: &str, database: &str) -> Self {
        let (place, role) = match database {
            "admin" => ("all databases".to_owned(), "readAnyDatabase"),
            name => (format!("the database {name}"), "read"),
        };
        match self {
            Self::Denied(_) => Self::Denied(format!(
                "the user may not run {actions} on {place}: grant the role {role} in {database}, or capture less"
            )),
            other => other,
        }
    }
}

/// A collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub collection: String,
    pub database: String,
}

impl Name {
    pub fn parse(full: &str) -> Option<Self> {
        let (database, collection) = full.split_once('.')?;
        let name = Self { database: database.to_owned(), collection: collection.to_owned() };
        (!database.is_empty() && !collection.is_empty()).then_some(name)
    }

    pub fn full(&self) -> String {
        format!("{}.{}", self.database, self.collection)
    }
}

pub struct Server {
    client: Client,
    preference: SelectionCriteria,
    /// A sharded cluster has none.
    pub replica_set: Option<String>,
    pub is_sharded: bool,
    pub can_split: bool,
}

impl Server {
    /// Logs in.
    pub async fn connect(login: &Login) -> Result<Self, Fault> {
        let mut options = ClientOptions::parse(login.parsed.clone()).await?;
        options.app_name.get_or_insert_with(|| "headwater".to_owned());
        let preference = options.selection_criteria.clone();
        let preference = preference.unwrap_or(ReadPreference::Primary.into());
        let has_no_mode = options.tls.is_none() && !login.allows_plain;
        let is_public = has_no_mode && tls::choose(&mut options).await?;
        let is_direct = options.direct_connection == Some(true);
        let client = Client::with_options(options)?;
        let mut server =
            Self { client, preference, replica_set: None, is_sharded: false, can_split: false };
        let hello = match server.command("admin", doc! {"hello": 1}).await {
            // The driver reports a failure of TLS as a server that is not available.
            Err(Fault::Other(error)) if is_public && error.is_transient() => {
                return Err(Error::transient(format!("{error}; {}", tls::PUBLIC)).into());
            }
            outcome => outcome?,
        };
        if has_no_mode && !is_public && !is_direct {
            tls::check_members(&hello).await?;
        }
        server.replica_set = hello.get_str("setName").ok().map(str::to_owned);
        server.is_sharded = hello.get_str("msg").ok() == Some("isdbgrid");
        server.can_split = hello.get_i32("maxWireVersion").unwrap_or(0) >= SPLITTING_WIRE_VERSION;
        Ok(server)
    }

    pub async fn command(&self, database: &str, command: Document) -> Result<Document, Fault> {
        let (database, preference) = (self.client.database(database), self.preference(&command));
        Ok(database.run_command(command).selection_criteria(preference).await?)
    }

    /// Runs a command on the primary. The error is the driver's, because the caller needs its code.
    pub async fn on_primary(
        &self,
        database: &str,
        command: RawDocumentBuf,
    ) -> Result<Document, mongodb::error::Error> {
        let database = self.client.database(database);
        database.run_raw_command(command).selection_criteria(ReadPreference::Primary.into()).await
    }

    /// A list comes from the primary, because it takes no read concern, and a secondary may lack a new collection.
    /// So does the time, because a secondary may lag.
    fn preference(&self, command: &Document) -> SelectionCriteria {
        match command.keys().next().is_some_and(|it| it.starts_with("list") || it == "ping") {
            true => ReadPreference::Primary.into(),
            false => self.preference.clone(),
        }
    }

    /// Runs a command that opens a cursor. Only a change stream has a `wait`.
    pub async fn cursor(
        &self,
        database: &str,
        command: Document,
        wait: Option<Duration>,
    ) -> Result<Cursor, Fault> {
        let (database, preference) = (self.client.database(database), self.preference(&command));
        let action = database.run_cursor_command(command).batch_size(REPLY_DOCUMENTS_MAX);
        let action = action.selection_criteria(preference);
        let action = if let Some(wait) = wait { action.max_time(wait) } else { action };
        Ok(Cursor(action.batch().await?))
    }

    /// All results of a query whose limit is small.
    pub async fn find(
        &self,
        database: &str,
        command: Document,
    ) -> Result<Vec<RawDocumentBuf>, Fault> {
        let (mut cursor, mut all) = (self.cursor(database, command, None).await?, Vec::new());
        while let Some(reply) = cursor.next().await? {
            all.extend(reply.documents()?.into_iter().map(ToOwned::to_owned));
        }
        Ok(all)
    }

    /// A cluster time that is not before any write that the primary has taken, or any reply that this client has had.
    pub async fn time(&self) -> Result<Timestamp, Fault> {
        let reply = self.command("admin", doc! {"ping": 1}).await?;
        let time =
            reply.get_document("$clusterTime").and_then(|it| it.get_timestamp("clusterTime"));
        // A new replica set has no keys to sign the time with for a moment.
        time.map_err(|_| Error::transient("MongoDB has no cluster time yet").into())
    }

    /// A read concern that shows all writes so far, also on a secondary or after an election.
    pub async fn majority_after_now(&self) -> Result<Document, Fault> {
        Ok(doc! {"level": "majority", "afterClusterTime": self.time().await?})
    }

    /// The databases that the user may see, without the server's own.
    pub async fn databases(&self) -> Result<Vec<String>, Fault> {
        let list = doc! {"listDatabases": 1, "nameOnly": true};
        let reply = self.command("admin", list).await;
        let reply = reply.map_err(|it| it.needing("listDatabases", "admin"))?;
        let name = |it: &Bson| Some(it.as_document()?.get_str("name").ok()?.to_owned());
        let names = reply.get_array("databases").map_err(malformed)?.iter().filter_map(name);
        Ok(names.filter(|it| !["admin", "config", "local"].contains(&it.as_str())).collect())
    }

    /// The collections, views and time series of a database, without the server's own.
    pub async fn list(
        &self,
        database: &str,
        only: Option<&str>,
    ) -> Result<Vec<(Name, Listed)>, Fault> {
        let mut list = doc! {"listCollections": 1, "nameOnly": true};
        if let Some(name) = only {
            // A permission for this collection is then enough.
            list.extend(doc! {"authorizedCollections": true, "filter": {"name": name}});
        }
        let cursor = self.cursor(database, list, None).await;
        let mut cursor = cursor.map_err(|it| it.needing("listCollections", database))?;
        let mut all = Vec::new();
        while let Some(reply) = cursor.next().await? {
            for entry in reply.documents()? {
                let collection = entry.get_str("name").map_err(malformed)?.to_owned();
                let kind = match entry.get_str("type").unwrap_or_default() {
                    "view" => Listed::View,
                    "timeseries" => Listed::TimeSeries,
                    _ => Listed::Collection,
                };
                if !collection.starts_with("system.") {
                    all.push((Name { database: database.to_owned(), collection }, kind));
                }
            }
        }
        Ok(all)
    }
}

/// The kind of an entry in a database. Only a collection has change events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    Collection,
    View,
    TimeSeries,
}

pub struct Cursor(RawBatchCursor);

impl Cursor {
    pub async fn next(&mut self) -> Result<Option<Reply>, Fault> {
        Ok(self.0.next().await.transpose()?.map(Reply))
    }
}

pub struct Reply(RawBatch);

impl Reply {
    pub fn documents(&self) -> Result<Vec<&RawDocument>, Error> {
        let items = self.0.doc_slices().map_err(|it| malformed(it.kind))?.into_iter();
        let items = items.map(|it| it.map_err(malformed));
        items.map(|it| it?.as_document().ok_or_else(|| malformed("not an object"))).collect()
    }

    /// The place up to which the server has read its log for a change stream.
    pub fn token(&self) -> Option<&RawDocument> {
        let cursor = self.0.as_raw_document().get_document("cursor").ok()?;
        cursor.get_document("postBatchResumeToken").ok()
    }
}

pub fn malformed(error: impl Display) -> Error {
    Error::fatal(format!(
        "MongoDB has sent a document that is not valid BSON ({error}): leave it out with a pipeline"
    ))
}
