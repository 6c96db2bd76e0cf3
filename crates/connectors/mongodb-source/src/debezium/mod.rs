//! The connector that answers to Debezium's class.

mod chunks;
mod config;
mod fields;
mod format;
mod offset;
mod records;
mod scan;
mod settings;

use crate::permissions;
use crate::reader::{self, check_partition};
use crate::stream::connect;
use config::Config;
use format::Envelopes;
use headwater_connector::{
    Connector, Error, Finding, Json, ScanContext, Setting, Settings, Source, SourceContext,
    Watermark, async_trait, json,
};
use headwater_debezium::incremental::Incremental;
use headwater_debezium::task::Warnings;
use headwater_mongodb::server::Name;
use headwater_mongodb::settings::CONNECTION;

/// Sends a snapshot of MongoDB's collections, and then each change of their documents, in Debezium's format.
#[derive(Clone, Copy, Debug, Default)]
pub struct MongodbSource;

#[async_trait]
impl Connector for MongodbSource {
    fn classes(&self) -> &'static [&'static str] {
        &["io.debezium.connector.mongodb.MongoDbConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &settings::TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match Config::new(settings) {
            Ok(config) => {
                let allows = |database: &str| config.databases.allows(database);
                permissions::validate(&config.plan, CONNECTION, &allows).await
            }
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Source for MongodbSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let config = Config::new(settings).map_err(Error::fatal)?;
        let server = connect(&config.plan.login).await?;
        let mut offset = context.offset(&config.plan.partition).await?;
        if let (None, Some(set)) = (&offset, &server.replica_set) {
            // Debezium before 2.6 kept an offset for each replica set.
            offset =
                context.offset(&json!({"server_id": *config.common.prefix, "rs": set})).await?;
        }
        let stored = offset::parse(offset.as_ref())?;
        let warnings = Warnings::new(context);
        warnings.load_gaps(offset.as_ref())?;
        warnings.retain_gaps(|name| Name::parse(name).is_some_and(|it| config.captures(&it)));
        // A user who may not list the collections can still stream their changes.
        let captured = config.captured(&server).await.unwrap_or_default();
        for name in &captured {
            config.note_topic(context, name);
        }
        for warning in config.rules.unmatched(&captured) {
            warnings.add(warning);
        }
        let mut format = Envelopes::new(&config, context, &warnings, offset.as_ref())?;
        reader::run(&config.plan, &server, context, &warnings, &mut format, stored).await
    }

    /// It holds for the stream. A snapshot that is cut short starts again, as Debezium's does.
    fn is_exactly_once(&self, _settings: &Settings) -> bool {
        true
    }

    async fn scan(
        &self,
        settings: &Settings,
        context: &dyn ScanContext,
    ) -> Result<Watermark, Error> {
        Ok(scan::run(&Config::new(settings).map_err(Error::fatal)?, context).await?)
    }

    fn check_offset(
        &self,
        settings: &Settings,
        partition: &Json,
        offset: &Json,
    ) -> Result<(), Error> {
        if offset.is_null() {
            return Ok(());
        }
        let config = Config::new(settings).map_err(Error::fatal)?;
        check_partition(&config.plan, partition)?;
        Incremental::<()>::new(&config.signals, Some(offset))?;
        headwater_debezium::gaps::check_offset(offset)?;
        offset::parse(Some(offset)).map(drop)
    }
}
