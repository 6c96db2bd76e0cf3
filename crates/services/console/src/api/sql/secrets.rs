//! Keeps the secrets in the services' topics out of the results of `PRINT` and `SELECT`.

use super::ask;
use super::entities::text;
use crate::api::internal_topics;
use crate::api::records::record::{is_command_topic, masked};
use crate::failure::{Failure, Outcome};
use crate::services::Link;
use crate::session::Session;
use headwater_operations::services::TopicKind::{ConnectConfigs, ConnectStatus};
use headwater_sql_syntax::{Query, Quoted};

const VALUE: &str = ", value: ";
const SEPARATORS_MAX: usize = 16;

/// Fails if a query reads a topic with secrets. An expression could turn them into anything, so no mask would do.
pub(super) async fn check(session: &Session, sql: &Link, query: &Query) -> Outcome<()> {
    for source in
        query.joins.iter().map(|join| &join.right).chain([&query.from]).collect::<Vec<_>>()
    {
        let answers = match ask(sql, &format!("DESCRIBE {};", Quoted(&source.name.text))).await {
            // The query fails too, and its error has the right place.
            Err(failure) if failure.status.is_client_error() => continue,
            answers => answers?,
        };
        let topic = text(&answers, "/0/sourceDescription/topic");
        let kind = internal_topics::kind(session, &topic).await;
        if is_command_topic(&topic) || matches!(kind, Some(ConnectConfigs | ConnectStatus)) {
            return Err(Failure::forbidden(format!("The topic {topic} holds a service's secrets"))
                .remedy("The topic's page shows its records without them."));
        }
    }
    Ok(())
}

/// A line of `PRINT` with its secrets masked. Gives `None` if it has none.
pub(super) fn masked_line(topic: &str, line: &str) -> Option<String> {
    let (time, rest) = line.split_once(", key: ")?;
    let (rest, partition) = rest.rsplit_once(", partition: ")?;
    // A connector's name may hold the separator too.
    rest.match_indices(VALUE).take(SEPARATORS_MAX).find_map(|(at, _)| {
        let (key, value) = (rest.get(..at)?, rest.get(at + VALUE.len()..)?);
        let value = masked(topic, key.as_bytes(), value.as_bytes())?;
        Some(format!("{time}, key: {key}{VALUE}{value}, partition: {partition}"))
    })
}
