//! The way of an HTTP request. Each registry answers reads itself, and brings a change to the leader.

use crate::api::body::{self, Charged};
use crate::api::{Decision, ROUTES, Request, canonical_path, estimate};
use crate::election::Role;
use crate::error::{Code, Refusal};
use crate::leader::{Failure, Job};
use crate::shared::{Decided, Shared};
use axum::Router;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use headwater_client::internal::Page;
use headwater_http::{
    AUTHORIZATION_ENABLED, Authorizer, Forwarder, Permissions, Service, is_forwarded,
};
use headwater_settings::full_name;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A follower waits this long for the topic's newest records, before it answers from those that it has.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(2);

/// The pause before a change is tried again, unless the leader changes sooner.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A registry marks its answer to a forwarded change with this header if it has not made the change.
const NOT_MADE: &str = "x-change-not-made";

/// `/readyz` needs no login, and the obstacle's own text names the topic.
const NOT_READY: &str =
    "the registry's topic is unsafe or has lost records; the log has the reason";

pub(crate) struct Handler {
    pub shared: Arc<Shared>,
    pub jobs: mpsc::Sender<Job>,
    pub forwarder: Forwarder,
    /// The time that a change may take. It covers an election.
    pub patience: Duration,
}

impl Handler {
    pub(crate) fn into_service(self, authorizer: Authorizer) -> Service {
        let budget = self.shared.policy.budget.clone();
        let (for_budget, for_holders) = (self.shared.clone(), self.shared.clone());
        let (for_ready, for_metrics, handler) =
            (self.shared.clone(), self.shared.clone(), Arc::new(self));
        let router = Router::new().fallback(async move |request| handler.handle(request).await);
        Service::new("registry", router)
            .guarded_by_path(authorizer, ROUTES, canonical_path)
            .with_estimate(estimate)
            .with_state(
                budget,
                move || for_budget.store().bytes,
                move || for_holders.store().holders(),
            )
            .with_account(body::account(), Vec::new)
            .ready(move || for_ready.obstacle().map_or(Ok(()), |_| Err(NOT_READY.to_owned())))
            .metrics(move |out| out.push_str(&metrics(&for_metrics).to_string()))
            .errors(|status, message| error_answer(status, status.as_u16(), message))
    }

