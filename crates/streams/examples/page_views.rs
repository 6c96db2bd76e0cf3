//! Counts page views for each region and hour. A table tells the region of each user.
//!
//! ```text
//! cargo run -p headwater-streams --example page_views [-- BOOTSTRAP [CLIENT_FILE]]
//! ```

#[path = "demo/mod.rs"]
mod demo;

use demo::{Demo, Outcome};
use headwater_streams::{HOUR, MINUTE, Topology, Tumbling};

#[tokio::main]
pub(crate) async fn main() -> Outcome {
    let demo = Demo::start("page-views").await?;
    let users = demo
        .topic_with("users", &[(0, "ada", "europe"), (0, "bob", "asia"), (25, "ada", "asia")])
        .await?;
    let views = demo
        .topic_with(
            "views",
            &[(10, "ada", "/"), (20, "bob", "/cart"), (30, "ada", "/help"), (40, "eve", "/")],
        )
        .await?;
    let counts = demo.topic("counts").await?;

    let mut topology = Topology::new(&demo.id);
    let regions = topology.table::<String, String>(&users, "regions");
    topology
        .stream::<String, String>(&views)
        .left_join_table("with-region", &regions, |_page, region| {
            region.cloned().unwrap_or("unknown".into())
        })
        .group_by("by-region", |_user, region| region.clone())
        .windowed(Tumbling::of(HOUR).grace(MINUTE))
        .count("views-per-region")
        .updates()
        .map(|window, count| (window.key, count.to_string()))
        .to(&counts);

    // Ada has moved between her two views.
    demo.run(topology, &counts, &[("europe", "1"), ("asia", "2"), ("unknown", "1")]).await
}
