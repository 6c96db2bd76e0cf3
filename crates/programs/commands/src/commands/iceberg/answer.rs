//! Reads a worker's answer of JSON lines: its progress, and then a report or an error.

use crate::commands::connector::worker::{Worker, path_of, text};
use crate::exit::Failure;
use crate::progress::Progress;
use headwater_operations::iceberg::connector_name;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A long request to the connector of a topic's table.
pub(super) struct Request<'a> {
    pub topic: &'a str,
    /// The last segment of the path.
    pub action: &'a str,
    /// The label of the progress bar.
    pub label: &'static str,
}

impl Request<'_> {
    /// The inner error is the text of a failure during the work.
    pub async fn send<R: DeserializeOwned>(
        &self,
        worker: &Worker<'_>,
        options: impl Serialize,
    ) -> Result<Result<R, String>, Failure> {
        let path = format!("{}/{}", path_of(&connector_name(self.topic)), self.action);
        let mut lines = worker.post_for_lines(&path, &json!(options)).await?;
        let (mut bar, mut shown, mut bar_total) = (None, 0, 0);
        loop {
            let mut line = lines.next().await?;
            if let Some(report) = line.get_mut("report") {
                return serde_json::from_value(report.take()).map(Ok).map_err(Failure::failed);
            } else if line.get("error").is_some() {
                return Ok(Err(text(&line, "/error")));
            }
            let number = |pointer| line.pointer(pointer).and_then(Value::as_u64);
            let progress = number("/progress/done").zip(number("/progress/total"));
            let Some((done, total)) = progress.filter(|it| it.1 > 0) else { continue };
            if total != bar_total {
                (bar, shown, bar_total) = (None, 0, total);
            }
            let bar = bar.get_or_insert_with(|| Progress::records(self.label, total));
            bar.add(done.saturating_sub(std::mem::replace(&mut shown, done)));
        }
    }
}
