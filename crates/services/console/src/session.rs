//! One user's way to the cluster and its services, and the checks of that user's ACLs.

use crate::api::cluster;
use crate::config::ClusterConfig;
use crate::failure::{Failure, Outcome};
use crate::history::History;
use crate::services::{Kind, Link, UserLink, segment};
use headwater_client::acl::Operation;
use headwater_client::protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_client::{AdminClient, Destination};
use headwater_formats::framing::SchemaId;
use headwater_http::{Authorizer, Permissions, Principal, Resource};
use headwater_registry_client::RegistryClient;
use headwater_settings::full_name;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// The console's name in metrics and in the audit log.
pub(crate) const SERVICE: &str = "console";
/// The permissions for schemas that a session remembers.
const READABLE_SCHEMAS_MAX: usize = 256;

/// Each super user, administrator and service has one of these permissions on the cluster.
const PRIVILEGES: [Operation; 3] =
    [Operation::Alter, Operation::ClusterAction, Operation::DescribeConfigs];

/// The clients of one identity: a user's, or the console's own.
#[derive(Clone)]
pub(crate) struct Clients {
    pub admin: AdminClient,
    pub registry: Option<RegistryClient>,
    /// By [`Kind`].
    pub links: [Option<Link>; 3],
}

pub(crate) struct Session {
    pub principal: Principal,
    pub config: Arc<ClusterConfig>,
    /// Its `client()` has the config and the security for this user's consumers and producers.
    pub admin: AdminClient,
    /// The client that reads and writes records with schemas. See [`Session::may_read_schema`].
    pub registry: Option<RegistryClient>,
    pub history: History,
    pub cluster: cluster::Work,
    /// False for a name from single sign-on that could be that of an administrator or a service.
    pub may_be_privileged: bool,
    pub is_single_sign_on: bool,
    /// True for single sign-on without a list of users. Every user of the provider can get such a session.
    pub needs_acls: bool,
    /// `None` if `admin` has the user's own login, so that the brokers decide.
    authorizer: Option<Authorizer>,
    links: [Option<UserLink>; 3],
    /// The registry's paths that the user could read at the last attempt.
    readable_schemas: Mutex<BTreeSet<String>>,
    has_ended: watch::Sender<bool>,
}

impl Session {
    pub fn new(
        config: &Arc<ClusterConfig>,
        principal: Principal,
        Clients { admin, registry, links }: Clients,
        authorizer: Option<Authorizer>,
    ) -> Session {
        Session {
            links: links.map(|link| link.map(|link| UserLink::new(link, &principal))),
            principal,
            config: Arc::clone(config),
            admin,
            registry,
            history: History::default(),
            cluster: cluster::Work::default(),
            may_be_privileged: true,
            is_single_sign_on: false,
            needs_acls: false,
            authorizer,
            readable_schemas: Mutex::default(),
            has_ended: watch::Sender::new(false),
        }
    }

    /// Refuses a change in a console that is read-only.
    pub fn may_change(&self) -> Outcome<()> {
        if let Some(name) = self.config.name.as_ref().filter(|_| self.config.is_read_only) {
            let remedy = "To make changes, start the console without read.only for this cluster.";
            return Err(
                Failure::forbidden(format!("The cluster {name} is read-only")).remedy(remedy)
            );
        }
        if self.config.is_read_only {
            let remedy = "Start it without --read-only to make changes.";
            return Err(Failure::forbidden("This console is read-only").remedy(remedy));
        }
        Ok(())
    }

    /// Lets a new call see the ACLs that were changed before it.
    pub async fn catch_up(&self) {
        if let Some(authorizer) = &self.authorizer {
            authorizer.catch_up(&self.principal, None).await;
        }
    }

    /// The permissions that the console must check for this user. They allow everything if the brokers decide.
    pub async fn permissions(&self) -> Outcome<Permissions> {
        let Some(authorizer) = &self.authorizer else {
            return Ok(Permissions::unrestricted(SERVICE, self.principal.clone()));
        };
        let permissions = authorizer.permissions(&self.principal).await?;
        if self.needs_acls && !permissions.is_enforced() {
            let message = "No ACLs apply to this cluster, so single sign-on needs a list of users";
            return Err(Failure::forbidden(message).remedy(format!(
                "Add {} to the setting {}, or enable ACLs.",
                self.principal.name(),
                full_name(SERVICE, "oidc.allowed.users")
            )));
        }
        if !self.may_be_privileged
            && permissions.is_enforced()
            && PRIVILEGES.iter().any(|it| permissions.allows(*it, Resource::Cluster))
        {
            let message = format!("{} is an administrator or a service in Kafka", self.principal);
            return Err(Failure::forbidden(message).remedy(format!(
                "If that user is you, ask for your name in the setting {}.",
                full_name(SERVICE, "oidc.privileged.users")
            )));
        }
        Ok(permissions)
    }

