//! Version 3 of the API: its routes below `/v3/clusters`. In a path, `-` stands for all topics, partitions or brokers.

mod acls;
mod brokers;
mod configs;
mod cursor;
mod groups;
mod produce;
mod resource;
mod stream;
mod topics;

use crate::server::Routes;
use axum::routing::{get, post};

const ALL: &str = "-";

pub(crate) fn routes() -> Routes {
    let config = || get(configs::one).put(configs::set).delete(configs::reset);
    vec![
        ("", get(brokers::clusters)),
        ("/{cluster}", get(brokers::cluster)),
        ("/{cluster}/acls", get(acls::search).post(acls::create).delete(acls::delete)),
        ("/{cluster}/acls:batch", post(acls::create_many)),
        ("/{cluster}/broker-configs", get(configs::list)),
        ("/{cluster}/broker-configs:alter", post(configs::alter)),
        ("/{cluster}/broker-configs/{name}", config()),
        ("/{cluster}/brokers", get(brokers::list)),
        ("/{cluster}/brokers/{broker}", get(brokers::one)),
        ("/{cluster}/brokers/{broker}/configs", get(configs::list)),
        ("/{cluster}/brokers/{broker}/configs:alter", post(configs::alter)),
        ("/{cluster}/brokers/{broker}/configs/{name}", config()),
        ("/{cluster}/brokers/{broker}/partition-replicas", get(brokers::replicas)),
        ("/{cluster}/consumer-groups", get(groups::list)),
        ("/{cluster}/consumer-groups/{group}", get(groups::one)),
        ("/{cluster}/consumer-groups/{group}/consumers", get(groups::consumers)),
        ("/{cluster}/consumer-groups/{group}/consumers/{consumer}", get(groups::consumer)),
        (
            "/{cluster}/consumer-groups/{group}/consumers/{consumer}/assignments",
            get(groups::assignments),
        ),
        (
            "/{cluster}/consumer-groups/{group}/consumers/{consumer}/assignments/{topic}/partitions/{partition}",
            get(groups::assignment),
        ),
        ("/{cluster}/consumer-groups/{group}/lag-summary", get(groups::lag_summary)),
        ("/{cluster}/consumer-groups/{group}/lags", get(groups::lags)),
        (
            "/{cluster}/consumer-groups/{group}/lags/{topic}/partitions/{partition}",
            get(groups::lag),
        ),
        ("/{cluster}/topics", get(topics::list).post(topics::create)),
        ("/{cluster}/topics/{topic}", get(topics::one).patch(topics::grow).delete(topics::delete)),
        ("/{cluster}/topics/{topic}/configs", get(configs::list)),
        ("/{cluster}/topics/{topic}/configs:alter", post(configs::alter)),
        ("/{cluster}/topics/{topic}/configs/{name}", config()),
        ("/{cluster}/topics/{topic}/partitions", get(topics::partitions)),
        ("/{cluster}/topics/{topic}/partitions/{partition}", get(topics::partition)),
        (
            "/{cluster}/topics/{topic}/partitions/{partition}/reassignment",
            get(topics::reassignments),
        ),
        ("/{cluster}/topics/{topic}/partitions/{partition}/replicas", get(topics::replicas)),
        (
            "/{cluster}/topics/{topic}/partitions/{partition}/replicas/{broker}",
            get(topics::replica),
        ),
        ("/{cluster}/topics/{topic}/records", get(stream::records).post(produce::produce)),
    ]
}
