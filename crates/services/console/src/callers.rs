//! The callers of a console without the login form. All reach the brokers with the console's own identity, so the
//! console checks their ACLs itself. Each has a session, because each sees other topics and groups.

use crate::config::{ClusterConfig, ConfigError};
use crate::login::{LOGINS_MAX, Provider};
use crate::session::{Clients, SERVICE, Session};
use headwater_client::AdminClient;
use headwater_http::{Authorizer, Permissions, Principal};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct Callers {
    config: Arc<ClusterConfig>,
    /// Present with single sign-on.
    provider: Option<Provider>,
    clients: Clients,
    pub authorizer: Authorizer,
    /// By principal, with the time of the last request.
    sessions: Mutex<BTreeMap<String, (Instant, Arc<Session>)>>,
}

impl Callers {
    pub fn new(
        config: &Arc<ClusterConfig>,
        provider: Option<Provider>,
    ) -> Result<Callers, ConfigError> {
        let clients = config.clients(None)?;
        // A page's slow request must not delay the ACLs.
        let admin = AdminClient::on(clients.admin.client().with_own_connections());
        let authorizer = Authorizer::new(SERVICE, admin, &config.authorization);
        Ok(Callers {
            config: Arc::clone(config),
            provider,
            clients,
            authorizer,
            sessions: Mutex::default(),
        })
    }

    /// If all places are taken, the session with the oldest request ends.
    pub fn session(&self, principal: &Principal, address: IpAddr) -> Arc<Session> {
        let mut sessions = self.sessions.lock();
        if let Some((used, session)) = sessions.get_mut(principal.as_str()) {
            *used = Instant::now();
            return Arc::clone(session);
        }
        if sessions.len() >= LOGINS_MAX {
            let oldest = sessions.iter().min_by_key(|it| it.1.0).map(|it| it.0.clone());
            oldest.and_then(|name| sessions.remove(&name)).iter().for_each(|it| it.1.end());
        }
        // Single sign-on logs its own logins.
        if *principal != Principal::anonymous() && self.provider.is_none() {
            let log = Permissions::unrestricted(SERVICE, principal.clone()).at(address);
            log.audit("log in", &self.config.audited(SERVICE), "succeeded");
        }
        let (clients, authorizer) = (self.clients.clone(), Some(self.authorizer.clone()));
        let mut session = Session::new(&self.config, principal.clone(), clients, authorizer);
        if let Some(provider) = &self.provider {
            session.is_single_sign_on = true;
            session.needs_acls = !provider.lists_users();
            session.may_be_privileged = provider.may_be_privileged(principal);
        }
        let session = Arc::new(session);
        sessions.insert(principal.as_str().to_owned(), (Instant::now(), Arc::clone(&session)));
        session
    }

    pub fn end_all(&self) {
        self.sessions.lock().values().for_each(|(_, session)| session.end());
    }
}
