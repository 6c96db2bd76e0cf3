//! The parts that a service gives to the server.

use crate::access::{Authorizer, Guard, Route};
use crate::budgets::{Reported, StoredState};
use crate::memory::{Estimate, Tier};
use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use headwater_settings::{Account, Holders};
use std::borrow::Cow;
use std::fmt;

type Ready = Box<dyn Fn() -> Result<(), String> + Send + Sync>;
type Metrics = Box<dyn Fn(&mut String) + Send + Sync>;
type Errors = Box<dyn Fn(StatusCode, &str) -> Response + Send + Sync>;
type OtherErrors = (&'static str, fn(StatusCode, &str) -> Response);

/// The routes of a service, with its readiness, its metrics and the form of its errors.
///
/// A handler gets the whole body of its request from memory, and the caller's [`Principal`](crate::Principal) as an
/// extension. It may stream its answer. The handler of a change (any method but `GET`, `HEAD`, `OPTIONS` and `TRACE`)
/// runs on when its client leaves. The server drops it only at its time limit, or at the time limit of a stop.
pub struct Service {
    pub(crate) name: &'static str,
    pub(crate) router: Router,
    pub(crate) ready: Ready,
    pub(crate) metrics: Metrics,
    pub(crate) errors: Errors,
    pub(crate) errors_below: Option<OtherErrors>,
    pub(crate) speaks_http2: bool,
    pub(crate) takes_pieces: fn(&str) -> bool,
    pub(crate) estimate: Estimate,
    pub(crate) budgets: Vec<Reported>,
    pub(crate) guard: Option<Guard>,
}

impl Service {
    /// A service that is always ready, has no metrics of its own, and gives errors as plain text. The name is the
    /// label `service` of the server's metrics.
    pub fn new(name: &'static str, router: Router) -> Service {
        Service {
            name,
            // Without this call axum would build the route again for each request.
            router: router.with_state(()),
            ready: Box::new(|| Ok(())),
            metrics: Box::new(|_| {}),
            errors: Box::new(|status, message| (status, format!("{message}\n")).into_response()),
            errors_below: None,
            speaks_http2: false,
            takes_pieces: |_| false,
            estimate: |_, _| (Tier::Low, 0),
            budgets: Vec::new(),
            guard: None,
        }
    }

    /// Lets the cluster's ACLs decide on each request, and writes the audit log. On a cluster with ACLs, only requests
    /// for these routes reach a handler. Each handler gets the extension `Permissions`.
    #[must_use]
    pub fn guarded(self, authorizer: Authorizer, routes: &'static [Route]) -> Service {
        self.guarded_by_path(authorizer, routes, |path| path.into())
    }

    /// The same, for a service that rewrites a path before it routes. Both paths are percent-encoded.
    #[must_use]
    pub fn guarded_by_path(
        self,
        authorizer: Authorizer,
        routes: &'static [Route],
        canonical_path: fn(&str) -> Cow<'_, str>,
    ) -> Service {
        Service { guard: Some(Guard { authorizer, routes, canonical_path }), ..self }
    }

    /// Reserves memory for each body, or for each of its pieces, before a handler gets it. The reservation ends when the
    /// answer begins, or when the handler asks for the next piece. Each service that parses bodies needs this.
    #[must_use]
    pub fn with_estimate(self, estimate: Estimate) -> Service {
        Service { estimate, ..self }
    }

    /// Adds an account to the metrics. `holders` names the owners of its charges.
    #[must_use]
    pub fn with_account(
        mut self,
        account: Account,
        holders: impl Fn() -> Holders + Send + Sync + 'static,
    ) -> Service {
        self.budgets.push(Reported::new(account, holders));
        self
    }

    /// The same for a stored state. The server sets its charge to `used` each second.
    #[must_use]
    pub fn with_state(
        mut self,
        state: StoredState,
        used: impl Fn() -> usize + Send + Sync + 'static,
        holders: impl Fn() -> Holders + Send + Sync + 'static,
    ) -> Service {
        self.budgets.push(Reported::measured(state, used, holders));
        self
    }

    /// Also serves HTTP/2: with TLS by ALPN, and without TLS to clients that begin with it.
    #[must_use]
    pub fn with_http2(self) -> Service {
        Service { speaks_http2: true, ..self }
    }

    /// Names the paths whose `POST` has a row of JSON objects as its body. If such a body claims no length, its handler
    /// gets the first objects as the body, and the extension [`Pieces`](crate::Pieces) if more may follow. The limits on
    /// a body's size and time then hold for each object.
    #[must_use]
    pub fn in_pieces(self, takes_pieces: fn(&str) -> bool) -> Service {
        Service { takes_pieces, ..self }
    }

    /// Decides the answer to `/readyz`. An error names the obstacle. Callers without a login can read it.
    #[must_use]
    pub fn ready(self, ready: impl Fn() -> Result<(), String> + Send + Sync + 'static) -> Service {
        Service { ready: Box::new(ready), ..self }
    }

    /// Appends lines in Prometheus' text format to `/metrics`.
    #[must_use]
    pub fn metrics(self, metrics: impl Fn(&mut String) + Send + Sync + 'static) -> Service {
        Service { metrics: Box::new(metrics), ..self }
    }

    /// Makes the answer to a request that the server refuses itself.
    #[must_use]
    pub fn errors(
        self,
        errors: impl Fn(StatusCode, &str) -> Response + Send + Sync + 'static,
    ) -> Service {
        Service { errors: Box::new(errors), ..self }
    }

    /// The same for the paths with this prefix, which belong to another protocol.
    #[must_use]
    pub fn errors_below(
        self,
        prefix: &'static str,
        errors: fn(StatusCode, &str) -> Response,
    ) -> Service {
        Service { errors_below: Some((prefix, errors)), ..self }
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Service").field("name", &self.name).finish_non_exhaustive()
    }
}
