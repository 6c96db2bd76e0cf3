//! Moves all replicas away from a broker: `cargo run -p headwater-operations --example drain -- HOST:PORT BROKER`.

#![allow(clippy::print_stdout, reason = "an example")]

use headwater_client::{AdminClient, BrokerId, ClientConfig, parse_bootstrap};
use headwater_operations::{Error, Status, cluster::drain};

const BYTES_PER_SECOND: i64 = 50 << 20;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [servers, broker] = arguments.as_slice() else {
        return Err("usage: drain HOST:PORT BROKER".into());
    };
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(servers)?));
    Ok(run(&admin, BrokerId(broker.parse()?)).await?)
}

/// Shows the plan, carries it out, and waits for its end.
pub async fn run(admin: &AdminClient, broker: BrokerId) -> Result<(), Error> {
    let plan = drain::plan(admin, broker).await?.throttled(BYTES_PER_SECOND);
    for row in plan.report().partitions {
        println!("{}-{}: {:?} -> {:?}", row.topic, row.partition, row.from, row.replicas);
    }
    let report = plan.execute(admin, |now| println!("{} bytes to go", now.bytes_left())).await?;
    println!("{} partitions moved", report.count(Status::Done));
    report.errors.into_iter().next().map_or(Ok(()), Err)
}
