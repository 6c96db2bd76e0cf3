//! The findings that only the services themselves can give. A user may be allowed to see a connector or a query, but not
//! to read the topics in which `cluster health` looks for them.

use crate::api::{connectors, sql};
use crate::failure::Outcome;
use crate::services::Link;
use crate::session::Session;
use headwater_operations::PROBE_TIMEOUT;

/// The services that are set up but do not serve, and the names of what has failed in the others.
pub(super) struct Troubles {
    pub not_ready: Vec<String>,
    pub connectors: Vec<String>,
    pub queries: Vec<String>,
}

pub(super) async fn troubles(session: &Session) -> Troubles {
    let config = &session.config;
    let (registry, connectors, queries) = tokio::join!(
        ask(config.registry.as_ref(), async { Ok(Vec::new()) }),
        ask(config.connect.as_ref(), connectors::failed(session)),
        ask(config.sql.as_ref(), sql::failed(session)),
    );
    let all = [&registry, &connectors, &queries].into_iter();
    Troubles {
        not_ready: all.filter_map(|it| it.as_ref().err()).cloned().collect(),
        connectors: connectors.unwrap_or_default(),
        queries: queries.unwrap_or_default(),
    }
}

/// Gives the service's URL as the error if it does not serve. A service that denies the user does serve.
async fn ask(
    link: Option<&Link>,
    failed: impl Future<Output = Outcome<Vec<String>>>,
) -> Result<Vec<String>, String> {
    let Some(link) = link else { return Ok(Vec::new()) };
    let both = async {
        link.probe("/readyz").await?;
        failed.await
    };
    match tokio::time::timeout(2 * PROBE_TIMEOUT, both).await {
        Ok(Ok(names)) => Ok(names),
        Ok(Err(failure)) if failure.status.is_client_error() => Ok(Vec::new()),
        _ => Err(link.url().to_owned()),
    }
}
