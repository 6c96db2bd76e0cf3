//! Reads the cluster's ACLs, and keeps them for a moment.
//!
//! One read runs at a time, and only while somebody asks. If the ACLs cannot be read, callers are denied.
//! A request first waits for a new read, as far as the `Budget` allows, so that a new ACL applies to it.

use super::budget::Budget;
use super::{Denial, Permissions, Resource};
use crate::settings::{HttpSettings, SettingsError};
use headwater_client::admin::{ConfigResource, DescribeAcls, DescribeCluster, DescribeConfigs};
use headwater_client::{
    AdminClient, AdminError, BrokerId, CallError, Destination, ErrorCode, MetadataRequestFor,
    Operation, SendError,
};
use headwater_security::Principal;
use headwater_security::acl::{self, Acl, AclFilter, Acls, Permission, Policy, WILDCARD};
use headwater_settings::{flag, text};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// The setting that turns the checks off.
pub const ENABLED: &str = "authorization.enabled";
const PREFIX: &str = "authorization.";
/// The broker's settings that grant permissions without an ACL.
const POLICY: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

headwater_settings::table! {
    SETTINGS:
    IS_ENABLED = flag(ENABLED).or("true");
    SUPER_USERS = text("authorization.super.users");
    ALLOWS_EVERYONE = text("authorization.allow.everyone.if.no.acl.found");
}

/// From this age on, a request starts a read.
const REFRESH_AGE: Duration = Duration::from_secs(1);
/// From this age on, a request waits for that read.
const FRESH_AGE_MAX: Duration = Duration::from_secs(3);
/// While reads fail or take longer than `WAIT_MAX`, the last ACLs count up to this age.
const STALE_AGE_MAX: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_secs(2);
const READ_TIME_MAX: Duration = Duration::from_secs(10);
/// After this time a read also asks other brokers.
const BROKER_WAIT: Duration = Duration::from_secs(1);
/// The policy changes only when brokers restart.
const POLICY_AGE_MAX: Duration = Duration::from_secs(30);
/// A read asks up to this many brokers, because some may be down.
const BROKERS_ASKED_MAX: usize = 3;

type Settings = BTreeMap<String, String>;

#[derive(Clone, Debug, Default)]
pub(crate) struct AuthorizationSettings {
    is_disabled: bool,
    /// Under the broker's names, for a cluster that does not tell them.
    policy: Settings,
}

impl AuthorizationSettings {
    pub fn parse(
        given: &headwater_settings::Settings,
    ) -> Result<AuthorizationSettings, SettingsError> {
        let own = POLICY.into_iter().zip([SUPER_USERS, ALLOWS_EVERYONE]);
        let own: Settings =
            own.filter_map(|(name, it)| Some((name.into(), given.get(it)?.into()))).collect();
        policy(&Settings::new(), &own).map_err(|text| SettingsError([PREFIX, &text].concat()))?;
        Ok(AuthorizationSettings { is_disabled: !given.flag(IS_ENABLED), policy: own })
    }
}

#[derive(Default)]
pub(super) struct Rules {
    pub policy: Policy,
    pub acls: Acls,
    count: usize,
}

/// Gives the permissions of a service's callers. Clones share what they have read.
#[derive(Clone)]
pub struct Authorizer(Arc<Inner>);

struct Inner {
    service: &'static str,
    admin: AdminClient,
    settings: AuthorizationSettings,
    state: watch::Sender<State>,
    budget: Mutex<Budget>,
}

#[derive(Default)]
struct State {
    /// The start of the last successful read, and its result. That is `None` if the cluster has no authorizer.
    known: Option<(Instant, Option<Arc<Rules>>)>,
    of_brokers: Option<(Instant, Settings)>,
    /// The start of the last read.
    began: Option<Instant>,
    is_reading: bool,
    failure: Option<String>,
}

impl State {
    fn rules_within(&self, age: Duration) -> Option<Option<Arc<Rules>>> {
        self.known.as_ref().filter(|(at, _)| at.elapsed() < age).map(|(_, rules)| rules.clone())
    }

    /// `None` also while reads fail.
    fn enforced_rules(&self) -> Option<Arc<Rules>> {
        self.known.as_ref().filter(|_| self.failure.is_none())?.1.clone()
    }

    /// Whether the read that has begun at this time is over.
    fn has_ended(&self, began: Instant) -> bool {
        !self.is_reading || self.began != Some(began)
    }

    /// A cluster without an authorizer stays open while it is down.
    fn stale_rules(&self) -> Option<Option<Arc<Rules>>> {
        let is_open = matches!(self.known, Some((_, None)));
        self.rules_within(if is_open { Duration::MAX } else { STALE_AGE_MAX })
    }
}

impl Authorizer {
    /// `admin` is the service's own client. It needs `DESCRIBE` and `DESCRIBE_CONFIGS` on the cluster.
    pub fn new(service: &'static str, admin: AdminClient, settings: &HttpSettings) -> Authorizer {
        let (settings, state) = (settings.authorization.clone(), watch::Sender::default());
        Authorizer(Arc::new(Inner { service, admin, settings, state, budget: Mutex::default() }))
    }

