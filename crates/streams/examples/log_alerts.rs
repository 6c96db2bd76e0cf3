//! Raises one alert for each minute in which a service has logged three errors or more.
//!
//! ```text
//! cargo run -p headwater-streams --example log_alerts [-- BOOTSTRAP [CLIENT_FILE]]
//! ```

#[path = "demo/mod.rs"]
mod demo;

use demo::{Demo, Outcome};
use headwater_streams::{MINUTE, SECOND, Suppress, Topology, Tumbling};

#[tokio::main]
pub(crate) async fn main() -> Outcome {
    let demo = Demo::start("log-alerts").await?;
    let lines = [
        (1, "search", "ERROR no index"),
        (2, "billing", "ERROR no database"),
        (3, "billing", "ERROR no database"),
        (4, "search", "INFO index loaded"),
        (5, "billing", "ERROR no database"),
        (90, "billing", "INFO connected"),
    ];
    let (logs, alerts) = (demo.topic_with("logs", &lines).await?, demo.topic("alerts").await?);

    let mut topology = Topology::new(&demo.id);
    topology
        .stream::<String, String>(&logs)
        .group_by_key()
        .windowed(Tumbling::of(MINUTE).grace(10 * SECOND))
        // All lines take part, because only a later line closes a window.
        .aggregate("errors", || 0, |_, line, errors| errors + i64::from(line.starts_with("ERROR")))
        .suppress("closed-minutes", Suppress::until_window_closes())
        .updates()
        .filter(|_, errors| *errors >= 3)
        .map(|window, errors| (window.key, format!("{errors} errors in a minute")))
        .to(&alerts);

    demo.run(topology, &alerts, &[("billing", "3 errors in a minute")]).await
}
