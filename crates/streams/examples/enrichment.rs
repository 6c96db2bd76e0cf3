//! Adds names to purchases: the customer's from a table, and the product's from a global table.
//!
//! ```text
//! cargo run -p headwater-streams --example enrichment [-- BOOTSTRAP [CLIENT_FILE]]
//! ```

#[path = "demo/mod.rs"]
mod demo;

use demo::{Demo, Outcome};
use headwater_streams::Topology;

#[tokio::main]
pub(crate) async fn main() -> Outcome {
    let demo = Demo::start("enrichment").await?;
    let customers = demo.topic_with("customers", &[(0, "c1", "Ada"), (0, "c2", "Bob")]).await?;
    let products = demo.topic_with("products", &[(0, "p1", "a lamp"), (0, "p2", "a desk")]).await?;
    let purchases = demo.topic_with("purchases", &[(1, "c1", "p2"), (2, "c2", "p1")]).await?;
    let receipts = demo.topic("receipts").await?;

    let mut topology = Topology::new(&demo.id);
    // Each copy has all products, so any key finds one. It has only the customers of its own partitions.
    let products = topology.global_table::<String, String>(&products, "product-names");
    let customers = topology.table::<String, String>(&customers, "customer-names");
    topology
        .stream::<String, String>(&purchases)
        .join_global(&products, |_, product| product.clone(), |_, name| name.clone())
        .join_table("with-customer", &customers, |product, customer| {
            format!("{customer} bought {product}")
        })
        .to(&receipts);

    demo.run(topology, &receipts, &[("c1", "Ada bought a desk"), ("c2", "Bob bought a lamp")]).await
}
