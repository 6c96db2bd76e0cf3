//! Authorization: the cluster's ACLs decide what a caller may do through a service.
//!
//! A service connects to the brokers as itself, so it must check its callers. [`Route`] says which permission a request
//! needs, [`Authorizer`] reads the ACLs, and [`Permissions`] decides for one caller and writes the audit log.

mod audit;
mod authorizer;
mod budget;
mod hidden;
mod permissions;
mod routes;

pub(crate) use audit::Entry;
pub use audit::failed_login;
pub(crate) use authorizer::{AuthorizationSettings, SETTINGS};
pub use authorizer::{Authorizer, ENABLED};
pub use permissions::{Denial, Permissions, Resource, topic_of_subject};
pub use routes::{Need, Route, routes_in_markdown};

use crate::request::Refusal;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_security::Principal;
use headwater_security::acl::Operation;
use routes::Miss;
use std::borrow::Cow;
use std::net::IpAddr;

/// Names the user for whom a service sends a request.
pub const ON_BEHALF_OF: &str = "x-headwater-on-behalf-of";

/// The value of [`ON_BEHALF_OF`]. A sender other than `principal` needs `CLUSTER_ACTION` or `ALTER` on the cluster.
pub fn on_behalf_of(principal: &Principal) -> String {
    STANDARD.encode(principal.as_str())
}

/// Each guarded service answers this with the caller's `principal`, and with `enforced` if the ACLs decide for it.
pub const WHOAMI: Route =
    Route::new("GET", "/whoami", "identify the caller", Need::Handler("none"));

/// The address of a request's sender. Each handler gets it as an extension.
#[derive(Clone, Copy, Debug)]
pub struct PeerAddress(pub IpAddr);

/// The authorizer of a service, with its routes.
pub(crate) struct Guard {
    pub authorizer: Authorizer,
    pub routes: &'static [Route],
    pub canonical_path: fn(&str) -> Cow<'_, str>,
}

impl Guard {
    /// Checks the route's permission. Gives the caller's permissions, and the entry to log once the status is known.
    pub async fn admit(
        &self,
        sender: Principal,
        address: IpAddr,
        parts: &Parts,
    ) -> Result<(Permissions, Option<Entry>), Refusal> {
        let path = (self.canonical_path)(parts.uri.path());
        let routes: &[Route] =
            if parts.uri.path() == WHOAMI.path { &[WHOAMI] } else { self.routes };
        let found = routes::find(routes, &parts.method, &path);
        let named = parts.headers.get(ON_BEHALF_OF).map(named_principal).transpose()?;
        let named = named.filter(|named| *named != sender);
        let need = found.as_ref().ok().and_then(|(route, name)| route.need.on(name));
        // Any sender can make up names, and each would have a budget of its own.
        let forwarded = named.as_ref().filter(|_| self.authorizer.may_forward(&sender));
        self.authorizer.catch_up(forwarded.unwrap_or(&sender), need).await;
        let permissions = match self.authorizer.permissions(&sender).await {
            Ok(permissions) => permissions,
            Err(_)
                if named.is_none()
                    && matches!(found, Ok((route, _)) if route.need == Need::Login) =>
            {
                self.authorizer.no_permissions(&sender)
            }
            Err(denial) => return Err(denial.into()),
        };
        let mut permissions = permissions.at(address);
        if let Some(named) = named.filter(|_| permissions.is_enforced()) {
            if !permissions.may_forward() {
                permissions.need(Operation::ClusterAction, Resource::Cluster).map_err(
                    |denial| {
                        let text =
                            format!("Only a node may send a request for another user: {denial}");
                        Refusal::new(StatusCode::FORBIDDEN, text)
                    },
                )?;
            }
            permissions = permissions.of(named);
        }
        match found {
            Ok((route, name)) => {
                let permissions = permissions.doing(route.action);
                if let Some((operation, resource)) = route.need.on(&name) {
                    permissions.need(operation, resource)?;
                }
                let entry = Entry::new(permissions.clone(), route, parts.uri.path());
                Ok((permissions, Some(entry)))
            }
            Err(_) if !permissions.is_enforced() => Ok((permissions, None)),
            Err(Miss::Path) => Err(Refusal::new(StatusCode::NOT_FOUND, "HTTP 404 Not Found")),
            Err(Miss::Method) => {
                Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed"))
            }
        }
    }
}

fn named_principal(value: &HeaderValue) -> Result<Principal, Refusal> {
    let text = STANDARD.decode(value).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    text.as_deref().and_then(Principal::parse).ok_or_else(|| {
        Refusal::new(StatusCode::BAD_REQUEST, format!("{ON_BEHALF_OF} names no principal"))
    })
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Refusal {
        Refusal::new(denial.status(), denial.to_string())
    }
}