    /// Fails if the console must check this permission, and the user lacks it.
    pub async fn need(&self, operation: Operation, resource: Resource<'_>) -> Outcome<()> {
        Ok(self.permissions().await?.check(operation, resource)?)
    }

    /// A service, for a call of this user.
    ///
    /// A service that does not apply the user's ACLs works on any topic. Then the user needs `fallback` on the cluster:
    /// `Describe` to look at the service, and `Alter` to change it or to read records through it.
    pub async fn service(&self, kind: Kind, fallback: Operation) -> Outcome<&Link> {
        if let Some(link) = self.enforcing(kind).await? {
            return Ok(link);
        }
        if !self.may_on_cluster(fallback).await? {
            let title = kind.title();
            return Err(Failure::forbidden(format!(
                "{title} does not apply your ACLs, so you need the {fallback} permission on the cluster"
            ))
            .remedy("Ask an administrator for that ACL, or to set authentication.method=KAFKA at that service."));
        }
        Ok(self.link(kind)?.plain())
    }

    /// The service, if it applies this user's ACLs.
    pub async fn enforcing(&self, kind: Kind) -> Outcome<Option<&Link>> {
        let link = self.link(kind)?;
        if self.authorizer.is_some() && !self.permissions().await?.is_enforced() {
            return Ok(None);
        }
        link.enforcing().await
    }

    /// Asks the registry on the user's behalf, because [`Session::registry`] may have another identity, and it caches.
    ///
    /// `subject` chooses the context of the id. While the registry is down, its last answer counts.
    pub async fn may_read_schema(&self, subject: &str, id: SchemaId) -> Outcome<()> {
        let path = match id {
            SchemaId::Id(_) if subject.is_empty() => format!("/schemas/ids/{id}"),
            SchemaId::Id(_) => format!("/schemas/ids/{id}?subject={}", segment(subject)?),
            _ => format!("/schemas/guids/{id}"),
        };
        let outcome = match self.enforcing(Kind::Registry).await {
            Ok(Some(registry)) => registry.call::<IgnoredAny>("GET", &path, None).await.map(drop),
            outcome => outcome.map(drop),
        };
        let mut readable = self.readable_schemas.lock();
        match &outcome {
            Ok(()) => {
                if readable.len() >= READABLE_SCHEMAS_MAX {
                    readable.pop_first();
                }
                readable.insert(path);
            }
            Err(failure) if failure.status.is_client_error() => {
                readable.remove(&path);
            }
            Err(_) if readable.contains(&path) => return Ok(()),
            Err(_) => {}
        }
        outcome
    }

    fn link(&self, kind: Kind) -> Outcome<&UserLink> {
        self.links.get(kind as usize).and_then(Option::as_ref).ok_or_else(|| {
            let cluster = self.config.name.as_ref().map(|name| format!("clusters.{name}."));
            Failure::missing(format!("{} is not configured", kind.title())).remedy(format!(
                "Start the console with --set {}{}url=http://HOST:PORT.",
                cluster.unwrap_or_default(),
                kind.prefix()
            ))
        })
    }

    /// Whether the user has a permission on the cluster. The identity of `admin` needs it too, unless that has no name.
    pub async fn may_on_cluster(&self, operation: Operation) -> Outcome<bool> {
        if !self.permissions().await?.allows(operation, Resource::Cluster) {
            return Ok(false);
        }
        let protocol = self.config.client.get("security.protocol");
        if protocol.is_none_or(|it| it.trim().eq_ignore_ascii_case("PLAINTEXT")) {
            return Ok(true);
        }
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let answer = self.admin.client().call(&Destination::AnyBroker, &request).await?;
        Ok(answer.cluster_authorized_operations & (1 << operation.code()) != 0)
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
