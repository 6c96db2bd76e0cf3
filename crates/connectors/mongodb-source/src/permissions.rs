//! Tries the commands that a task needs, for `validate`.

use crate::reader::Plan;
use crate::stream::{Scope, connect};
use headwater_connector::{Error, Finding, Setting};
use headwater_mongodb::server::{Fault, Server};

/// Each finding stands under `setting`. `allows` accepts the databases whose collections the task lists.
pub(crate) async fn validate(
    plan: &Plan,
    setting: Setting,
    allows: &(dyn Fn(&str) -> bool + Sync),
) -> Vec<Finding> {
    let faults = match connect(&plan.login).await {
        Ok(server) => faults(plan, &server, allows).await,
        Err(fault) => vec![fault],
    };
    let mut findings: Vec<_> =
        faults.into_iter().map(|it| Finding::new(setting.name, Error::from(it))).collect();
    findings.dedup();
    findings
}

/// A stream needs the permission to find each document in its scope, so a snapshot needs only that to list.
async fn faults(
    plan: &Plan,
    server: &Server,
    allows: &(dyn Fn(&str) -> bool + Sync),
) -> Vec<Fault> {
    let scope = &plan.watch.scope;
    let mut faults = Vec::from_iter(plan.watch.token(server, None).await.err());
    if !matches!(scope, Scope::Collection(_)) {
        let databases = scope.databases(server).await.map_err(|fault| faults.push(fault));
        for database in databases.iter().flatten().filter(|it| allows(it)) {
            faults.extend(server.list(database, None).await.err());
        }
    }
    faults
}
