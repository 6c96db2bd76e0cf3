//! The interface between the program and its parts.

use crate::links::Target;
use crate::node::{Node, Settings};
use crate::status::Statuses;
use clap::{ArgMatches, Command};
use headwater_operations::services::ServiceTopics;
use headwater_service::logging;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::{oneshot, watch};

pub(crate) use headwater_http::Fault;

/// A part that the program can run.
pub(crate) struct Kind {
    /// Its subcommand, and its name in `--without`.
    pub name: &'static str,
    pub about: &'static str,
    /// Adds its options to a command line.
    pub options: fn(Command, Mode) -> Command,
    pub prepare: Prepare,
}

/// Gathers and checks the settings of a part, and starts nothing. An error is a text for the user.
type Prepare = fn(&ArgMatches, &mut Context) -> Result<Arc<dyn Part>, String>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    /// The part runs as a subcommand.
    Alone,
    /// The part shares the command line with the others.
    Together,
}

/// The facts that a part gets from the program and from the parts before it.
pub(crate) struct Context {
    pub mode: Mode,
    pub log_level: Arc<logging::Level>,
    /// The temporary folder of `--demo`.
    pub demo: Option<PathBuf>,
    /// Several parts run, and the program goes on while a service is down.
    pub is_shared: bool,
    pub statuses: Statuses,
    pub node: Option<Arc<Node>>,
    /// The services so far, by their names.
    pub targets: BTreeMap<&'static str, Target>,
    /// The settings of those among them that use the embedded broker.
    pub clients_of_node: Vec<(&'static str, Settings)>,
}

impl Context {
    /// The topics of the services so far that use the embedded broker. Gives `None` if there is no such service.
    pub fn service_topics(&self) -> Option<ServiceTopics> {
        let (mut topics, mut has_any) = (ServiceTopics::default(), false);
        for (part, settings) in &self.clients_of_node {
            has_any |= crate::growth::add_topics(&mut topics, part, settings);
        }
        has_any.then_some(topics)
    }
}

/// Lines for the user, such as `("listens on", URL)`.
pub(crate) type Facts = Vec<(&'static str, String)>;

pub(crate) type Running = Pin<Box<dyn Future<Output = Result<(), Fault>> + Send>>;

/// A part with checked settings.
pub(crate) trait Part: Send + Sync {
    /// Makes the further checks of `--check`. It changes nothing.
    fn check(&self) -> Result<Facts, String> {
        Ok(Facts::new())
    }

    /// All parts are prepared, also those that start later.
    fn link(&self, _context: &Context) {}

    /// The hosts and ports on which it will listen.
    fn addresses(&self) -> Vec<(String, u16)> {
        Vec::new()
    }

    /// Whether this fault ends the program, if the part has never served.
    fn ends_program(&self, fault: &Fault) -> bool {
        fault.is_permanent
    }

    /// Starts the part, reports the start, and runs until the part fails or has stopped on request. A part that has
    /// failed has freed all that its next run needs, because the supervisor runs it again.
    fn run(self: Arc<Self>, run: Run) -> Running;
}

/// The link between one run of a part and the supervisor.
pub(crate) struct Run {
    pub started: oneshot::Sender<Facts>,
    pub stop: Stop,
}

/// The wish that a part stops.
#[derive(Clone)]
pub(crate) struct Stop(pub watch::Receiver<bool>);

impl Stop {
    pub fn is_wished(&self) -> bool {
        *self.0.borrow()
    }

    pub async fn wished(&mut self) {
        // A supervisor that is gone wishes the same.
        let _ = self.0.wait_for(|is_wished| *is_wished).await;
    }
}
