//! DescribeClientQuotas and AlterClientQuotas (KIP-546).

use super::support::{
    CLUSTER_NOT_ALLOWED, RESPONSE_ITEMS_MAX, Refusal, code_and_message, controller_deadline,
    outcome, refusal_of_size,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::context::KEPT_CHARS_MAX;
use headwater_metadata::command::{Command, CommandError, CommandReply, ItemResult};
use headwater_metadata::effect;
use headwater_metadata::extension::{QuotaChange, QuotaEntity, QuotaKey};
use headwater_protocol::Refuse;
use headwater_protocol::messages::alter_client_quotas::{
    self, AlterClientQuotasRequest, AlterClientQuotasResponse, ResponseEntryData,
};
use headwater_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::net::IpAddr;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";
/// The `match_type` codes of a DescribeClientQuotas filter component.
const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub(super) fn describe(
    call: &mut Call<'_>,
    request: DescribeClientQuotasRequest,
) -> HandlerResult<DescribeClientQuotasResponse> {
    let refusal = match call.allows_on_cluster(Operation::DescribeConfigs) {
        true => refusal_of_filter(&request.components),
        false => Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED))),
    };
    HandlerResult::Now(match refusal {
        Some((error, message)) => request.refused(error, message),
        None => {
            let found =
                call.view.image.quotas().iter().filter(|(entity, _)| matches(&request, entity));
            DescribeClientQuotasResponse {
                entries: Some(found.map(entry).collect()),
                ..Default::default()
            }
        }
    })
}

/// Returns the parts of a quota entity as pairs of type and name, in the order of Kafka's responses.
fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, &str)> {
    let all = [(CLIENT_ID, &entity.client_id), (IP, &entity.ip), (USER, &entity.user)];
    all.into_iter().filter_map(|(kind, name)| Some((kind, name.as_deref()?)))
}

fn matches(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    let has = |component: &ComponentData| {
        let part = parts(entity).find(|(kind, _)| **kind == *component.entity_type);
        part.is_some_and(|(kind, name)| {
            match component.match_.as_deref().filter(|_| component.match_type == MATCH_NAME) {
                Some(wanted) if kind == IP => address(wanted).as_deref() == Some(name),
                Some(wanted) => !name.is_empty() && name == wanted,
                None => name.is_empty() || component.match_type == MATCH_ANY,
            }
        })
    };
    request.components.iter().all(has)
        && (!request.strict || parts(entity).count() == request.components.len())
}

fn entry((entity, values): (&QuotaEntity, &BTreeMap<QuotaKey, f64>)) -> EntryData {
    let entity = parts(entity).map(|(kind, name)| EntityData {
        entity_type: kind.into(),
        entity_name: (!name.is_empty()).then(|| name.into()),
        ..Default::default()
    });
    let values = in_kafkas_order(values).into_iter().map(|(key, value)| ValueData {
        key: key.name().into(),
        value,
        ..Default::default()
    });
    EntryData { entity: entity.collect(), values: values.collect(), ..Default::default() }
}

/// Kafka lists an entity's quotas in the order of a Java `HashMap`, and the tests of some clients rely on that. The map
/// grows with the fourth quota, which changes the order.
fn in_kafkas_order(values: &BTreeMap<QuotaKey, f64>) -> Vec<(QuotaKey, f64)> {
    use QuotaKey::{Connection, Fetch, Mutation, Produce, Request};
    let order = match values.len() {
        ..4 => [Fetch, Mutation, Request, Produce, Connection],
        _ => [Produce, Fetch, Mutation, Request, Connection],
    };
    order.into_iter().filter_map(|key| Some((key, *values.get(&key)?))).collect()
}

/// The canonical form of an IP address.
fn address(text: &str) -> Option<String> {
    Some(text.parse::<IpAddr>().ok()?.to_canonical().to_string())
}

