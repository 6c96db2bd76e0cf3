//! Runs a service as a part. Its ports stay open while it is down.

use crate::growth;
use crate::node::Settings;
use crate::options::{Gathered, Names};
use crate::part::{Context, Facts, Fault, Part, Run, Running, Stop};
use crate::properties::Properties;
use crate::status::Statuses;
use headwater_client::AdminClient;
use headwater_http::{Ports, log_warnings};
use headwater_settings::{
    Finding, commented, full_name, is_harmless, record_ineffective, uses_node_file,
};
use std::future::pending;
use std::sync::{Arc, Once};
use tokio::sync::oneshot;

/// A Kafka client with an HTTP server.
pub(crate) trait Service: Send + Sync + 'static {
    type Config: Send;
    type Server: Send;

    /// Checks the settings, and reads the files that they name.
    fn config(
        &self,
        settings: Settings,
        warnings: &mut Vec<Finding>,
    ) -> Result<Self::Config, String>;

    /// Further lines for `--check`, or the reason why a start would fail.
    fn checked(&self) -> Result<Facts, String> {
        Ok(Facts::new())
    }

    /// A client of the service's brokers, if it keeps topics there.
    fn admin(_config: &Self::Config) -> Option<AdminClient> {
        None
    }

    /// Takes the ports before it waits for anything.
    fn start(
        &self,
        config: Self::Config,
    ) -> impl Future<Output = Result<(Self::Server, Facts), Fault>> + Send;

    /// Serves until the server fails or `stop` ends, and then shuts it down.
    fn serve(
        server: Self::Server,
        stop: impl Future<Output = ()> + Send,
    ) -> impl Future<Output = Result<(), Fault>> + Send;
}

struct ServicePart<S> {
    service: S,
    properties: Properties,
    ports: Ports,
    standby: Once,
    statuses: Statuses,
    /// Other parts run in this process, and must not end with this one.
    is_shared: bool,
    /// A hint for a start that the brokers have rejected.
    advice: &'static str,
}

/// Checks the settings, and gives the part.
pub(crate) fn prepare(
    service: impl Service,
    gathered: Gathered,
    context: &Context,
) -> Result<Arc<dyn Part>, String> {
    check(&service, &gathered.properties)?;
    Ok(checked(service, gathered, context))
}

/// Reads the settings with placeholders for the addresses that are not known yet, and logs the warnings.
pub(crate) fn check<S: Service>(service: &S, properties: &Properties) -> Result<S::Config, String> {
    log_warnings(properties.names.part, |warnings| {
        let config = service.config(properties.for_check(), warnings);
        // A reference that stayed in place would become a password that anybody can guess. It does no harm in a
        // setting that the service ignores, which may belong to another program.
        let is_read = |name: &&String| warnings.iter().all(|warning| warning.name != **name);
        match properties.unresolved.iter().find(is_read) {
            Some(name) => Err(format!(
                "{name} refers to a config provider that this service's config.providers does not list"
            )),
            None => {
                warnings.extend(commented(&properties.for_check()));
                report_ineffective(properties.names, properties.names.part, warnings);
                config
            }
        }
    })
    .map_err(|text| with_prefix_hint(properties.names.part, text))
}

/// Records the warnings that `--strict` refuses and the health check reports. A variable that resembles no setting may
/// be meant for another program.
pub(crate) fn report_ineffective(names: &Names, source: &str, warnings: &[Finding]) {
    let variables = crate::variables::settings(names.variables, std::env::vars_os());
    let variables = variables.unwrap_or_default();
    let mut texts = Vec::new();
    for Finding { name, message, .. } in warnings.iter().filter(|it| it.is_ineffective) {
        let is_foreign = variables.contains_key(name) && !message.contains("did you mean");
        if !is_foreign && !is_harmless(name) {
            texts.push(format!("{}: {}: {message}", names.part, full_name(names.part, name)));
        }
    }
    record_ineffective(source, texts);
}

/// A service that cannot start names its settings as its own file has them, so this adds the rule of the node's file.
fn with_prefix_hint(part: &str, text: String) -> String {
    // A full stop after the service's name ends a sentence, and starts no setting.
    let prefix = format!(" {part}.");
    let has_prefix = text.split(&prefix).skip(1).any(|rest| rest.starts_with(char::is_alphabetic));
    if uses_node_file(part) && !has_prefix {
        format!("{text}\nin the node's file, write `{part}.` before each setting of this service")
    } else {
        text
    }
}

