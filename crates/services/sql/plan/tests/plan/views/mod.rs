//! Materialized views. The seeded pipeline test compares random queries with a real database.

mod batch;
mod cluster;
mod plans;

use crate::service::Service;

/// Visits go to shops. Each column but `id` can be NULL.
fn service([shops, visits]: [i32; 2]) -> Service {
    let table = |name, columns, partitions| {
        format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY, {columns}) WITH (kafka_topic='{name}', format='json', partitions={partitions})"
        )
    };
    Service::with(&[
        &table("shops", "city INT", shops),
        &table("visits", "shop INT, spent INT", visits),
    ])
}
