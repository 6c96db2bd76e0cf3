//! Lends the test cluster the services that only this crate can assemble.

use headwater_test_cluster::{Platform, Settings};

pub(crate) const PLATFORM: Platform = Platform {
    login: |server| Ok(crate::describe::node(server, Settings::new(), false).identity?.client),
    #[cfg(feature = "connect")]
    connect: Some(|runtime, settings| {
        let config = headwater_connect::WorkerConfig::from_properties(settings);
        let worker = crate::connectors::worker(config.map_err(|it| it.to_string())?);
        Ok(Box::new(runtime.block_on(worker.start()).map_err(|it| it.to_string())?))
    }),
    #[cfg(not(feature = "connect"))]
    connect: None,
    #[cfg(feature = "sql")]
    sql: Some(|runtime, settings| {
        let config = headwater_sql::SqlConfig::read(&settings, &mut Vec::new())?;
        let server = runtime.block_on(headwater_sql::SqlServer::start(config));
        Ok(Box::new(server.map_err(|it| it.to_string())?))
    }),
    #[cfg(not(feature = "sql"))]
    sql: None,
};
