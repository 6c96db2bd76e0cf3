//! The state of each part, for the start-up output, systemd, `/readyz` and `/metrics`.

use crate::part::{Facts, Fault};
use headwater_client::internal::Page;
use std::collections::BTreeSet;
use tokio::sync::watch;

#[derive(Clone, Default)]
pub(crate) struct Status {
    pub name: &'static str,
    /// The lines of its first start.
    pub facts: Option<Facts>,
    pub is_up: bool,
    pub restarts: u64,
    /// The end of its last run, until it is up again.
    pub fault: Option<Fault>,
    /// That fault ends the program.
    pub has_given_up: bool,
}

/// The parts that were started, in that order. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Statuses(watch::Sender<Vec<Status>>);

impl Statuses {
    pub fn add(&self, name: &'static str) {
        self.0.send_modify(|all| all.push(Status { name, ..Status::default() }));
    }

    pub fn change(&self, name: &str, change: impl FnOnce(&mut Status)) {
        self.0.send_modify(|all| {
            if let Some(status) = all.iter_mut().find(|status| status.name == name) {
                change(status);
            }
        });
    }

    pub fn of(&self, name: &str) -> Status {
        self.0.borrow().iter().find(|status| status.name == name).cloned().unwrap_or_default()
    }

    /// Tells callers without a login that a part does not serve. A fault's text may quote settings, users and topics.
    pub fn obstacle(&self, name: &str) -> String {
        match self.of(name).fault {
            Some(_) => format!("{name} is down, and retries; the log has the reason"),
            None => format!("{name} is starting"),
        }
    }

    pub fn metrics(&self, part: &str) -> Page {
        let (status, mut page) = (self.of(part), Page::default());
        page.add("headwater_platform_part_up", &[("part", part)], u8::from(status.is_up));
        page.add("headwater_platform_part_restarts_total", &[("part", part)], status.restarts);
        page.describe(include_str!("metrics.md"));
        page
    }
}

/// Reports each part's first start once. Programs wait for the line of the last part, so the lines keep the parts'
/// order for as long as the caller waits.
pub(crate) struct Reporter<F> {
    changes: watch::Receiver<Vec<Status>>,
    reported: BTreeSet<&'static str>,
    say: F,
}

/// The part whose fault ends the program, and that fault.
pub(crate) type Refusal = (&'static str, String);

impl<F: FnMut(&str, &Facts)> Reporter<F> {
    pub fn new(statuses: &Statuses, say: F) -> Self {
        Reporter { changes: statuses.0.subscribe(), reported: BTreeSet::new(), say }
    }

    /// Waits until each part has started, or has met a fault that needs a person.
    pub async fn settle(&mut self) -> Result<(), Refusal> {
        let needs_person = |it: &Status| it.fault.as_ref().is_some_and(|fault| fault.is_permanent);
        while !self.report(|status| !needs_person(status))? {
            self.changed().await;
        }
        Ok(())
    }

    /// Reports the late parts as they start. `tell` gets the names of those that are down, whenever they change.
    pub async fn follow(&mut self, mut tell: impl FnMut(&[&str])) -> Refusal {
        let mut told = Vec::new();
        loop {
            if let Err(refusal) = self.report(|_| false) {
                return refusal;
            }
            let down: Vec<&'static str> =
                self.changes.borrow().iter().filter(|it| !it.is_up).map(|it| it.name).collect();
            if down != told {
                tell(&down);
                told = down;
            }
            self.changed().await;
        }
    }

    /// Reports in order, up to a part that has not started and `is_awaited`. Tells whether it has reached the end.
    fn report(&mut self, is_awaited: impl Fn(&Status) -> bool) -> Result<bool, Refusal> {
        let all = self.changes.borrow_and_update().clone();
        if let Some(Status { name, fault: Some(fault), .. }) = all.iter().find(|it| it.has_given_up)
        {
            return Err((name, fault.text.clone()));
        }
        for status in &all {
            match &status.facts {
                Some(facts) if self.reported.insert(status.name) => (self.say)(status.name, facts),
                None if is_awaited(status) => return Ok(false),
                _ => {}
            }
        }
        Ok(true)
    }

    async fn changed(&mut self) {
        if self.changes.changed().await.is_err() {
            std::future::pending().await
        }
    }
}
