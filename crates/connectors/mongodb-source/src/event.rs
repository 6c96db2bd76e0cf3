//! The fields of a change event, and the token after which a stream resumes.

use crate::elements::{each_valid_field, field};
use headwater_connector::Error;
use headwater_mongodb::server::Name;
use mongodb::bson::{RawDocument, RawDocumentBuf, Timestamp};

/// An event borrows its parts from the server's reply. A user's pipeline may have removed any of them.
#[derive(Clone, Copy)]
pub(crate) struct Event<'a> {
    pub whole: &'a RawDocument,
    pub token: Option<&'a RawDocument>,
    pub operation: &'a str,
    pub time: Option<Timestamp>,
    pub wall_ms: Option<i64>,
    pub database: &'a str,
    pub collection: &'a str,
    pub key: Option<&'a RawDocument>,
    pub before: Option<&'a RawDocument>,
    /// It is `Some(None)` if the server has looked the document up and has not found it.
    pub after: Option<Option<&'a RawDocument>>,
    pub update: Option<&'a RawDocument>,
    pub session: Option<&'a RawDocument>,
    pub transaction: Option<i64>,
    /// This part's number from 1, and the number of all parts.
    pub fragment: Option<(i32, i32)>,
}

impl<'a> Event<'a> {
    pub fn parse(whole: &'a RawDocument) -> Result<Self, Error> {
        let mut event = Self {
            whole,
            token: None,
            operation: "",
            time: None,
            wall_ms: None,
            database: "",
            collection: "",
            key: None,
            before: None,
            after: None,
            update: None,
            session: None,
            transaction: None,
            fragment: None,
        };
        // Only a field that a pipeline has added can be a string with broken bytes.
        each_valid_field(whole, |name, value| {
            let document = value.as_document();
            match name {
                "_id" => event.token = document,
                "operationType" => event.operation = value.as_str().unwrap_or_default(),
                "clusterTime" => event.time = value.as_timestamp(),
                "wallTime" => event.wall_ms = value.as_datetime().map(|it| it.timestamp_millis()),
                "ns" => (event.database, event.collection) = names(document),
                "documentKey" => event.key = document,
                "fullDocumentBeforeChange" => event.before = document,
                "fullDocument" => event.after = Some(document),
                "updateDescription" => event.update = document,
                "lsid" => event.session = document,
                "txnNumber" => event.transaction = value.as_i64(),
                "splitEvent" => {
                    let number = |name| document.and_then(|it| it.get_i32(name).ok());
                    event.fragment = number("fragment").zip(number("of"));
                }
                _ => {}
            }
        })?;
        Ok(event)
    }

    pub fn name(&self) -> Name {
        Name { database: self.database.to_owned(), collection: self.collection.to_owned() }
    }

    /// The time of the change in milliseconds. A server before 6.0 gives whole seconds.
    pub fn millis(&self) -> Option<i64> {
        self.wall_ms.or(self.time.map(|it| i64::from(it.time) * 1000))
    }
}

/// The database and the collection in a field such as `ns`.
pub(crate) fn names(parts: Option<&RawDocument>) -> (&str, &str) {
    let name = |part| parts.and_then(|it| field(it, part)?.as_str()).unwrap_or_default();
    (name("db"), name("coll"))
}

/// A place in the server's log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Start {
    /// The stream goes on after this token.
    After(RawDocumentBuf),
    /// The stream includes the changes of this time.
    At(Timestamp),
}

/// The cluster time with which a resume token starts.
pub(crate) fn token_time(token: &RawDocument) -> Option<Timestamp> {
    let digits = field(token, "_data")?.as_str()?.strip_prefix("82")?.get(..16)?;
    u64::from_str_radix(digits, 16).ok().map(timestamp)
}

pub(crate) fn timestamp(number: u64) -> Timestamp {
    Timestamp { time: (number >> 32) as u32, increment: number as u32 }
}

/// A number that rises with the time.
pub(crate) fn ordinal(time: Timestamp) -> u64 {
    (u64::from(time.time) << 32) | u64::from(time.increment)
}

pub(crate) fn just_before(time: Timestamp) -> Timestamp {
    timestamp(ordinal(time).saturating_sub(1))
}
