//! The catalog of a task's tables. Both kinds take the requests of Iceberg's REST protocol.

use crate::metadata::{Metadata, Spec};
use crate::rest::Rest;
use crate::warehouse::BuiltIn;
use headwater_connector::{Error, Json, Properties};

pub(crate) enum Catalog {
    Rest(Rest),
    BuiltIn(BuiltIn),
}

pub(crate) struct NewTable {
    pub schema: Json,
    pub spec: Spec,
    pub properties: Properties,
}

/// The catalog's answer to a change. After an error instead, the outcome is unknown.
pub(crate) enum Answer {
    Applied(Box<Metadata>),
    /// The table has changed since it was loaded.
    Conflict,
    Invalid(Error),
}

impl Catalog {
    pub fn is_built_in(&self) -> bool {
        matches!(self, Self::BuiltIn(_))
    }

    /// Gives the table with the properties for its files, if it exists.
    pub async fn load(&self, table: &str) -> Result<Option<(Metadata, Properties)>, Error> {
        match self {
            Self::Rest(it) => it.load(table).await,
            Self::BuiltIn(it) => it.load(table).await,
        }
    }

    /// Creates the table and its namespace. It is no error if another task was faster.
    pub async fn create(&self, table: &str, new: NewTable) -> Result<(), Error> {
        match self {
            Self::Rest(it) => it.create(table, new).await,
            Self::BuiltIn(it) => it.create(table, new).await,
        }
    }

    pub async fn update(&self, table: &str, body: &Json) -> Result<Answer, Error> {
        match self {
            Self::Rest(it) => it.update(table, body).await,
            Self::BuiltIn(it) => it.update(table, body).await,
        }
    }
}
