//! The connector that answers to the class of MongoDB's own connector. Its records are the server's change events.

mod avro;
mod format;
mod output;
mod settings;
mod shape;
mod topics;

use crate::permissions;
use crate::reader::{self, check_partition};
use crate::stream::connect;
use format::{Events, parse_offset};
use headwater_connector::{
    Connector, Error, Finding, Json, Setting, Settings, Source, SourceContext, async_trait,
};
use headwater_debezium::task::Warnings;

/// Sends MongoDB's change events in the format of MongoDB's own connector, after a copy of all documents if asked.
#[derive(Clone, Copy, Debug, Default)]
pub struct MongodbEventSource;

#[async_trait]
impl Connector for MongodbEventSource {
    fn classes(&self) -> &'static [&'static str] {
        &["com.mongodb.kafka.connect.MongoSourceConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::TABLE
    }

    fn declares_all_settings(&self) -> bool {
        true
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        match settings::plan(settings).and_then(|plan| Events::new(settings, &plan).map(|_| plan)) {
            Ok(plan) => {
                let copies = plan.snapshot != reader::Snapshot::Never;
                permissions::validate(&plan, settings::URI, &|_| copies).await
            }
            Err(finding) => vec![finding],
        }
    }
}

#[async_trait]
impl Source for MongodbEventSource {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let plan = settings::plan(settings).map_err(Error::fatal)?;
        let mut format = Events::new(settings, &plan).map_err(Error::fatal)?;
        let stored = parse_offset(context.offset(&plan.partition).await?.as_ref())?;
        let (server, warnings) = (connect(&plan.login).await?, Warnings::new(context));
        format.note_topics(&server, context).await;
        reader::run(&plan, &server, context, &warnings, &mut format, stored).await
    }

    /// It holds for the stream. A copy that is cut short starts again, as in the original.
    fn is_exactly_once(&self, _settings: &Settings) -> bool {
        true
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
        check_partition(&settings::plan(settings).map_err(Error::fatal)?, partition)?;
        parse_offset(Some(offset)).map(drop)
    }
}