fn refusal_of_filter(components: &[ComponentData]) -> Option<Refusal> {
    let invalid = |text: String| Some((ErrorCode::InvalidRequest, Some(text.into())));
    let names = |wanted: &str| components.iter().filter(|one| &*one.entity_type == wanted).count();
    for ComponentData { entity_type, match_type, match_, .. } in components {
        match (*match_type, match_.as_deref()) {
            (MATCH_NAME, Some(_)) | (MATCH_DEFAULT | MATCH_ANY, None | Some("")) => {}
            (MATCH_NAME..=MATCH_ANY, _) => {
                return invalid(
                    "An exact match needs a name, and no other match may have one.".to_owned(),
                );
            }
            _ => return invalid(format!("Unknown match type {match_type}")),
        }
        match &**entity_type {
            "" => return invalid("Invalid empty entity type.".to_owned()),
            USER | CLIENT_ID | IP => {}
            other => {
                let text = format!("Unsupported entity type {other:.255}");
                return Some((ErrorCode::UnsupportedVersion, Some(text.into())));
            }
        }
        if names(entity_type) > 1 {
            return invalid(format!(
                "Entity type {entity_type} cannot appear more than once in the filter."
            ));
        }
    }
    if names(IP) > 0 && names(USER) + names(CLIENT_ID) > 0 {
        return invalid(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component."
                .to_owned(),
        );
    }
    None
}

pub(super) fn alter(
    call: &mut Call<'_>,
    mut request: AlterClientQuotasRequest,
) -> HandlerResult<AlterClientQuotasResponse> {
    let refusal = match call.allows_on_cluster(Operation::AlterConfigs) {
        true => refusal_of_size(request.entries.len()),
        false => Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED))),
    };
    if let Some(refusal) = refusal {
        request.entries.truncate(RESPONSE_ITEMS_MAX);
        return HandlerResult::Now(respond(&request, std::iter::repeat(refusal)));
    }
    let checked = |change| effect::check_quotas(&call.view.image, &change).map(|()| change);
    let parsed: Vec<_> = request.entries.iter().map(|one| parse(one).and_then(checked)).collect();
    let changes = parsed.iter().flatten().cloned().collect();
    call.command(Command::AlterQuotas { changes, validate_only: request.validate_only });
    AwaitCommand::park(controller_deadline(call), move |_, wake| {
        let mut decided = outcome(wake, CommandReply::into_items).map(Vec::into_iter);
        let outcomes = parsed.iter().map(|parsed| {
            parsed.as_ref().map_err(Clone::clone)?;
            let next = decided.as_mut().map_err(|error| error.clone())?.next();
            next.ok_or(ErrorCode::UnknownServerError)?
        });
        respond(&request, outcomes.map(code_and_message))
    })
}

fn respond(
    request: &AlterClientQuotasRequest,
    outcomes: impl Iterator<Item = Refusal>,
) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().zip(outcomes).map(|(entry, (error, error_message))| {
        // As in Kafka, the client id comes before the user.
        let mut entity = entry.entity.clone();
        entity.sort_by_key(|part| *part.entity_type != *CLIENT_ID);
        ResponseEntryData { error_code: error.code(), error_message, entity, ..Default::default() }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}

/// Validates one AlterClientQuotas entry. Error messages quote only the start of a client's string, so that they fit
/// into the response.
fn parse(entry: &alter_client_quotas::EntryData) -> ItemResult<QuotaChange> {
    let invalid = |text: String| CommandError::new(ErrorCode::InvalidRequest, text);
    let mut entity = QuotaEntity::default();
    for part in &entry.entity {
        let kind = &*part.entity_type;
        let slot = match kind {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            _ => return Err(invalid(format!("Unhandled client quota entity type: {kind:.255}"))),
        };
        let name = match (kind, part.entity_name.as_deref()) {
            (_, Some("")) => Err(format!("Empty {kind} not supported")),
            (IP, Some(name)) => {
                address(name).ok_or_else(|| format!("{name:.255} is not a valid IP address."))
            }
            (CLIENT_ID, Some(name)) if name.chars().count() > KEPT_CHARS_MAX => {
                Err(format!("Give only the first {KEPT_CHARS_MAX} characters of a client id."))
            }
            (_, name) => Ok(name.unwrap_or_default().to_owned()),
        };
        if slot.replace(name.map_err(invalid)?.into()).is_some() {
            return Err(invalid(format!(
                "Invalid client quota entity, duplicate entity entry {kind}"
            )));
        }
    }
    let mut values = Vec::new();
    for op in &entry.ops {
        match QuotaKey::from_name(&op.key) {
            Some(key) => values.push((key, (!op.remove).then_some(op.value))),
            None if op.remove => {}
            None => return Err(invalid(format!("Invalid configuration key {:.255}", &*op.key))),
        }
    }
    Ok(QuotaChange { entity, values })
}
