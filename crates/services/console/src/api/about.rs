//! The facts that the frame around all pages needs. The call asks no broker.

use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::services::Link;
use crate::session::Session;
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct About {
    user: Option<String>,
    is_read_only: bool,
    bootstrap: String,
    registry: Option<String>,
    connect: Option<String>,
    sql: Option<String>,
    version: &'static str,
    /// The beginning of this cluster's settings, as the user must write them.
    setting_prefix: String,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("about", about);
}

async fn about(session: Arc<Session>, _: Nothing) -> Outcome<About> {
    let config = &session.config;
    let url = |link: &Option<Link>| link.as_ref().map(|link| link.url().to_owned());
    Ok(About {
        user: (config.has_login || session.is_single_sign_on)
            .then(|| session.principal.name().to_owned()),
        is_read_only: config.is_read_only,
        bootstrap: config.client.get("bootstrap.servers").cloned().unwrap_or_default(),
        registry: url(&config.registry),
        connect: url(&config.connect),
        sql: url(&config.sql),
        version: env!("CARGO_PKG_VERSION"),
        setting_prefix: config.full_name(""),
    })
}
