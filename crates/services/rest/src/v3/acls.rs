//! Searches, creates and deletes ACLs.

use super::resource::{Resource, collection};
use crate::call::{Call, answer, escaped};
use crate::refusal::{Outcome, Refusal};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use headwater_client::acl::{
    Acl, AclFilter, Fields, Operation, PatternType, Permission, ResourceType,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// An ACL in a body, or a filter in a query. A misspelt field must not widen a deletion, so other fields are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Words {
    resource_type: Option<String>,
    resource_name: Option<String>,
    pattern_type: Option<String>,
    principal: Option<String>,
    host: Option<String>,
    operation: Option<String>,
    permission: Option<String>,
}

#[derive(Deserialize)]
struct Batch {
    data: Vec<Words>,
}

impl Words {
    fn names(&mut self) -> [&mut Option<String>; 3] {
        [&mut self.resource_name, &mut self.principal, &mut self.host]
    }

    fn filter(self) -> Outcome<AclFilter> {
        fn read<T>(word: Option<String>, parse: fn(&str) -> Option<T>) -> Outcome<Option<T>> {
            let Some(word) = word.filter(|it| !it.eq_ignore_ascii_case("ANY")) else {
                return Ok(None);
            };
            let unknown = || Refusal::new(400, format_args!("An ACL has no such word as {word}"));
            parse(&word).map(Some).ok_or_else(unknown)
        }
        let mut filter = AclFilter::default();
        filter.applying =
            self.pattern_type.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("MATCH"));
        filter.pattern = read(self.pattern_type.filter(|_| !filter.applying), PatternType::parse)?;
        filter.resource_type = read(self.resource_type, ResourceType::parse)?;
        filter.operation = read(self.operation, Operation::parse)?;
        filter.permission = read(self.permission, Permission::parse)?;
        (filter.name, filter.principal, filter.host) =
            (self.resource_name, self.principal, self.host);
        Ok(filter)
    }

    fn acl(self) -> Outcome<Acl> {
        let filter = self.filter()?;
        let whole = || {
            Some(Fields {
                resource_type: filter.resource_type?.code(),
                name: filter.name.as_deref()?,
                pattern: filter.pattern?.code(),
                principal: filter.principal.as_deref()?,
                host: filter.host.as_deref()?,
                operation: filter.operation?.code(),
                permission: filter.permission?.code(),
            })
        };
        let message = "A new ACL needs all seven fields, and none may be ANY or MATCH";
        let fields = whole().ok_or_else(|| Refusal::new(400, message))?;
        Acl::from_fields(fields).map_err(|error| Refusal::new(400, error))
    }
}

pub(crate) async fn search(call: Call) -> Outcome {
    let mut words: Words = call.query()?;
    // An empty name matches all names, as with Confluent's proxy.
    for name in words.names() {
        name.take_if(|it| it.is_empty());
    }
    let acls = call.shared.admin.describe_acls(words.filter()?).await?;
    let cluster = Resource::cluster(&call);
    Ok(collection(&call, "KafkaAcl", acls.iter().map(|acl| describe(&call, &cluster, acl))))
}

pub(crate) async fn create(call: Call) -> Outcome {
    let acl = call.json::<Words>()?.acl()?;
    let location = url(&Resource::cluster(&call), &acl);
    store(&call, vec![acl]).await?;
    Ok((StatusCode::CREATED, [(header::LOCATION, location)]).into_response())
}

pub(crate) async fn create_many(call: Call) -> Outcome {
    let acls = call.json::<Batch>()?.data.into_iter().map(Words::acl).collect::<Outcome<_>>()?;
    store(&call, acls).await?;
    Ok(StatusCode::CREATED.into_response())
}

async fn store(call: &Call, acls: Vec<Acl>) -> Outcome<()> {
    let outcomes = call.shared.admin.create_acls(acls.clone()).await;
    for (acl, _) in acls.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok()) {
        call.caller.audit("create an ACL", &acl.to_string(), "succeeded");
    }
    Ok(outcomes.into_iter().collect::<Result<(), _>>()?)
}

pub(crate) async fn delete(call: Call) -> Outcome {
    let mut words: Words = call.query()?;
    // Confluent's proxy would delete the ACLs of all names. An unset variable in a script must not do that.
    if words.names().iter().any(|name| name.as_deref() == Some("")) {
        let message = "A resource_name, principal or host is empty. To match all, leave it out";
        return Err(Refusal::new(400, message));
    }
    let needed = [&words.resource_type, &words.pattern_type, &words.operation, &words.permission];
    if needed.iter().any(|word| word.is_none()) {
        let message = "Give resource_type, pattern_type, operation and permission. Each may be ANY";
        return Err(Refusal::new(400, message));
    }
    let (cluster, mut data) = (Resource::cluster(&call), Vec::new());
    for deleted in call.shared.admin.delete_acls(vec![words.filter()?]).await {
        for acl in deleted? {
            call.caller.audit("delete an ACL", &acl.to_string(), "succeeded");
            data.push(describe(&call, &cluster, &acl));
        }
    }
    Ok(answer(&json!({ "data": data })))
}

fn words(acl: &Acl) -> [(&'static str, &str); 7] {
    let resource = acl.resource();
    [
        ("resource_type", resource.kind.name()),
        ("resource_name", resource.name),
        ("pattern_type", resource.pattern.name()),
        ("principal", acl.principal()),
        ("host", acl.host()),
        ("operation", acl.operation().name()),
        ("permission", acl.permission().name()),
    ]
}

/// The search that finds only this ACL.
fn url(cluster: &Resource, acl: &Acl) -> String {
    let query = words(acl).map(|(field, word)| format!("{field}={}", escaped(word)));
    format!("{}/acls?{}", cluster.url, query.join("&"))
}

fn describe(call: &Call, cluster: &Resource, acl: &Acl) -> Value {
    let frame = [("kind", "KafkaAcl"), ("cluster_id", &call.shared.cluster_id)];
    let fields = frame.into_iter().chain(words(acl));
    let mut fields: Map<_, _> =
        fields.map(|(field, word)| (field.to_owned(), word.into())).collect();
    fields.insert("metadata".to_owned(), json!({ "self": url(cluster, acl) }));
    fields.into()
}
