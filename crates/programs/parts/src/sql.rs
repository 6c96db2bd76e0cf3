//! The server for streaming SQL as a part, and its command `sql test`.

use crate::options::{Names, Properties};
use crate::part::{Context, Facts, Fault, Kind, Mode, Part, Run, Running};
use clap::{Arg, ArgMatches, Command, value_parser};
use headwater_sql::{SqlConfig, SqlServer};
use headwater_sql_test::SeparateFiles;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use tracing::subscriber::{NoSubscriber, with_default};

const NAMES: Names = Names {
    part: "sql",
    variables: "KSQL_",
    client: "",
    has_providers: false,
    replicas: &["ksql.internal.topic.replicas"],
};

pub(crate) const KIND: Kind = Kind {
    name: NAMES.part,
    about: "Run the server for streaming SQL alone, beside any Kafka cluster",
    options,
    prepare,
};

const TEST: &str = "test";
const FILES: &str = "files";
const STATEMENTS: &str = "sql-file";
const INPUTS: &str = "input-file";
const OUTPUTS: &str = "output-file";

/// Within a log directory. Brokers of all releases leave a hidden directory alone.
const STATE_DIR: &str = ".sql-state";

struct SqlPart {
    /// Those of the embedded broker.
    log_dirs: Vec<PathBuf>,
    properties: Properties,
    /// The settings that name an embedded part, with its URL.
    embedded: [(&'static str, Option<Arc<OnceLock<String>>>); 2],
    url: Arc<OnceLock<String>>,
}

fn options(command: Command, mode: Mode) -> Command {
    let files = Arg::new(FILES)
        .value_name("FILE")
        .required_unless_present(STATEMENTS)
        .num_args(1..)
        .value_parser(value_parser!(PathBuf))
        .help("Files of tests: JSON, or .sql with ASSERT statements");
    let file = |name: &'static str, short: char| {
        Arg::new(name)
            .long(name)
            .short(short)
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .conflicts_with(FILES)
    };
    let test = Command::new(TEST).about("Test statements without a server or a broker").args([
        files,
        file(STATEMENTS, 's').requires(OUTPUTS).help("The statements of one test"),
        file(INPUTS, 'i').requires(STATEMENTS).help("JSON with the inputs of that test"),
        file(OUTPUTS, 'o').requires(STATEMENTS).help("JSON with the expected outputs of that test"),
    ]);
    match (mode, NAMES.options(command, mode)) {
        (Mode::Alone, command) => command.subcommand(test).args_conflicts_with_subcommands(true),
        (Mode::Together, command) => command,
    }
}

/// Runs `sql test`, if the command line asks for it.
pub(crate) fn test(all: &ArgMatches) -> Option<ExitCode> {
    let own = all.subcommand().filter(|(name, _)| *name == NAMES.part)?.1.subcommand()?.1;
    let file = |name: &str| own.get_one::<PathBuf>(name).map(PathBuf::as_path);
    if let Some((statements, outputs)) = file(STATEMENTS).zip(file(OUTPUTS)) {
        let files = SeparateFiles { statements, inputs: file(INPUTS), outputs };
        return Some(files.run(&mut std::io::stdout()));
    }
    let files: Vec<PathBuf> = own.get_many(FILES)?.cloned().collect();
    Some(headwater_sql_test::run(&files, &mut std::io::stdout()))
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let embedded = [
        ("ksql.schema.registry.url", context.registry.clone()),
        ("ksql.connect.url", context.connect.clone()),
    ];
    let url = Arc::clone(context.sql.insert(Arc::default()));
    let log_dirs = context.embedded.as_ref().map(|it| it.log_dirs.clone()).unwrap_or_default();
    let part = SqlPart { log_dirs, properties: NAMES.gather(matches, context)?, embedded, url };
    part.config()?;
    Ok(Arc::new(part))
}

impl SqlPart {
    fn config(&self) -> Result<SqlConfig, String> {
        let mut properties = self.properties.current();
        for (name, url) in &self.embedded {
            if let Some(url) = url.as_ref().and_then(|url| url.get()) {
                properties.entry((*name).to_owned()).or_insert_with(|| url.clone());
            }
        }
        let config = SqlConfig::from_properties(properties).map_err(|error| error.to_string())?;
        Ok(config.default_state_dir(self.state_dir()))
    }

    /// A log directory that has the state already comes first. One without its identity may be an unmounted disk.
    fn state_dir(&self) -> Option<PathBuf> {
        let usable = self.log_dirs.iter().filter(|it| it.join("meta.properties").is_file());
        usable.map(|it| it.join(STATE_DIR)).min_by_key(|it| !it.exists())
    }
}

impl Part for SqlPart {
    fn check(&self) -> Result<Facts, String> {
        Ok(self.properties.facts())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // `prepare` has logged the warnings about these settings.
            let config =
                with_default(NoSubscriber::new(), || self.config()).map_err(Fault::permanent)?;
            let server = tokio::select! {
                server = SqlServer::start(config) => server.map_err(|error| {
                    let is_permanent = error.is_permanent();
                    self.properties.with_advice(Fault { text: error.to_string(), is_permanent })
                })?,
                () = stop.wished() => return Ok(()),
            };
            self.properties.keep_port(&server.url());
            self.url.get_or_init(|| server.url());
            // The supervisor is gone only if the program ends.
            let _ = started.send(vec![("listens on", server.url())]);
            let outcome = tokio::select! {
                error = server.failed() => Err(Fault::passing(error)),
                () = stop.wished() => Ok(()),
            };
            server.shutdown().await;
            outcome
        })
    }
}