/// The part, with settings that the caller has checked.
pub(crate) fn checked(
    service: impl Service,
    Gathered { properties, ports }: Gathered,
    context: &Context,
) -> Arc<dyn Part> {
    let checks_acls =
        properties.uses_node() && context.node.as_ref().is_some_and(|it| it.checks_acls);
    let advice = match (checks_acls, properties.identity.is_some()) {
        (false, _) => "",
        (true, true) => {
            "\nthe embedded broker checks ACLs: this part connects as the node, which needs a place in super.users"
        }
        (true, false) => {
            "\nthe embedded broker checks ACLs: this part's user needs access to its topics and its group, or a \
             place in super.users"
        }
    };
    let (statuses, is_shared) = (context.statuses.clone(), context.is_shared);
    let standby = Once::new();
    Arc::new(ServicePart { service, properties, ports, standby, statuses, is_shared, advice })
}

impl<S: Service> ServicePart<S> {
    fn warnings(&self) -> Facts {
        self.properties.warnings.iter().map(|text| ("warning", text.clone())).collect()
    }

    /// Answers on the service's ports whenever it is down, until the part stops.
    fn stand_by(&self, mut stop: Stop) {
        let (ports, statuses) = (self.ports.clone(), self.statuses.clone());
        let name = self.properties.names.part;
        tokio::spawn(async move {
            let stand_by = async {
                let url = ports.first().await;
                tracing::info!(part = name, %url, "starting");
                ports.stand_by(name, move || statuses.obstacle(name)).await;
            };
            tokio::select! {
                () = stand_by => {}
                () = stop.wished() => ports.release(),
            }
        });
    }

    /// Also gives a client if the service must grow its topics itself.
    async fn start(&self) -> Result<(S::Server, Facts, Option<AdminClient>), Fault> {
        let settings = self.properties.current().await;
        // Each start has the real addresses, and reads renewed stores and secrets. `check` has logged the warnings.
        let config = self.service.config(settings, &mut Vec::new()).map_err(Fault::permanent)?;
        let admin = S::admin(&config).filter(|_| !self.properties.uses_node());
        let started = self.ports.lend(self.service.start(config)).await;
        started.map(|(server, facts)| (server, facts, admin)).map_err(|mut fault| {
            if fault.is_permanent && self.ports.are_bound() {
                fault.text = with_prefix_hint(self.properties.names.part, fault.text);
                fault.text += self.advice;
            }
            fault
        })
    }

    /// Ends without a fault when the part stops.
    async fn start_and_serve(
        &self,
        started: oneshot::Sender<Facts>,
        stop: &mut Stop,
    ) -> Result<(), Fault> {
        let (server, facts, admin) = tokio::select! {
            started = self.start() => started?,
            () = stop.wished() => return Ok(()),
        };
        let report_and_grow = async {
            self.ports.handed_over().await;
            // The supervisor is gone only if the program ends.
            let _ = started.send([facts, self.warnings()].concat());
            if let Some(admin) = admin {
                growth::of_service(self.properties.names.part, &self.properties.given, admin).await;
            }
            pending().await
        };
        tokio::select! {
            outcome = S::serve(server, stop.wished()) => outcome,
            never = report_and_grow => never,
        }
    }
}

impl<S: Service> Part for ServicePart<S> {
    fn check(&self) -> Result<Facts, String> {
        Ok([self.properties.facts(), self.service.checked()?, self.warnings()].concat())
    }

    fn addresses(&self) -> Vec<(String, u16)> {
        let urls = self.properties.urls().into_iter();
        urls.filter_map(|url| Some((url.host, url.port.parse().ok()?))).collect()
    }

    fn ends_program(&self, fault: &Fault) -> bool {
        fault.is_permanent && !(self.is_shared && self.ports.are_bound())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            self.standby.call_once(|| self.stand_by(stop.clone()));
            self.start_and_serve(started, &mut stop).await
        })
    }
}

/// The first line of a service that has started.
pub(crate) fn listens_on(url: impl Into<String>) -> Facts {
    vec![("listens on", url.into())]
}

/// Waits for a server's failure, or for the stop.
pub(crate) async fn failure_before<E: ToString>(
    failed: impl Future<Output = E>,
    stop: impl Future<Output = ()>,
) -> Result<(), Fault> {
    tokio::select! {
        error = failed => Err(Fault::passing(error)),
        () = stop => Ok(()),
    }
}
