//! Prometheus' rules: each alert says what is wrong and what to do.

/// The rules, with `${JOB}` and `${SERVICES}` where the jobs' names belong.
const RULES: &str = include_str!("alerts.yml");

/// The rules' file for brokers and services that are scraped under these names.
pub fn rules(job: &str, services_job: &str) -> String {
    // They come into PromQL texts in double quotes.
    let quoted = |name: &str| name.replace('\\', "\\\\").replace('"', "\\\"");
    RULES.replace("${JOB}", &quoted(job)).replace("${SERVICES}", &quoted(services_job))
}
