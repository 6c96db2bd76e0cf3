//! A change stream: its command, and the joining of an event that the server has split.

use crate::event::{Event, Start};
use headwater_connector::Error;
use headwater_mongodb::login::Login;
use headwater_mongodb::server::{Cursor, Fault, Listed, Name, Server, malformed};
use mongodb::bson::{Bson, Document, RawDocumentBuf, doc};
use std::time::Duration;

const SPLIT_STAGE: &str = "$changeStreamSplitLargeEvent";
/// The most parts of one event. Each has up to 16 MB, and the server splits only between top fields.
const FRAGMENTS_MAX: i32 = 8;

/// Logs in, and checks that the server has change streams.
pub(crate) async fn connect(login: &Login) -> Result<Server, Fault> {
    let server = Server::connect(login).await?;
    if server.replica_set.is_none() && !server.is_sharded {
        return Err(Fault::Other(Error::fatal(
            "the server is not in a replica set, so it has no change streams: start it with --replSet \
             and run rs.initiate()",
        )));
    }
    Ok(server)
}

/// The part of the server that a stream watches.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    Deployment,
    Database(String),
    Collection(Name),
}

impl Scope {
    pub fn has(&self, name: &Name) -> bool {
        match self {
            Self::Deployment => !["admin", "config", "local"].contains(&name.database.as_str()),
            Self::Database(own) => *own == name.database,
            Self::Collection(own) => own == name,
        }
    }

    /// It is empty for the deployment.
    pub fn name(&self) -> String {
        match self {
            Self::Deployment => String::new(),
            Self::Database(database) => database.clone(),
            Self::Collection(name) => name.full(),
        }
    }

    pub async fn databases(&self, server: &Server) -> Result<Vec<String>, Fault> {
        match self {
            Self::Deployment => server.databases().await,
            Self::Database(database) | Self::Collection(Name { database, .. }) => {
                Ok(vec![database.clone()])
            }
        }
    }

    /// The collections in those databases that `allows` accepts, in the order of their own names.
    pub async fn collections(
        &self,
        server: &Server,
        allows: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<Name>, Fault> {
        if let Self::Collection(name) = self {
            return Ok(allows(&name.database).then(|| name.clone()).into_iter().collect());
        }
        let mut names = Vec::new();
        for database in self.databases(server).await?.iter().filter(|it| allows(it)) {
            let listed = server.list(database, None).await?.into_iter();
            names.extend(listed.filter(|it| it.1 == Listed::Collection).map(|it| it.0));
        }
        names.sort();
        Ok(names)
    }
}

/// The treatment of an event that is larger than a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Split {
    Never,
    IfPossible,
    Always,
}

#[derive(Debug)]
pub(crate) struct Watch {
    pub scope: Scope,
    /// The fields of the stage `$changeStream`.
    pub options: Document,
    pub pipeline: Vec<Document>,
    /// The pipeline may change or hide fields.
    pub has_user_stages: bool,
    pub collation: Option<Document>,
    pub split: Split,
    /// The server waits so long for an event before it reports its place.
    pub wait: Duration,
}

impl Watch {
    /// Takes the stage that splits events out of a user's pipeline, because it must come last and once.
    pub fn take_split(pipeline: &mut Vec<Document>) -> Option<Split> {
        pipeline.pop_if(|last| last.contains_key(SPLIT_STAGE)).map(|_| Split::Always)
    }

    /// The first reply has at most `first` events, and comes without a wait.
    pub async fn open(
        &self,
        server: &Server,
        start: Option<&Start>,
        first: i32,
        wait: Duration,
    ) -> Result<Cursor, Fault> {
        let mut options = self.options.clone();
        match start {
            // Unlike resumeAfter, it also takes the token of an invalidate event.
            Some(Start::After(token)) => {
                options.insert("startAfter", Document::try_from(token).map_err(malformed)?)
            }
            Some(Start::At(time)) => options.insert("startAtOperationTime", time),
            None => None,
        };
        let (database, target) = match &self.scope {
            Scope::Deployment => {
                options.insert("allChangesForCluster", true);
                ("admin", Bson::Int32(1))
            }
            Scope::Database(database) => (database.as_str(), Bson::Int32(1)),
            Scope::Collection(name) => (name.database.as_str(), name.collection.as_str().into()),
        };
        let mut pipeline = vec![doc! {"$changeStream": options}];
        pipeline.extend(self.pipeline.iter().cloned());
        if self.split == Split::Always || (self.split == Split::IfPossible && server.can_split) {
            pipeline.push(doc! {SPLIT_STAGE: {}});
        }
        let mut command =
            doc! {"aggregate": target, "pipeline": pipeline, "cursor": {"batchSize": first}};
        command.extend(self.collation.iter().map(|it| ("collation".to_owned(), it.into())));
        let cursor = server.cursor(database, command, Some(wait)).await;
        cursor.map_err(|it| it.needing("changeStream and find", database))
    }

    /// The token for a place, or for the end of the log.
    pub async fn token(
        &self,
        server: &Server,
        at: Option<&Start>,
    ) -> Result<RawDocumentBuf, Fault> {
        let reply = self.open(server, at, 0, self.wait).await?.next().await?;
        let token = reply.as_ref().and_then(|it| it.token()).map(ToOwned::to_owned);
        let missing = "the server gives no resume token without an event: use MongoDB 5.0 or later";
        token.ok_or_else(|| Error::fatal(missing).into())
    }
}

/// The parts of a large event so far.
#[derive(Default)]
pub(crate) struct Fragments {
    count: i32,
    fields: RawDocumentBuf,
}

impl Fragments {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the whole event after its last part. It has that part's token.
    pub fn add(&mut self, part: &Event<'_>) -> Result<Option<RawDocumentBuf>, Error> {
        let is_next =
            |(number, all): &(i32, i32)| *number == self.count + 1 && *all <= FRAGMENTS_MAX;
        let (Some((number, all)), Some(token)) = (part.fragment.filter(is_next), part.token) else {
            return Err(Error::fatal(format!(
                "a large event lacks a part, or has more than {FRAGMENTS_MAX}: store an offset before or after it"
            )));
        };
        self.count = number;
        for field in part.whole {
            let (name, value) = field.map_err(malformed)?;
            if !matches!(name.as_str(), "_id" | "splitEvent") {
                self.fields.append(name, value);
            }
        }
        if number < all {
            return Ok(None);
        }
        let mut whole = mongodb::bson::rawdoc! {"_id": token.to_owned()};
        for field in &std::mem::take(self).fields {
            let (name, value) = field.map_err(malformed)?;
            whole.append(name, value);
        }
        Ok(Some(whole))
    }
}
