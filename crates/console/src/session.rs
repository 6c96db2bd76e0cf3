//! One user's way to the cluster. Each request to a broker carries that user's login, so the broker's ACLs decide.

use crate::api::cluster;
use crate::config::{ConfigError, ConsoleConfig};
use crate::failure::{Failure, Outcome};
use crate::history::History;
use crate::services::{Kind, Link};
use headwater_client::acl::Operation;
use headwater_client::protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_client::{AdminClient, Destination};
use headwater_registry_client::RegistryClient;
use std::sync::Arc;
use tokio::sync::watch;

pub(crate) struct Session {
    /// `None` if the console has no login.
    pub user: Option<String>,
    pub config: Arc<ConsoleConfig>,
    /// Its `client()` has the config and the security for this user's consumers and producers.
    pub admin: AdminClient,
    /// The client that reads and writes records with schemas.
    pub registry: Option<RegistryClient>,
    pub history: History,
    pub cluster: cluster::Work,
    links: [Option<Link>; 3],
    has_ended: watch::Sender<bool>,
}

impl Session {
    pub fn new(
        config: &Arc<ConsoleConfig>,
        login: Option<(&str, &str)>,
    ) -> Result<Session, ConfigError> {
        let (security, client) = config.clients(login)?;
        let links = [&config.registry, &config.connect, &config.sql];
        Ok(Session {
            user: login.map(|(user, _)| user.to_owned()),
            config: Arc::clone(config),
            admin: AdminClient::with_security(client, security),
            registry: config.registry_client(login)?,
            history: History::default(),
            cluster: cluster::Work::default(),
            links: links.map(|link| link.as_ref().map(|link| link.for_user(login))),
            has_ended: watch::Sender::new(false),
        })
    }

    /// Refuses a change in a console that is read-only, and logs any other.
    pub fn may_change(&self, call: &str) -> Outcome<()> {
        if self.config.is_read_only {
            let remedy = "Start it without --read-only to make changes.";
            return Err(Failure::forbidden("This console is read-only").remedy(remedy));
        }
        tracing::info!(call, user = self.user, "the console takes a change");
        Ok(())
    }

    /// A service, for a user who has the right `needs` on the cluster.
    ///
    /// A service works with its own rights, on any topic, and it may have no login. So the console asks the broker
    /// first: `Describe` to look at a service, and `Alter` to change it or to read records through it.
    pub async fn service(&self, kind: Kind, needs: Operation) -> Outcome<&Link> {
        let link = self.links.get(kind as usize).and_then(Option::as_ref).ok_or_else(|| {
            Failure::missing(format!("{} is not set up", kind.title())).remedy(format!(
                "Start the console with --set {}url=http://HOST:PORT.",
                kind.prefix()
            ))
        })?;
        if !self.may_on_cluster(needs).await? {
            return Err(Failure::forbidden(format!(
                "{} needs the right {needs} on the cluster",
                kind.title()
            ))
            .remedy("Ask an administrator for that ACL."));
        }
        Ok(link)
    }

    /// Whether the user has a right on the cluster. Over PLAINTEXT nobody has a name, so the console checks nothing.
    pub async fn may_on_cluster(&self, operation: Operation) -> Outcome<bool> {
        let protocol = self.config.client.get("security.protocol");
        if protocol.is_none_or(|it| it.trim().eq_ignore_ascii_case("PLAINTEXT")) {
            return Ok(true);
        }
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let rights = self
            .admin
            .client()
            .call(&Destination::AnyBroker, &request)
            .await?
            .cluster_authorized_operations;
        Ok(rights & (1 << operation.code()) != 0)
    }

    /// Ends the streams and the background work of this session.
    pub fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// Waits for a logout, the expiry of the login, or the stop of the console.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut has_ended = self.has_ended.subscribe();
        async move { drop(has_ended.wait_for(|it| *it).await) }
    }
}
