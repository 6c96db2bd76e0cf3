//! Reloads TLS stores when a file changes or an operator alters the broker's configs. Both cases read files, so neither
//! runs on a worker.

use super::certificates::Stores;
use crate::shared::Shared;
use crate::timer_thread::StopSignal;
use headwater_metadata::command::{Command, CommandError, CommandOutcome, ConfigChange, ConfigOp};
use headwater_metadata::config::{Layers, Overrides};
use headwater_metadata::image::ConfigResource;
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;

/// How often the broker rereads the TLS store files to detect changes. It compares their content, because modification
/// times and file events miss a swapped symlink, as in Kubernetes.
const WATCH_EVERY: Duration = Duration::from_secs(1);

pub(crate) fn watch(shared: &Shared, stop: &StopSignal) {
    while stop.sleep(WATCH_EVERY) {
        refresh(shared);
    }
}

/// Reloads each listener's TLS stores if their dynamic configs or files have changed.
pub(crate) fn refresh(shared: &Shared) {
    // Run one refresh at a time. Otherwise a thread with older metadata could finish last and install outdated stores.
    let _turn = shared.certificates.refreshing.lock();
    let own = own_overrides(shared);
    shared.certificates.listeners.iter().for_each(|stores| stores.refresh(layers(shared, &own)));
    let certificates = shared.certificates.listeners.iter().filter_map(Stores::status);
    shared.node.set_certificates(certificates.collect());
}

/// Whether a command alters this broker's own configs while it has TLS listeners. Such a command must go through
/// [`submit`], which validates the TLS stores.
pub(crate) fn applies_to(shared: &Shared, command: &Command) -> bool {
    !shared.certificates.listeners.is_empty() && own_changes(shared, command).is_some()
}

/// Validates the TLS key and trust stores in an authorized config change, and sends the change to the controller. The
/// broker reloads the stores before it replies.
pub(crate) fn submit(
    shared: &Arc<Shared>,
    command: Command,
    reply: impl FnOnce(CommandOutcome) + Send + 'static,
) {
    run_blocking(shared, move |shared| {
        if let Err(reason) = check(&shared, &command) {
            return reply(Err(CommandError::new(ErrorCode::InvalidRequest, reason)));
        }
        let Some(controller) = shared.controller.get() else { return };
        let shared = Arc::clone(&shared);
        let decided = move |outcome| {
            let finish = move |shared: Arc<Shared>| {
                refresh(&shared);
                reply(outcome);
            };
            Arc::clone(&shared).applier.then(move || run_blocking(&shared, finish));
        };
        controller.submit_to_leader(command, Box::new(decided));
    });
}

fn run_blocking(shared: &Arc<Shared>, work: impl FnOnce(Arc<Shared>) + Send + 'static) {
    let for_work = Arc::clone(shared);
    shared.jobs.run_task(Box::new(move |_| work(for_work)), |_| ());
}

fn check(shared: &Shared, command: &Command) -> Result<(), String> {
    let changes = own_changes(shared, command).unwrap_or_default();
    let mut proposed = match command {
        Command::AlterConfigs(_) => Overrides::new(),
        _ => own_overrides(shared),
    };
    for ConfigChange { name, op, value } in changes {
        match (op, value) {
            (ConfigOp::Set, Some(value)) => {
                proposed.insert(name.as_str().into(), value.as_str().into())
            }
            // Ignore Append and Subtract. The controller accepts them only for list configs, and no TLS store setting
            // is a list.
            (ConfigOp::Append | ConfigOp::Subtract, _) => None,
            _ => proposed.remove(name.as_str()),
        };
    }
    shared.certificates.listeners.iter().try_for_each(|stores| {
        let prefix = format!("listener.name.{}.ssl.", stores.name.to_ascii_lowercase());
        let is_named =
            changes.iter().any(|change| change.name.to_ascii_lowercase().starts_with(&prefix));
        stores
            .check(layers(shared, &proposed), is_named)
            .map_err(|error| format!("listener {}: {error}", stores.name))
    })
}

fn own_changes<'a>(shared: &Shared, command: &'a Command) -> Option<&'a [ConfigChange]> {
    let resources = match command {
        Command::AlterConfigs(command) => &command.resources,
        Command::IncrementalAlterConfigs(command) => &command.resources,
        _ => return None,
    };
    let me = ConfigResource::broker(shared.node.me());
    Some(&resources.iter().find(|one| one.resource == me)?.changes)
}

fn own_overrides(shared: &Shared) -> Overrides {
    let me = ConfigResource::broker(shared.node.me());
    shared.node.view().image.configs(&me).map(|own| Overrides::clone(own)).unwrap_or_default()
}

/// The config layers for TLS stores: the static settings plus the per-broker overrides in `broker`. TLS stores have no
/// cluster-wide dynamic default.
fn layers<'a>(shared: &'a Shared, broker: &'a Overrides) -> Layers<'a> {
    Layers { broker, ..Layers::at_start(shared.node.server()) }
}
