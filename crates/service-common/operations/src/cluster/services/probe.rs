//! Asks services whether they are ready. `/readyz` needs no login, so no password is sent.

use crate::cluster::checks;
use crate::cluster::findings::Finding;
use crate::layout::PROBE_TIMEOUT;
use futures_util::future::join_all;
use headwater_client::internal::http::{Call, ServiceUrl};
use headwater_client::{AdminClient, Security};

/// A finding quotes so much of an answer.
const REASON_CHARS_MAX: usize = 200;

/// Names the services that do not serve. `https` uses the client's trust store and certificate.
pub async fn not_ready(admin: &AdminClient, urls: &[String]) -> Finding {
    let security = admin.client().security();
    let asked: Vec<_> = urls.iter().map(|url| ask(url, &security)).collect();
    checks::SERVICE_NOT_READY.finding(join_all(asked).await.into_iter().flatten().collect())
}

/// `None` if the service is ready.
async fn ask(url: &str, security: &Security) -> Option<String> {
    let service = match ServiceUrl::parse(url) {
        Ok(server) => server.url,
        Err(reason) => return Some(reason.to_owned()),
    };
    let url = format!("{service}/readyz");
    let call = Call { tls: Some(security), timeout: PROBE_TIMEOUT, ..Call::get(&url) };
    let reason = match call.send().await {
        // Confluent's services have no such path. Their 401 or 404 shows that they run.
        Ok(answer) if answer.status < 500 => return None,
        Ok(answer) => format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body)),
        Err(error) => error.to_string(),
    };
    let reason: String = reason.trim().chars().take(REASON_CHARS_MAX).collect();
    Some(format!("{service} ({reason})"))
}
