//! Compares a mirror's two clusters, and accepts differences. A broker does the comparison, because only the brokers
//! have the source's credentials.

use super::report::Finding;
use super::survey::Survey;
use super::{check_topics, request, send, with_settings};
use crate::Error;
use headwater_client::AdminClient;
use headwater_protocol::extension::mirror::{action, verify};
use headwater_protocol::messages::mirror::{DescribedMirror, MirrorRequest};
use headwater_types::BrokerId;
use serde::Serialize;
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_millis(100);
const DEFAULT_WAIT: Duration = Duration::from_secs(10);

/// How to compare. Make it with `default()`, and then set fields.
#[derive(Clone, Debug, Default)]
pub struct VerifyOptions {
    /// The topics to compare. Without any the whole mirror is compared.
    pub topics: Vec<String>,
    /// Reads all records, and not only the newest of each partition.
    pub is_deep: bool,
    /// How long a running mirror may take to copy the source's latest changes. The default is 10 seconds.
    pub wait: Option<Duration>,
}

/// The outcome of a comparison.
#[derive(Clone, Debug, Serialize)]
pub struct VerifyReport {
    /// Whether no finding is a blocker: everything could be read, and each difference is by design or accepted.
    pub is_equal: bool,
    /// The number of offsets whose records were compared.
    pub offsets: u64,
    /// The blockers come first.
    pub findings: Vec<Finding>,
}

/// Compares topics, partitions, end offsets, records, group offsets, configs, ACLs and quotas, as a cut-over does.
///
/// The copy must have the records that the source had at the start. Of a stopped topic only the records are compared.
/// `progress` gets the number of compared offsets, and their total once that is known. If the future is dropped, the
/// broker ends the comparison.
///
/// # Errors
/// No broker answers, or the mirror does not exist or lacks one of the topics. An unreadable
/// source is no error: see [`VerifyReport::is_equal`].
pub async fn verify(
    admin: &AdminClient,
    name: &str,
    options: VerifyOptions,
    progress: impl FnMut(u64, u64) + Send,
) -> Result<VerifyReport, Error> {
    let survey = Survey::take(admin, name).await?;
    check_topics(&survey.report(name, &options.topics)?, &options.topics)?;
    compare_on(admin, &survey, name, &options, progress).await
}

/// Runs a comparison on a broker that has answered the survey.
pub(super) async fn compare_on(
    admin: &AdminClient,
    survey: &Survey,
    name: &str,
    options: &VerifyOptions,
    mut progress: impl FnMut(u64, u64) + Send,
) -> Result<VerifyReport, Error> {
    let broker = survey.informed.ok_or_else(|| Error::NoSuchMirror(name.to_owned()))?;
    let wait_ms =
        u64::try_from(options.wait.unwrap_or(DEFAULT_WAIT).as_millis()).unwrap_or(u64::MAX);
    let arguments = [(verify::DEEP, u64::from(options.is_deep)), (verify::WAIT_MS, wait_ms)];
    let topics = request(action::VERIFY, name, &options.topics).topics;
    let start = MirrorRequest { topics, ..with_numbers(action::VERIFY, name, &arguments) };
    let id = number(&ask(admin, broker, start).await?, verify::ID);
    loop {
        tokio::time::sleep(POLL_EVERY).await;
        let now = ask(admin, broker, with_numbers(action::POLL_VERIFY, name, &[(verify::ID, id)]))
            .await?;
        let (offsets, total) = (number(&now, verify::DONE), number(&now, verify::TOTAL));
        if total > 0 {
            progress(offsets, total);
        }
        if number(&now, verify::FINISHED) != 0 {
            let mut findings: Vec<Finding> = now.findings.iter().map(Finding::of).collect();
            findings.sort_by_key(|one| !one.is_blocker);
            let is_equal = !findings.iter().any(|one| one.is_blocker);
            return Ok(VerifyReport { is_equal, offsets, findings });
        }
    }
}

/// Accepts the differences with these [ids](Finding::id), so that they block no cut-over. If one of a difference's values
/// changes, it gets another id and blocks again. A cut-over aborts an accepted open transaction.
///
/// # Errors
/// The mirror does not exist, or an id is malformed.
pub async fn accept(admin: &AdminClient, name: &str, ids: &[String]) -> Result<(), Error> {
    send(admin, request(action::ACCEPT, name, ids)).await.map(drop)
}

/// Undoes [`accept`].
///
/// # Errors
/// Those of [`accept`].
pub async fn revoke(admin: &AdminClient, name: &str, ids: &[String]) -> Result<(), Error> {
    send(admin, request(action::REVOKE, name, ids)).await.map(drop)
}

async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    request: MirrorRequest,
) -> Result<DescribedMirror, Error> {
    let response = admin.mirror(Some(broker), request).await?;
    Ok(response.mirrors.into_iter().next().unwrap_or_default())
}

fn with_numbers(action: i8, name: &str, numbers: &[(&str, u64)]) -> MirrorRequest {
    let settings = numbers.iter().map(|(name, value)| ((*name).to_owned(), value.to_string()));
    with_settings(action, name, &settings.collect())
}

fn number(response: &DescribedMirror, name: &str) -> u64 {
    let setting = response.settings.iter().find(|one| *one.name == *name);
    setting.and_then(|one| one.value.parse().ok()).unwrap_or(0)
}
