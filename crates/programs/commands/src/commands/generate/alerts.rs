//! Prometheus' rules: each alert says what is wrong and what to do.

/// The rules, with [`JOB`] where the job's name belongs.
const RULES: &str = include_str!("alerts.yml");

/// Stands for the job's name.
const JOB: &str = "${JOB}";

/// The rules' file for brokers that are scraped under this name.
pub fn rules(job: &str) -> String {
    // It comes into a PromQL text in double quotes.
    let job = job.replace('\\', "\\\\").replace('"', "\\\"");
    RULES.replace(JOB, &job)
}
