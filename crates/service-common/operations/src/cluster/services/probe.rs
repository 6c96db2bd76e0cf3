//! Asks services whether they are ready. `/readyz` needs no login, so no password is sent.

use crate::cluster::checks;
use crate::cluster::findings::Finding;
use crate::layout::PROBE_TIMEOUT;
use futures_util::future::join_all;
use headwater_client::internal::http::{Call, ServiceUrl};
use headwater_client::{AdminClient, Security};

/// A finding quotes so much of an answer.
const REASON_CHARS_MAX: usize = 200;

/// Each service's URL, with the text of a ready service or the reason why it does not serve.
pub struct Probes(Vec<(String, Result<String, String>)>);

impl Probes {
    /// `https` uses the client's trust store and certificate.
    pub async fn ask(admin: &AdminClient, urls: &[String]) -> Self {
        let security = admin.client().security();
        let asked: Vec<_> = urls.iter().map(|url| ask(url, &security)).collect();
        Self(join_all(asked).await)
    }

    /// Names the services that do not serve.
    pub fn not_ready(&self) -> Finding {
        let reasons = self.0.iter().filter_map(|(_, answer)| answer.clone().err());
        checks::SERVICE_NOT_READY.finding(reasons.collect())
    }

    /// Adds the subjects that ready services name in lines such as `memory_low: schemas`.
    pub fn add_subjects(&self, finding: &mut Finding) {
        let prefix = format!("{}: ", finding.kind);
        for (service, answer) in &self.0 {
            let lines = answer.iter().flat_map(|text| text.lines());
            let subjects = lines.filter_map(|line| line.strip_prefix(&prefix));
            finding.subjects.extend(subjects.map(|it| format!("{} at {service}", quoted(it))));
        }
    }
}

async fn ask(url: &str, security: &Security) -> (String, Result<String, String>) {
    let service = match ServiceUrl::parse(url) {
        Ok(server) => server.url,
        Err(reason) => return (String::new(), Err(reason.to_owned())),
    };
    let url = format!("{service}/readyz");
    let call = Call { tls: Some(security), timeout: PROBE_TIMEOUT, ..Call::get(&url) };
    let reason = match call.send().await {
        // Confluent's services have no such path. Their 401 or 404 shows that they run.
        Ok(answer) if answer.status < 500 => {
            return (service, Ok(String::from_utf8_lossy(&answer.body).into_owned()));
        }
        Ok(answer) => format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body)),
        Err(error) => error.to_string(),
    };
    let reason = format!("{service} ({})", quoted(&reason));
    (service, Err(reason))
}

fn quoted(text: &str) -> String {
    text.trim().chars().take(REASON_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ready_service_can_name_a_shortage_of_memory() {
        let text = "ready\nmemory_refused: schemas\nmemory_low: connectors\n";
        let probes = Probes(vec![("http://a:1".into(), Ok(text.into()))]);
        let mut finding = checks::MEMORY_REFUSED.finding(Vec::new());
        probes.add_subjects(&mut finding);
        assert_eq!(finding.subjects, ["schemas at http://a:1"]);
        assert!(probes.not_ready().subjects.is_empty());
    }
}