    async fn handle(&self, request: axum::extract::Request) -> Response {
        let (parts, body) = request.into_parts();
        let Some(permissions) = parts.extensions.get::<Permissions>() else {
            return refused(Code::Store.because("The registry does not know its caller."));
        };
        let outcome = self.answer(&parts, body, permissions.clone()).await;
        let mut response = outcome.unwrap_or_else(|refusal| match audited(refusal, permissions) {
            Refusal { code: Code::Incompatible, message, .. } if expects_409(&parts) => {
                error_answer(StatusCode::CONFLICT, StatusCode::CONFLICT.as_u16(), &message)
            }
            refusal => refused(refusal),
        });
        let accepted = parts.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
        if accepted.is_some_and(|it| it.contains("application/json") && !it.contains(CONTENT_TYPE))
        {
            response
                .headers_mut()
                .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        response
    }

    async fn answer(
        &self,
        parts: &Parts,
        body: Body,
        permissions: Permissions,
    ) -> Result<Response, Refusal> {
        // The server has read the body, within its limit.
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .map_err(|it| Code::BadRequest.because(it))?;
        let query = parts.uri.query().unwrap_or_default();
        let mut request = Request::new(
            parts.method.clone(),
            parts.uri.path(),
            query,
            body,
            Box::new(move |operation, resource| permissions.allows(operation, resource)),
        )?;
        request.memory = parts.extensions.get().cloned();
        let request = Arc::new(request);
        if request.is_change() {
            if !self.shared.peers.admits(parts).await {
                let reason = "The registry that has forwarded this change is not in this group.";
                return Ok(not_made(Code::UnknownLeader.because(reason)));
            }
            return self.change(parts, &request).await;
        }
        let mut outcome = self.shared.decide(&request).await.outcome;
        // A consumer may ask a follower for an id that the leader has only just given out.
        if outcome.as_ref().is_err_and(|it| it.code.may_be_outdated())
            && !self.shared.leads()
            && self.catch_up().await
        {
            outcome = self.shared.decide(&request).await.outcome;
        }
        outcome.map(decided_answer)
    }

    /// Whether the store now has all changes that were acknowledged.
    async fn catch_up(&self) -> bool {
        matches!(timeout(CATCH_UP_TIME_MAX, self.shared.topic.catch_up()).await, Ok(Ok(())))
    }

    async fn change(&self, parts: &Parts, request: &Arc<Request>) -> Result<Response, Refusal> {
        let deadline = Instant::now() + self.patience;
        let mut roles = self.shared.role.subscribe();
        let checks_acls =
            parts.extensions.get::<Permissions>().is_some_and(Permissions::is_enforced);
        loop {
            let role = roles.borrow_and_update().clone();
            let is_current = role == Role::Leader || self.catch_up().await;
            let decided = self.shared.decide(request).await;
            // A producer that registers a known schema needs neither a leader nor Kafka.
            let is_final = match &decided.outcome {
                Ok(decision) => {
                    decision.records.is_empty() && (is_current || request.is_registration())
                }
                Err(refusal) => is_current || refusal.code == Code::Forbidden,
            };
            if is_final {
                return decided.outcome.map(decided_answer);
            }
            self.shared.check_topic_is_safe()?;
            let unknown = |reason| {
                Code::UnknownLeader.because(format_args!("No registry can make changes: {reason}."))
            };
            let tried = match role {
                Role::Leader => self.make(request, decided, deadline).await,
                Role::Follower(_) if is_forwarded(parts) => {
                    return Ok(not_made(unknown("the registries disagree about their leader")));
                }
                // The error may have come before a check of permissions, and the leader may check none.
                Role::Follower(_) if checks_acls && decided.outcome.is_err() => {
                    Err(Failure::NotMade(
                        Code::Timeout.because("The registry cannot read its topic to the end."),
                    ))
                }
                Role::Follower(leader) => self.forward(&leader, parts, request, deadline).await,
                Role::Leaderless(reason) => Err(Failure::Refused(unknown(reason))),
                Role::Undecided => {
                    drop(
                        timeout_at(deadline, roles.wait_for(|role| *role != Role::Undecided)).await,
                    );
                    roles.mark_changed();
                    Err(Failure::NotMade(unknown(
                        "the election of a leader has not ended; is Kafka running?",
                    )))
                }
            };
            let refusal = match tried {
                Ok(response) => return Ok(response),
                Err(Failure::NotMade(refusal)) => refusal,
                Err(Failure::InDoubt(refusal)) if request.is_registration() => refusal,
                Err(Failure::Refused(refusal) | Failure::InDoubt(refusal)) => return Err(refusal),
            };
            if Instant::now() >= deadline {
                return Err(refusal);
            }
            drop(timeout(RETRY_PAUSE, roles.changed()).await);
        }
    }

    async fn make(
        &self,
        request: &Arc<Request>,
        decided: Decided,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let (reply, replied) = oneshot::channel();
        let made = timeout_at(deadline, async {
            self.jobs.send(Job { request: request.clone(), decided, reply }).await.ok()?;
            replied.await.ok()
        });
        let late = || {
            Failure::InDoubt(
                Code::Timeout.because("The change has not ended in time. It may still be made."),
            )
        };
        made.await.ok().flatten().ok_or_else(late)?.map(success)
    }

    async fn forward(
        &self,
        leader: &Arc<str>,
        parts: &Parts,
        request: &Request,
        deadline: Instant,
    ) -> Result<Response, Failure> {
        let time = deadline.saturating_duration_since(Instant::now());
        let mut roles = self.shared.role.subscribe();
        // A leader that hangs never answers, but the group replaces it.
        let replaced = async {
            drop(
                roles
                    .wait_for(|role| {
                        ![Role::Undecided, Role::Follower(leader.clone())].contains(role)
                    })
                    .await,
            );
        };
        let failed = |reason: &dyn std::fmt::Display| Code::Forwarding.because(reason);
        let parts = self.shared.peers.as_sender(parts);
        let forwarded = tokio::select! {
            forwarded = self.forwarder.forward(leader, &parts, request.body.clone(), time) => forwarded,
            () = replaced => return Err(Failure::InDoubt(failed(&"The leader was replaced before it answered."))),
        };
        match forwarded {
            Ok(response) if response.headers().contains_key(NOT_MADE) => {
                Err(Failure::NotMade(failed(&format_args!("{leader} does not lead this group."))))
            }
            Ok(response) => {
                // The caller's next read here sees its own change.
                self.catch_up().await;
                Ok(response)
            }
            Err(error) if error.is_unsent() => Err(Failure::NotMade(failed(&error))),
            Err(error) => Err(Failure::InDoubt(failed(&error))),
        }
    }
}

/// A long body keeps its charge until it is sent, or its connection closes.
fn decided_answer(Decision { body: json, charge, .. }: Decision) -> Response {
    let Some(_charge) = charge else { return success(json) };
    let bytes = bytes::Bytes::from_owner(Charged { json, _charge });
    json_answer(StatusCode::OK, Vec::new()).map(|_| Body::from(bytes))
}

fn success(body: Vec<u8>) -> Response {
    json_answer(if body.is_empty() { StatusCode::NO_CONTENT } else { StatusCode::OK }, body)
}

/// Confluent's older registries give an incompatible schema the code 409, and franz-go knows no other.
fn expects_409(parts: &Parts) -> bool {
    let agent = parts.headers.get(header::USER_AGENT);
    agent.is_some_and(|it| it.as_bytes().starts_with(b"franz-go"))
}

/// Writes a denial to the audit log, and completes its message.
fn audited(refusal: Refusal, permissions: &Permissions) -> Refusal {
    let Refusal { code, message, lack: Some(lack) } = &refusal else { return refusal };
    match permissions.need(lack.operation, lack.resource()) {
        Err(denial) if !lack.is_hidden => code.because(format_args!("{message}: {denial}")),
        _ => code.because(format_args!(
            "{message}: {} lacks that permission. Add the ACL, or set {}=false",
            permissions.principal(),
            full_name("registry", AUTHORIZATION_ENABLED)
        )),
    }
}

fn refused(Refusal { code, message, .. }: Refusal) -> Response {
    let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    error_answer(status, code as u16, &message)
}

/// The answer after which the forwarding registry tries again.
fn not_made(refusal: Refusal) -> Response {
    let mut response = refused(refusal);
    response.headers_mut().insert(NOT_MADE, HeaderValue::from_static("true"));
    response
}

fn error_answer(status: StatusCode, code: u16, message: &str) -> Response {
    json_answer(status, json!({"error_code": code, "message": message}).to_string().into_bytes())
}

fn json_answer(status: StatusCode, body: Vec<u8>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

fn metrics(shared: &Shared) -> Page {
    let (store, mut page) = (shared.store(), Page::default());
    let has_leader = matches!(*shared.role.borrow(), Role::Leader | Role::Follower(_));
    // The leader of a mirrored topic runs at the source.
    let has_leader = has_leader || shared.is_mirrored();
    let highest_id = store.highest_ids().map(|(_, id)| id).fold(0, i32::max);
    for (name, value) in [
        ("headwater_registry_schemas", store.schemas_count() as u64),
        ("headwater_registry_subjects", store.subjects_count() as u64),
        ("headwater_registry_highest_id", highest_id.unsigned_abs().into()),
        ("headwater_registry_skipped_records", store.skipped),
        ("headwater_registry_is_leader", shared.leads().into()),
        ("headwater_registry_has_leader", has_leader.into()),
        ("headwater_registry_topic_is_unsafe", shared.obstacle().is_some().into()),
    ] {
        page.add(name, &[], value);
    }
    page.describe(include_str!("metrics.md"));
    page
}
