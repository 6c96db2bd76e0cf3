//! Limits a task to the permissions of its connector's author.
//!
//! The task's clients log in as the worker, so the brokers cannot do that. A task asks its [`Guard`] before it uses a
//! topic, a group or a subject. The guard checks the requirements that are still in use each second, so a record costs nothing.

use headwater_connector::Error;
use headwater_http::{Authorizer, Operation, Permissions, Principal, Resource};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The guard checks the granted requirements so often.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A new ACL reaches the worker within this time. The guard waits so long before it denies a first use.
const NEW_ACL_DELAY: Duration = Duration::from_secs(3);

/// A permission that a connector needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Requirement {
    ReadTopic(String),
    WriteTopic(String),
    CreateTopic(String),
    ReadGroup(String),
    DescribeGroup(String),
    ReadSubject(String),
    WriteSubject(String),
    /// The config uses the worker's secrets or files. The text names the setting.
    Worker(String),
}

impl Requirement {
    fn in_acls(&self) -> (Operation, Resource<'_>) {
        match self {
            Self::ReadTopic(name) => (Operation::Read, Resource::Topic(name)),
            Self::WriteTopic(name) => (Operation::Write, Resource::Topic(name)),
            Self::CreateTopic(name) => (Operation::Create, Resource::Topic(name)),
            Self::ReadGroup(name) => (Operation::Read, Resource::Group(name)),
            Self::DescribeGroup(name) => (Operation::Describe, Resource::Group(name)),
            Self::ReadSubject(name) => (Operation::Describe, Resource::Subject(name)),
            Self::WriteSubject(name) => (Operation::Write, Resource::Subject(name)),
            Self::Worker(_) => (Operation::AlterConfigs, Resource::Cluster),
        }
    }

    pub fn is_met(&self, permissions: &Permissions) -> bool {
        let (operation, resource) = self.in_acls();
        permissions.allows(operation, resource)
    }

    /// A denial also goes to the audit log.
    pub fn check(&self, permissions: &Permissions) -> Result<(), String> {
        let (operation, resource) = self.in_acls();
        permissions.need(operation, resource).map_err(|denial| match self {
            Self::Worker(reason) => format!("{reason}, and {denial}"),
            _ => denial.to_string(),
        })
    }
}

/// The default guard allows everything. It serves a connector without an author.
#[derive(Clone, Default)]
pub(crate) struct Guard(Option<Arc<Inner>>);

struct Inner {
    authorizer: Authorizer,
    principal: Principal,
    granted: Mutex<BTreeSet<Requirement>>,
    /// The first denial. It is final.
    denial: watch::Sender<Option<Error>>,
}

impl Guard {
    pub fn new(authorizer: &Authorizer, principal: Option<Principal>) -> Self {
        Self(principal.map(|principal| {
            let (granted, denial) = Default::default();
            Arc::new(Inner { authorizer: authorizer.clone(), principal, granted, denial })
        }))
    }

    pub fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Lets the next check see the ACLs that were changed before now.
    pub async fn catch_up(&self) {
        if let Some(inner) = &self.0 {
            inner.authorizer.catch_up(&inner.principal, None).await;
        }
    }

    /// Gives `None` if everything is allowed, and a transient error if the ACLs cannot be read.
    pub async fn permissions(&self) -> Result<Option<Permissions>, Error> {
        let Some(inner) = &self.0 else { return Ok(None) };
        let permissions = inner.authorizer.permissions(&inner.principal).await;
        let permissions = permissions.map_err(Error::transient)?.doing("run a connector");
        Ok(Some(permissions).filter(Permissions::is_enforced))
    }

    /// Call it before the first use. The guard then checks the requirements until they are [released](Self::release).
    pub async fn need(&self, requirements: Vec<Requirement>) -> Result<(), Error> {
        self.need_now(&requirements).await?;
        if let Some(inner) = &self.0 {
            inner.granted.lock().extend(requirements);
        }
        Ok(())
    }

    /// Checks one use. A denial is a fatal error, and also ends [`Self::denied`].
    pub async fn need_now(&self, requirements: &[Requirement]) -> Result<(), Error> {
        if requirements.is_empty() {
            return Ok(());
        }
        self.denial().map_or(Ok(()), Err)?;
        let permissions = self.permissions().await?;
        if permissions.is_some_and(|now| !requirements.iter().all(|it| it.is_met(&now))) {
            sleep(NEW_ACL_DELAY).await;
            self.check(requirements).await?;
        }
        Ok(())
    }

    /// The task no longer uses this.
    pub fn release(&self, requirement: &Requirement) {
        if let Some(inner) = &self.0 {
            inner.granted.lock().remove(requirement);
        }
    }

    /// Records a denial, and returns its error.
    pub fn deny(&self, text: String) -> Error {
        let error = Error::fatal(text);
        if let Some(inner) = &self.0 {
            inner.denial.send_modify(|denial| {
                denial.get_or_insert_with(|| error.clone());
            });
        }
        error
    }

    pub fn denial(&self) -> Option<Error> {
        self.0.as_ref()?.denial.borrow().clone()
    }

    /// Waits for a denial. After each other check it calls `report`, with the error if the ACLs could not be read.
    pub async fn denied(&self, mut report: impl FnMut(Option<Error>)) {
        let Some(inner) = &self.0 else { return std::future::pending().await };
        let mut denials = inner.denial.subscribe();
        while self.denial().is_none() {
            let granted: Vec<_> = inner.granted.lock().iter().cloned().collect();
            match self.check(&granted).await {
                Err(error) if !error.is_transient() => return,
                outcome => report(outcome.err()),
            }
            tokio::select! {
                () = sleep(CHECK_INTERVAL) => {}
                _ = denials.changed() => {}
            }
        }
    }

    async fn check(&self, requirements: &[Requirement]) -> Result<(), Error> {
        let Some(permissions) = self.permissions().await? else { return Ok(()) };
        let unmet = requirements.iter().find(|it| !it.is_met(&permissions));
        unmet.map_or(Ok(()), |it| it.check(&permissions)).map_err(|text| self.deny(text))
    }
}
