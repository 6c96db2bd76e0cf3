//! The web console as a part.

use crate::options::{Names, Properties};
use crate::part::{Context, Facts, Fault, Kind, Part, Run, Running};
use clap::{Arg, ArgAction, ArgMatches};
use headwater_console::{Console, ConsoleConfig};
use std::sync::{Arc, OnceLock};

const NAMES: Names = Names {
    part: "console",
    variables: "CONSOLE_",
    client: "client.",
    has_providers: false,
    replicas: &[],
};

const READ_ONLY: &str = "read-only";

pub(crate) const KIND: Kind = Kind {
    name: NAMES.part,
    about: "Run the web console alone, beside any Kafka cluster",
    options: |command, mode| {
        let read_only = Arg::new(READ_ONLY).long(READ_ONLY).action(ArgAction::SetTrue);
        NAMES.options(command, mode).arg(read_only.help("Refuse all changes through the console"))
    },
    prepare,
};

struct ConsolePart {
    properties: Properties,
    is_read_only: bool,
    /// The settings that name an embedded part, with its URL.
    embedded: [(&'static str, Option<Arc<OnceLock<String>>>); 3],
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let embedded = [
        ("schema.registry.url", context.registry.clone()),
        ("connect.url", context.connect.clone()),
        ("sql.url", context.sql.clone()),
    ];
    let is_read_only = matches.get_flag(READ_ONLY);
    let part = ConsolePart { properties: NAMES.gather(matches, context)?, is_read_only, embedded };
    part.config()?;
    Ok(Arc::new(part))
}

impl ConsolePart {
    fn config(&self) -> Result<ConsoleConfig, String> {
        let mut properties = self.properties.current();
        for (name, url) in &self.embedded {
            if let Some(url) = url.as_ref().and_then(|url| url.get()) {
                properties.entry((*name).to_owned()).or_insert_with(|| url.clone());
            }
        }
        if self.is_read_only {
            properties.insert("read.only".to_owned(), "true".to_owned());
        }
        ConsoleConfig::from_properties(properties).map_err(|error| error.to_string())
    }
}

impl Part for ConsolePart {
    fn check(&self) -> Result<Facts, String> {
        Ok(self.properties.facts())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            let config = self.config().map_err(Fault::permanent)?;
            let console = Console::bind(config).await.map_err(Fault::permanent)?;
            self.properties.keep_port(console.url());
            // The supervisor is gone only if the program ends.
            let _ = started.send(vec![("listens on", console.url().to_owned())]);
            console.serve(stop.wished()).await;
            Ok(())
        })
    }
}
