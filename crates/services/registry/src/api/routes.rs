//! All routes, each with its permission and its handler. One table gives both, so no handler lacks a permission.

use super::{Call, Outcome, answer};
use crate::error::Code;
use headwater_http::Need::{Cluster, Handler, Login, Subject};
use headwater_http::Operation::{AlterConfigs, Delete, Describe, Write};
use headwater_http::Route;
use headwater_schemas::SchemaType;
use serde_json::json;

/// Takes the path's parameters. A missing one is empty.
type Action = fn(Call<'_>, [&str; 2]) -> Outcome;

const LISTED: &str = "none; it lists what the caller may DESCRIBE";
const BY_ID: &str = "DESCRIBE on a subject that holds the schema or refers to it";
const USERS: &str = "DESCRIBE on a subject that holds the schema or refers to it; it lists what the caller may DESCRIBE";
const BY_VERSION: &str = "DESCRIBE on the subject, or on one that refers to the version";
const SETTINGS: &str = "DESCRIBE or DESCRIBE_CONFIGS on the subject; none for a context";
const REFERENCES: &str = "permission to read each referenced version";
const CONTEXT: &str = "for a context, on the cluster instead";

macro_rules! routes {
    ($($method:literal $path:literal, $name:literal, $need:expr, $(.$option:ident($($text:expr)?))*
        => $action:expr;)*) => {
        /// The routes of the registry. Each also works under `/contexts/{context}`.
        pub const ROUTES: &[Route] =
            &[$(Route::new($method, $path, $name, $need)$(.$option($($text)?))*),*];
        const ACTIONS: &[Action] = &[$($action),*];
    };
}

routes! {
    "GET" "/", "check the connection", Login,
        => |_, _| answer(json!({}));
    "POST" "/", "check the connection", Login, .quiet()
        => |_, _| answer(json!({}));
    "GET" "/v1/metadata/id", "read the cluster's id", Login,
        => |call, _| answer(json!({
            "scope": {"path": [], "clusters": {
                "kafka-cluster": call.policy.cluster_id,
                "schema-registry-cluster": call.policy.group_id,
            }},
            "id": "",
        }));
    "GET" "/v1/metadata/version", "read the registry's version", Login,
        => |_, _| answer(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": ""}));
    "GET" "/v1/metadata/schemaRegistryDeployment", "read the kind of deployment", Login,
        => |_, _| answer(json!({"attributes": ["opensource"]}));

    "GET" "/schemas", "list schemas", Handler(LISTED),
        => |call, _| call.list_schemas();
    "GET" "/schemas/types", "list schema types", Login,
        => |_, _| answer([SchemaType::Json, SchemaType::Protobuf, SchemaType::Avro]);
    "GET" "/schemas/ids/{id}", "read a schema", Handler(BY_ID),
        => |call, [id, _]| call.by_id(id);
    "GET" "/schemas/ids/{id}/schema", "read a schema", Handler(BY_ID),
        => |call, [id, _]| call.text_by_id(id);
    "GET" "/schemas/ids/{id}/subjects", "list a schema's subjects", Handler(USERS),
        => |call, [id, _]| call.subjects_of_id(id);
    "GET" "/schemas/ids/{id}/versions", "list a schema's versions", Handler(USERS),
        => |call, [id, _]| call.versions_of_id(id);
    "GET" "/schemas/guids/{guid}", "read a schema", Handler(BY_ID),
        => |call, [guid, _]| call.by_guid(guid);
    "GET" "/schemas/guids/{guid}/ids", "list a schema's ids",
        Handler("none; it lists the ids that the caller may read"),
        => |call, [guid, _]| call.ids_of_guid(guid);

    "GET" "/subjects", "list subjects", Handler(LISTED),
        => |call, _| call.list_subjects();
    "POST" "/subjects/{subject}", "look up a schema", Handler(BY_VERSION), .and(REFERENCES).quiet()
        => |call, [name, _]| call.look_up(&call.subject(name));
    "DELETE" "/subjects/{subject}", "delete a subject", Subject(Delete),
        => |call, [name, _]| call.delete_subject(&call.subject_to(Delete, name)?);
    "GET" "/subjects/{subject}/metadata", "read a version", Subject(Describe),
        => |call, [name, _]| call.by_metadata(&call.subject(name));
    "GET" "/subjects/{subject}/versions", "list versions", Subject(Describe),
        => |call, [name, _]| call.list_versions(&call.subject(name));
    "POST" "/subjects/{subject}/versions", "register a schema", Subject(Write),
        .and("permission to read each referenced version; ALTER_CONFIGS on the cluster to import an id")
        => |call, [name, _]| call.register(&call.subject_to(Write, name)?);
    "GET" "/subjects/{subject}/versions/{version}", "read a version", Handler(BY_VERSION),
        => |call, [name, version]| call.get_version(&call.subject(name), version);
    "DELETE" "/subjects/{subject}/versions/{version}", "delete a version", Subject(Delete),
        => |call, [name, version]| call.delete_version(&call.subject_to(Delete, name)?, version);
    "GET" "/subjects/{subject}/versions/{version}/schema", "read a version", Handler(BY_VERSION),
        => |call, [name, version]| call.text_of_version(&call.subject(name), version);
    "GET" "/subjects/{subject}/versions/{version}/referencedby", "list a version's referrers",
        Subject(Describe), .and("it lists what the caller may DESCRIBE")
        => |call, [name, version]| call.referenced_by(&call.subject(name), version);

    "POST" "/compatibility/subjects/{subject}/versions", "test compatibility",
        Subject(Describe), .and(REFERENCES).quiet()
        => |call, [name, _]| call.test(&call.subject(name), None);
    "POST" "/compatibility/subjects/{subject}/versions/{version}", "test compatibility",
        Subject(Describe), .and(REFERENCES).quiet()
        => |call, [name, version]| call.test(&call.subject(name), Some(version));

    "GET" "/config", "read the default config", Login,
        => |call, _| call.get_config(&call.scope_to_read("")?);
    "PUT" "/config", "change the default config", Cluster(AlterConfigs),
        => |call, _| call.set_config(&call.scope_to_alter("")?);
    "DELETE" "/config", "delete the default config", Cluster(AlterConfigs),
        => |call, _| call.delete_config(&call.scope_to_alter("")?);
    "GET" "/config/{subject}", "read a subject's config", Handler(SETTINGS),
        => |call, [name, _]| call.get_config(&call.scope_to_read(name)?);
    "PUT" "/config/{subject}", "change a subject's config", Subject(AlterConfigs),
        .and("for a context, on the cluster instead; a new alias also needs it on the cluster, \
              and DESCRIBE on its target")
        => |call, [name, _]| call.set_config(&call.scope_to_alter(name)?);
    "DELETE" "/config/{subject}", "delete a subject's config", Subject(AlterConfigs), .and(CONTEXT)
        => |call, [name, _]| call.delete_config(&call.scope_to_alter(name)?);

    "GET" "/mode", "read the default mode", Login,
        => |call, _| call.get_mode(&call.scope_to_read("")?);
    "PUT" "/mode", "change the default mode", Cluster(AlterConfigs),
        .and("DELETE on the subjects whose soft-deleted versions IMPORT removes")
        => |call, _| call.set_mode(&call.scope_to_alter("")?);
    "DELETE" "/mode", "delete the default mode", Cluster(AlterConfigs),
        .and("with recursive=true, ALTER_CONFIGS on each subject that has a mode")
        => |call, _| call.delete_mode(&call.scope_to_alter("")?);
    "GET" "/mode/{subject}", "read a subject's mode", Handler(SETTINGS),
        => |call, [name, _]| call.get_mode(&call.scope_to_read(name)?);
    "PUT" "/mode/{subject}", "change a subject's mode", Subject(AlterConfigs),
        .and("for a context, on the cluster instead; DELETE if IMPORT removes soft-deleted versions")
        => |call, [name, _]| call.set_mode(&call.scope_to_alter(name)?);
    "DELETE" "/mode/{subject}", "delete a subject's mode", Subject(AlterConfigs),
        .and("for a context, on the cluster instead, and with recursive=true on each subject that has a mode")
        => |call, [name, _]| call.delete_mode(&call.scope_to_alter(name)?);

    "GET" "/contexts", "list contexts",
        Handler("none; it lists those with a subject that the caller may DESCRIBE, \
                 or all with DESCRIBE_CONFIGS on the cluster"),
        => |call, _| call.list_contexts();
    "DELETE" "/contexts/{context}", "delete a context", Cluster(AlterConfigs),
        => |call, [name, _]| call.delete_context(name);
}

/// Runs the handler of the request's route.
pub(super) fn dispatch(call: Call<'_>) -> Outcome {
    let method = match call.request.method.as_str() {
        "HEAD" => "GET",
        other => other,
    };
    let mut is_known_path = false;
    for (route, action) in ROUTES.iter().zip(ACTIONS) {
        match parameters(route.path, &call.request.path) {
            Some(parameters) if route.method == method => return action(call, parameters),
            Some(_) => is_known_path = true,
            None => {}
        }
    }
    Err(match is_known_path {
        true => Code::WrongMethod.because(format_args!("This path does not take {method}.")),
        false => Code::NoSuchPath.because("The registry has no such path."),
    })
}

/// The parameters of `path`, if it fits `pattern`.
fn parameters<'a>(pattern: &str, path: &'a [String]) -> Option<[&'a str; 2]> {
    let mut parameters = [""; 2];
    let (mut free, mut given) = (parameters.iter_mut(), path.iter());
    for own in pattern.split_terminator('/').skip(1) {
        let segment = given.next()?.as_str();
        if own.starts_with('{') {
            *free.next()? = segment;
        } else if own != segment {
            return None;
        }
    }
    given.next().is_none().then_some(parameters)
}
