//! The findings of a cluster's health.

use serde::Serialize;

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients are refused.
    Critical,
    /// The next failure may be critical.
    Warning,
    /// The cluster works as it was set up.
    Advice,
}

/// One kind of trouble, and all that have it.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// How much it matters.
    pub severity: Severity,
    /// A fixed name for scripts.
    pub kind: &'static str,
    /// The trouble in words.
    pub message: &'static str,
    /// The nodes, topics or partitions that have it.
    pub subjects: Vec<String>,
    /// The operator's next step.
    pub remedy: String,
}
