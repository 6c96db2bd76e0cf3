//! Logs in for `validate`, and compares the user's permissions with those that the writes need. It writes nothing.

use crate::config::Config;
use crate::rules::Rules;
use crate::time_series::TimeSeries;
use headwater_connector::{Error, Finding, Setting};
use headwater_mongodb::server::{Fault, Name, Server};
use mongodb::bson::{Bson, Document, doc};

/// The findings about the server stand under `setting`.
pub(crate) async fn validate(config: Result<Config, Finding>, setting: Setting) -> Vec<Finding> {
    let mut problems = match config {
        Ok(config) => {
            problems(&config).await.unwrap_or_else(|it| vec![Error::from(it).to_string()])
        }
        Err(finding) => return vec![finding],
    };
    problems.sort();
    problems.dedup();
    problems.into_iter().map(|it| Finding::new(setting.name, it)).collect()
}

async fn problems(config: &Config) -> Result<Vec<String>, Fault> {
    let server = Server::connect(&config.login).await?;
    let status =
        server.command("admin", doc! {"connectionStatus": 1, "showPrivileges": true}).await?;
    let list = |name| status.get_document("authInfo").and_then(|it| it.get_array(name)).ok();
    let has_login = list("authenticatedUsers").is_some_and(|it| !it.is_empty());
    if !has_login {
        // It fails if the server asks for a login.
        server.databases().await?;
    }
    let mut problems = Vec::new();
    for rules in config.in_use().map_err(Error::fatal)? {
        let privileges = list("authenticatedUserPrivileges").filter(|_| has_login);
        if let Some(problem) = privileges.and_then(|it| missing(it, rules)) {
            problems.push(problem);
        } else if let (Some(_), (Some(database), Some(collection))) =
            (&rules.time_series, rules.namespace.fixed())
        {
            let name = Name { database: database.to_owned(), collection: collection.to_owned() };
            problems.extend(
                TimeSeries::exists(&server, &name)
                    .await
                    .err()
                    .map(|it| Error::from(it).to_string()),
            );
        }
    }
    Ok(problems)
}

/// If a topic or a record gives a name, a permission for any such name is enough, because transforms may change it.
fn missing(privileges: &[Bson], rules: &Rules) -> Option<String> {
    let (database, collection) = rules.namespace.fixed();
    let covers = |privilege: &&Document| {
        let Ok(resource) = privilege.get_document("resource") else { return false };
        let has = |field, wanted: Option<&str>| {
            let name = resource.get_str(field);
            name.is_ok_and(|it| {
                it.is_empty() || wanted.map_or(!it.starts_with("system."), |wanted| wanted == it)
            })
        };
        resource.contains_key("anyResource")
            || (has("db", database) && has("collection", collection))
    };
    let covering = privileges.iter().filter_map(Bson::as_document).filter(covers);
    let granted: Vec<_> = covering
        .filter_map(|it| it.get_array("actions").ok())
        .flatten()
        .filter_map(Bson::as_str)
        .collect();
    let mut actions = rules.actions();
    actions.retain(|it| !granted.contains(it) && !granted.contains(&"anyAction"));
    let place = match (database, collection) {
        (Some(database), Some(collection)) => format!("{database}.{collection}"),
        (Some(database), None) => format!("the database {database}"),
        (None, _) => "any database".to_owned(),
    };
    let grant = format!("grant the role readWrite in {}", database.unwrap_or("each database"));
    (!actions.is_empty())
        .then(|| format!("the user may not run {} on {place}: {grant}", actions.join(" and ")))
}
