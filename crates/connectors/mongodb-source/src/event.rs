//! The fields of a change event, and the token after which a stream resumes.

use headwater_connector::Error;
use headwater_mongodb::server::{Name, malformed};
use mongodb::bson::{RawBsonRef, RawDocument, RawDocumentBuf, Timestamp};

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
        for element in whole.iter_elements() {
            let element = element.map_err(malformed)?;
            // Only a field that a pipeline has added can be a string with broken bytes.
            let Ok(value) = element.value() else { continue };
            let document = value.as_document();
            match element.key().as_str() {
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
        }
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
pub(crate) fn names(field: Option<&RawDocument>) -> (&str, &str) {
    let name = |part| field.and_then(|it| it.get_str(part).ok()).unwrap_or_default();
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
    let digits = token.get_str("_data").ok()?.strip_prefix("82")?.get(..16)?;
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

/// Visits each field. Bytes in a string that are not UTF-8 become U+FFFD, as in Java.
pub(crate) fn each_field(
    document: &RawDocument,
    mut visit: impl FnMut(&str, RawBsonRef<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    for element in document.iter_elements() {
        let element = element.map_err(malformed)?;
        let name = element.key().as_str();
        match element.value() {
            Ok(value) => visit(name, value)?,
            Err(_) => {
                visit(name, element.value_utf8_lossy().map_err(malformed)?.as_raw_bson_ref())?
            }
        }
    }
    Ok(())
}
