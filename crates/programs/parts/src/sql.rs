//! The server for streaming SQL as a part, and its command `sql test`.

use crate::links::Link;
use crate::node::Settings;
use crate::options::Names;
use crate::part::{Context, Facts, Fault, Kind, Mode, Part};
use crate::service::{self, Service, failure_before, listens_on};
use clap::{Arg, ArgMatches, Command, value_parser};
use headwater_client::AdminClient;
use headwater_settings::Finding;
use headwater_sql::{SqlConfig, SqlServer, internal};
use headwater_sql_test::SeparateFiles;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

static NAMES: Names = Names {
    client: "ksql.streams.",
    has_plain_client: true,
    shares_tls: true,
    replicas: &["ksql.internal.topic.replicas"],
    links: &[
        Link::new("registry", "ksql.schema.registry."),
        Link { passes_password: true, ..Link::new("connect", "ksql.connect.") },
    ],
    ..Names::new(NAME, "KSQL_", 8088)
};

const NAME: &str = "sql";

pub(crate) const KIND: Kind = Kind {
    name: NAME,
    about: "Run the server for streaming SQL alone, for any Kafka cluster",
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

struct SqlService {
    /// Those of the embedded broker.
    log_dirs: Vec<PathBuf>,
    /// Only `--check` fails for this. A start retries, because a failed disk must not stop the other parts.
    state: Result<(), String>,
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
    let log_dirs = context.node.as_ref().map(|it| it.log_dirs.clone()).unwrap_or_default();
    let (mut part, gathered) =
        (SqlService { log_dirs, state: Ok(()) }, NAMES.gather(matches, context)?);
    part.state = internal::check_state_dir(&service::check(&part, &gathered.properties)?);
    Ok(service::checked(part, gathered, context))
}

impl SqlService {
    /// A log directory that has the state already comes first. One without its identity may be an unmounted disk.
    fn state_dir(&self) -> Option<PathBuf> {
        let usable = self.log_dirs.iter().filter(|it| it.join("meta.properties").is_file());
        usable.map(|it| it.join(STATE_DIR)).min_by_key(|it| !it.exists())
    }
}

impl Service for SqlService {
    type Config = SqlConfig;
    type Server = SqlServer;

    fn config(&self, settings: Settings, warnings: &mut Vec<Finding>) -> Result<SqlConfig, String> {
        let config = SqlConfig::read(&settings, warnings)?;
        Ok(config.default_state_dir(self.state_dir()))
    }

    fn checked(&self) -> Result<Facts, String> {
        self.state.clone().map(|()| Facts::new())
    }

    fn admin(config: &SqlConfig) -> Option<AdminClient> {
        Some(internal::admin(config))
    }

    async fn start(&self, config: SqlConfig) -> Result<(SqlServer, Facts), Fault> {
        let server = SqlServer::start(config).await?;
        let facts = listens_on(server.url());
        Ok((server, facts))
    }

    async fn serve(server: SqlServer, stop: impl Future<Output = ()> + Send) -> Result<(), Fault> {
        let outcome = failure_before(server.failed(), stop).await;
        server.shutdown().await;
        outcome
    }
}