    /// The permissions of `principal`, by ACLs that are at most a few seconds old.
    ///
    /// # Errors
    /// The ACLs cannot be read. A later call may succeed.
    pub async fn permissions(&self, principal: &Principal) -> Result<Permissions, Denial> {
        Ok(Permissions::new(self.0.service, principal.clone(), self.rules().await?))
    }

    /// Waits for a read that begins after this call, so that `permissions` has the ACLs that were changed before it.
    /// Call it once for each request, with the permission that the request needs if that is known.
    ///
    /// It does nothing if the caller or the service has had too many such reads, or while reads fail.
    pub async fn catch_up(&self, caller: &Principal, need: Option<(acl::Operation, Resource<'_>)>) {
        let arrived = Instant::now();
        let rules = self.0.state.borrow().enforced_rules();
        let Some(rules) = rules else { return };
        let count = rules.count;
        let is_denied = need.is_some_and(|(operation, resource)| {
            !Permissions::new(self.0.service, caller.clone(), Some(rules))
                .allows(operation, resource)
        });
        if !self.0.budget.lock().spend(arrived, caller, is_denied, count) {
            return;
        }
        let mut states = self.0.state.subscribe();
        // A read that is running already may have missed the change, so another one follows it.
        loop {
            let began = self.begin_read_if(|last| last < arrived);
            let ended = states.wait_for(|state| state.has_ended(began));
            let is_late = timeout_at(began.min(arrived) + WAIT_MAX, ended).await.is_err();
            if is_late || began >= arrived {
                break;
            }
        }
        self.0.budget.lock().end_wait(Instant::now(), caller, is_denied);
    }

    /// Whether the last ACLs let `sender` name another user.
    pub(super) fn may_forward(&self, sender: &Principal) -> bool {
        let rules = self.0.state.borrow().enforced_rules();
        Permissions::new(self.0.service, sender.clone(), rules).may_forward()
    }

    pub(super) fn no_permissions(&self, principal: &Principal) -> Permissions {
        Permissions::new(self.0.service, principal.clone(), Some(Arc::default()))
    }

    /// Reads until a read succeeds, so that the service knows its cluster before an outage.
    pub async fn prepare(self) {
        while self.rules().await.is_err() {
            tokio::time::sleep(FRESH_AGE_MAX).await;
        }
    }

    async fn rules(&self) -> Result<Option<Arc<Rules>>, Denial> {
        if self.0.settings.is_disabled {
            return Ok(None);
        }
        let began = self.begin_read_if(|last| last.elapsed() >= REFRESH_AGE);
        let mut states = self.0.state.subscribe();
        let wait = {
            let state = states.borrow();
            match (state.rules_within(FRESH_AGE_MAX), state.stale_rules()) {
                (Some(fresh), _) => return Ok(fresh),
                (_, Some(stale)) if state.failure.is_some() => return Ok(stale),
                (_, Some(_)) => WAIT_MAX,
                (_, None) => READ_TIME_MAX,
            }
        };
        let ended = states.wait_for(|state| state.has_ended(began));
        drop(timeout_at(began + wait, ended).await);
        let state = states.borrow();
        let failure = || state.failure.as_deref().unwrap_or("no broker answers");
        state.stale_rules().ok_or_else(|| Denial::unchecked(failure()))
    }

    /// Gives the start of the last read. `is_old` judges the start of the one before.
    fn begin_read_if(&self, is_old: impl Fn(Instant) -> bool) -> Instant {
        let mut began = Instant::now();
        let is_due = self.0.state.send_if_modified(|state| match state.began {
            Some(last) if state.is_reading || !is_old(last) => {
                began = last;
                false
            }
            _ => {
                (state.began, state.is_reading) = (Some(began), true);
                true
            }
        });
        if is_due {
            tokio::spawn(Arc::clone(&self.0).refresh(began));
        }
        began
    }
}

impl Inner {
    async fn refresh(self: Arc<Self>, began: Instant) {
        let read = timeout(READ_TIME_MAX, self.read()).await;
        let read = read.unwrap_or_else(|_| Err("no broker answers".to_owned()));
        self.state.send_modify(|state| {
            state.is_reading = false;
            match read {
                Ok(rules) => (state.known, state.failure) = (Some((began, rules)), None),
                Err(error) => {
                    if state.failure.is_none() {
                        tracing::warn!(service = self.service, error, "cannot read the ACLs");
                    }
                    state.failure = Some(error);
                }
            }
        });
    }

