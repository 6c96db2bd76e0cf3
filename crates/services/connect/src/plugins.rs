//! The kinds of connectors that a worker has.

use headwater_connector::{Connector, Finding, Sink, Source};
use std::fmt;
use std::sync::Arc;

/// A kind of connector.
#[derive(Clone)]
pub(crate) enum Plugin {
    Source(Arc<dyn Source>),
    Sink(Arc<dyn Sink>),
}

impl Plugin {
    /// The part that sources and sinks share.
    pub fn connector(&self) -> &dyn Connector {
        match self {
            Self::Source(source) => &**source,
            Self::Sink(sink) => &**sink,
        }
    }
}

impl fmt::Debug for Plugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.connector().classes()).finish()
    }
}

/// All kinds of connectors of a worker.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plugins {
    present: Vec<Plugin>,
    /// Classes that a build may leave out, and how to get them.
    optional: Vec<(&'static [&'static str], String)>,
}

impl Plugins {
    pub fn add_source(&mut self, source: Arc<dyn Source>) {
        self.present.push(Plugin::Source(source));
    }

    pub fn add_sink(&mut self, sink: Arc<dyn Sink>) {
        self.present.push(Plugin::Sink(sink));
    }

    pub fn add_optional(&mut self, classes: &'static [&'static str], advice: String) {
        self.optional.push((classes, advice));
    }

    pub fn all(&self) -> &[Plugin] {
        &self.present
    }

    /// Takes Java's aliases too: the name after the last dot, with or without `Connector`. The plugin added last wins.
    pub fn find(&self, class: &str) -> Result<Plugin, Finding> {
        let class = class.trim();
        let is_alias = |full: &str| {
            let simple = full.rsplit('.').next().unwrap_or(full);
            simple == class || simple.strip_suffix("Connector") == Some(class)
        };
        let mut newest = self.present.iter().rev();
        let exact = newest.clone().find(|it| it.connector().classes().contains(&class));
        let found = exact
            .or_else(|| newest.find(|it| it.connector().classes().iter().any(|it| is_alias(it))));
        found.cloned().ok_or_else(|| {
            let known: Vec<_> =
                self.present.iter().flat_map(|it| it.connector().classes()).copied().collect();
            let is_meant = |full: &&str| *full == class || is_alias(full);
            let advice =
                match self.optional.iter().find(|(classes, _)| classes.iter().any(is_meant)) {
                    Some((_, advice)) => advice.clone(),
                    None => format!("it has {}", known.join(", ")),
                };
            let message = format!("this worker has no connector {class}; {advice}");
            Finding::new("connector.class", message)
        })
    }
}
