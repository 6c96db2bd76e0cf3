//! A real server with a client, for the tests of the connectors.

#![expect(clippy::unwrap_used, reason = "only tests use it")]

use headwater_connector::testing::{Server, until};
use mongodb::Client;
use mongodb::bson::{Document, doc};
use std::os::unix::fs::PermissionsExt;

pub struct Database {
    pub server: Server,
    pub client: Client,
    pub uri: String,
}

impl Database {
    pub async fn start(arguments: &[&str]) -> Self {
        Self::connect(Server::start("mongodb", arguments)).await
    }

    /// Returns a router, and the config server that is its only shard.
    pub async fn start_sharded() -> (Self, Server) {
        let shard = Server::start("mongodb", &["--configsvr"]);
        let address = format!("rs0/127.0.0.1:{}", shard.port());
        let router = Self::connect(Server::start("mongos", &["--configdb", &address])).await;
        router.run("admin", doc! {"transitionFromDedicatedConfigServer": 1}).await;
        (router, shard)
    }

    async fn connect(server: Server) -> Self {
        let uri = uri(&server, "", "");
        Self { client: Client::with_uri_str(&uri).await.unwrap(), server, uri }
    }

    pub async fn run(&self, database: &str, command: Document) -> Document {
        let reply = self.client.database(database).run_command(command).await.unwrap();
        assert!(!reply.contains_key("writeErrors"), "{reply}");
        reply
    }

    pub async fn insert(
        &self,
        database: &str,
        collection: &str,
        ids: impl IntoIterator<Item = i32>,
    ) {
        let documents: Vec<_> = ids.into_iter().map(|id| doc! {"_id": id}).collect();
        self.run(database, doc! {"insert": collection, "documents": documents}).await;
    }

    pub async fn transaction(&self, database: &str, commands: Vec<Document>) {
        let mut session = self.client.start_session().await.unwrap();
        let database = self.client.database(database);
        // A busy server may not get a lock in time, and then asks for another try.
        until("the transaction commits", async || {
            session.start_transaction().await.unwrap();
            for command in &commands {
                if let Err(error) =
                    database.run_command(command.clone()).session(&mut session).await
                {
                    assert!(error.contains_label("TransientTransactionError"), "{error}");
                    session.abort_transaction().await.unwrap();
                    return false;
                }
            }
            session.commit_transaction().await.unwrap();
            true
        })
        .await;
    }

    /// Writes a file that only this user may read into the server's directory, and returns its path.
    pub fn write_secret(&self, name: &str, text: &str) -> String {
        let path = self.server.folder().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

/// The timeouts outlast the stalls of a busy machine.
pub fn uri(server: &Server, login: &str, options: &str) -> String {
    let timeouts = "serverSelectionTimeoutMS=300000&connectTimeoutMS=300000";
    format!("mongodb://{login}127.0.0.1:{}/?{timeouts}{options}", server.port())
}