    async fn read(&self) -> Result<Option<Arc<Rules>>, String> {
        let listed = tokio::select! {
            biased;
            listed = self.admin.describe_acls(AclFilter::default()) => listed,
            Some(listed) = self.acls_of_another_broker() => listed,
        };
        let listed = match listed {
            Ok(listed) => listed,
            Err(AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })) => {
                return Ok(None);
            }
            Err(error) if error.error_code() == Some(ErrorCode::SecurityDisabled) => {
                return Ok(None);
            }
            Err(error) if is_denied(&error) => {
                // The cluster has an authorizer by now, so the service must not stay open.
                self.state.send_modify(|state| {
                    state.known.take_if(|(_, rules)| rules.is_none());
                });
                return Err(format!(
                    "its own user needs DESCRIBE on the cluster to read the ACLs. Add that ACL, or set \
                     {ENABLED}=false to let every caller use this service's own permissions"
                ));
            }
            Err(error) => return Err(error.to_string()),
        };
        let (mut acls, count) = (Acls::default(), listed.len());
        for acl in listed {
            // A proxy or another server may stand in front of the caller. So a denial counts for every host, and a
            // permission only if it names no host.
            acls.insert(match acl.permission() {
                _ if acl.host() == WILDCARD => acl,
                Permission::Deny => acl.with_host(WILDCARD).map_err(|it| it.to_string())?,
                Permission::Allow => acl.unmatched(),
            });
        }
        let policy = policy(&self.of_brokers().await?, &self.settings.policy)?;
        Ok(Some(Arc::new(Rules { policy, acls, count })))
    }

    /// The admin client asks only the broker that it takes for the controller. If that machine has died without closing
    /// its connections, the client would wait for longer than a read may take.
    async fn acls_of_another_broker(&self) -> Option<Result<Vec<Acl>, AdminError>> {
        tokio::time::sleep(BROKER_WAIT).await;
        let (client, call) = (self.admin.client(), DescribeAcls::from(AclFilter::default()));
        let (cluster, request) = (client.cluster(), call.request(&[()], 0).ok()?);
        let mut others: Vec<BrokerId> = cluster.brokers().map(|broker| broker.id).collect();
        others.retain(|id| Some(*id) != cluster.controller());
        for id in others.into_iter().take(BROKERS_ASKED_MAX) {
            let broker = Destination::Broker(id);
            if let Ok(Ok(response)) = timeout(WAIT_MAX, client.call(&broker, &request)).await {
                // New metadata leads the next read to a live broker.
                drop(timeout(BROKER_WAIT, client.refresh(&MetadataRequestFor::NoTopics)).await);
                return Some(call.answered(&[()], response, 0).pop()?.1.map_err(Into::into));
            }
        }
        None
    }

    /// The brokers' policy. If they do not answer in time, the last one stays.
    async fn of_brokers(&self) -> Result<Settings, String> {
        let last = self.state.borrow().of_brokers.clone();
        let settings = match last {
            Some((at, last)) if at.elapsed() < POLICY_AGE_MAX => return Ok(last),
            Some((_, last)) => {
                let read = timeout(BROKER_WAIT, self.ask_brokers()).await;
                read.ok().and_then(Result::ok).unwrap_or(last)
            }
            None => self.ask_brokers().await?,
        };
        self.state.send_modify(|state| state.of_brokers = Some((Instant::now(), settings.clone())));
        Ok(settings)
    }

    /// A broker may hide these settings, which grants fewer permissions.
    async fn ask_brokers(&self) -> Result<Settings, String> {
        let cluster = self.admin.describe_cluster(DescribeCluster::default()).await;
        let brokers = cluster.map_err(|error| error.to_string())?.brokers;
        let mut answers = JoinSet::new();
        for broker in brokers.iter().take(BROKERS_ASKED_MAX) {
            let names = POLICY.map(str::to_owned);
            let resources = [(ConfigResource::broker(broker.id), Some(names.into()))];
            let call = DescribeConfigs { resources: resources.into(), ..Default::default() };
            let admin = self.admin.clone();
            answers.spawn(async move { admin.describe_configs(call).await.into_values().next() });
        }
        let mut failure = "no broker is registered".to_owned();
        while let Some(answer) = answers.join_next().await {
            match answer.ok().flatten() {
                Some(Ok(entries)) => {
                    let pairs = entries.into_iter().filter_map(|it| Some((it.name, it.value?)));
                    return Ok(pairs.collect());
                }
                Some(Err(error)) if is_denied(&error) => return Ok(Settings::new()),
                Some(Err(error)) => failure = error.to_string(),
                None => {}
            }
        }
        Err(failure)
    }
}

fn is_denied(error: &AdminError) -> bool {
    error.error_code() == Some(ErrorCode::ClusterAuthorizationFailed)
}

fn policy(of_brokers: &Settings, own: &Settings) -> Result<Policy, String> {
    let setting = |name: &str| match name {
        "authorizer.class.name" => {
            Some("org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned())
        }
        _ => own.get(name).or_else(|| of_brokers.get(name)).cloned(),
    };
    Ok(Policy::from_settings(&setting)?.unwrap_or_default())
}

impl fmt::Debug for Authorizer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Authorizer").field("of", &self.0.service).finish_non_exhaustive()
    }
}
