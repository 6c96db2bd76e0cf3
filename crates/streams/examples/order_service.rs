//! Matches orders with the payments that come within ten minutes, and ships those that are paid in full.
//!
//! ```text
//! cargo run -p headwater-streams --example order_service [-- BOOTSTRAP [CLIENT_FILE]]
//! ```

#[path = "demo/mod.rs"]
mod demo;

use demo::{Demo, Outcome};
use headwater_streams::{BoxError, JoinWindow, Json, MINUTE, Topology};

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Order {
    item: String,
    cents: i64,
}

/// Stands for a call to another service. After a crash a call may be repeated, so it names the order.
async fn ship(id: String, item: String) -> Result<String, BoxError> {
    tokio::task::yield_now().await;
    Ok(format!("{item} shipped as parcel-{id}"))
}

#[tokio::main]
pub(crate) async fn main() -> Outcome {
    let demo = Demo::start("order-service").await?;
    let order = |item: &str, cents| Json(Order { item: item.into(), cents });
    let orders = demo
        .topic_with("orders", &[(0, "1", order("lamp", 4900)), (5, "2", order("desk", 19900))])
        .await?;
    let payments = demo.topic_with("payments", &[(60, "2", 9900_i64), (120, "1", 4900)]).await?;
    let states = demo.topic("states").await?;

    let mut topology = Topology::new(&demo.id);
    let payments = topology.stream::<String, i64>(&payments);
    let (paid, short) = topology
        .stream::<String, Json<Order>>(&orders)
        .join("paid", &payments, JoinWindow::of(10 * MINUTE).grace(MINUTE), |order, paid| {
            (order.item.clone(), order.cents - paid)
        })
        .split(|_, (_, open)| *open <= 0);
    paid.map_async(16, |id, (item, _)| ship(id, item)).to(&states);
    short.map_values(|(_, open)| format!("{open} cents are missing")).to(&states);

    demo.run(
        topology,
        &states,
        &[("1", "lamp shipped as parcel-1"), ("2", "10000 cents are missing")],
    )
    .await
}
