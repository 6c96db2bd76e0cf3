//! Builds the transforms of a connector's config, and applies them in order.

use crate::TransformError;
use crate::plugin::{Build, Plugin, Predicate, Transform, WITH_DEFAULTS, plugins};
use headwater_connector::{Finding, Kind, Properties, Record, Setting, Settings, Syntax};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const TYPE: Setting = Setting::text("type", "The class.");
const VERSION: Setting = Setting::ignored("plugin.version");
const PREDICATE: Setting = Setting::text("predicate", "Only its records are transformed.");
const NEGATE: Setting = Setting::new("negate", Kind::Boolean, "Inverts the predicate.");

/// The transforms of one task.
#[derive(Default)]
pub struct Chain {
    steps: Vec<Step>,
}

struct Step {
    alias: String,
    class: &'static str,
    /// The predicate, and the answer with which the transform applies.
    condition: Option<(Predicate, bool)>,
    transform: Box<dyn Transform>,
}

impl Chain {
    /// Reads `transforms`, `predicates` and the settings below them from a connector's whole config.
    ///
    /// # Errors
    ///
    /// The settings that are wrong, by their full names.
    pub fn new(config: &Properties) -> Result<Self, Vec<Finding>> {
        let mut findings = Vec::new();
        let predicates = sections(config, "predicates", &mut findings);
        for section in &predicates {
            findings.extend(section.predicate().err().into_iter().flatten());
        }
        let mut steps = Vec::new();
        for section in sections(config, "transforms", &mut findings) {
            match section.step(&predicates) {
                Ok(step) => steps.push(step),
                Err(found) => findings.extend(found),
            }
        }
        // A step repeats the findings of its predicate.
        let mut seen = BTreeSet::new();
        findings.retain(|it| seen.insert((it.name.clone(), it.message.clone())));
        if findings.is_empty() { Ok(Self { steps }) } else { Err(findings) }
    }

    /// The settings of transforms and predicates that take no effect.
    pub fn warnings(config: &Properties, is_source: bool) -> Vec<Finding> {
        let mut warnings = Vec::new();
        for list in ["transforms", "predicates"] {
            let sections = sections(config, list, &mut Vec::new());
            for section in &sections {
                let plugin = section.plugin().ok().filter(|plugin| !plugin.is_strict);
                warnings.extend(plugin.into_iter().flat_map(|plugin| section.unknown(plugin)));
                if let Ok(plugin) = section.plugin() {
                    let mut table = section.table(plugin);
                    // In a sink, a record's new topic only names a table, an index or a directory.
                    for setting in &mut table {
                        if !is_source && setting.syntax == Syntax::TopicPart {
                            setting.syntax = Syntax::Plain;
                        }
                    }
                    let values = Settings::ineffective(&table, &section.given);
                    warnings.extend(section.prefixed(values));
                }
            }
            let is_listed = |name: &str| sections.iter().any(|it| name.starts_with(&it.prefix));
            let below = format!("{list}.");
            let strays = config.keys().filter(|name| name.starts_with(&below) && !is_listed(name));
            let message = format!(
                "it is ignored, because `{list}` does not list its alias; add the alias there"
            );
            warnings.extend(strays.map(|name| Finding::ineffective(name, &message)));
        }
        let transforms = sections(config, "transforms", &mut Vec::new());
        let named = transforms.iter().filter_map(|it| it.given.get(PREDICATE.name));
        let used: BTreeSet<_> = named.map(|alias| alias.trim()).collect();
        for Section { alias, .. } in sections(config, "predicates", &mut Vec::new()) {
            if !used.contains(alias.as_str()) {
                let message =
                    format!("no transform uses {alias}; add transforms.ALIAS.predicate={alias}");
                warnings.push(Finding::ineffective("predicates", message));
            }
        }
        warnings
    }

    /// Whether the config names no transform.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Applies each transform. The result is `None` if one of them drops the record.
    ///
    /// # Errors
    ///
    /// A transform cannot handle the record. The chain stays usable.
    pub fn apply(&mut self, mut record: Record) -> Result<Option<Record>, TransformError> {
        for step in &mut self.steps {
            if step.condition.as_ref().is_some_and(|(test, wanted)| test(&record) != *wanted) {
                continue;
            }
            let goes_on = step.transform.apply(&mut record).map_err(|failure| TransformError {
                alias: step.alias.clone(),
                class: step.class,
                reason: failure.0,
            })?;
            if !goes_on {
                return Ok(None);
            }
        }
        Ok(Some(record))
    }
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.steps.iter().map(|step| (&step.alias, step.class))).finish()
    }
}

/// The settings of one alias, without their prefix.
struct Section {
    alias: String,
    prefix: String,
    is_predicate: bool,
    given: Properties,
}

/// The sections of the aliases in the setting `list`, in its order.
fn sections(config: &Properties, list: &str, findings: &mut Vec<Finding>) -> Vec<Section> {
    let aliases = config.get(list).into_iter().flat_map(|text| text.split(',')).map(str::trim);
    let aliases: Vec<_> = aliases.filter(|alias| !alias.is_empty()).collect();
    let mut given = BTreeMap::new();
    for alias in &aliases {
        if given.insert(*alias, Properties::new()).is_some() {
            findings.push(Finding::new(list, format_args!("it lists {alias} twice")));
        }
    }
    for (name, value) in config {
        let Some(name) = name.strip_prefix(list).and_then(|it| it.strip_prefix('.')) else {
            continue;
        };
        // An alias may hold dots, and the longest one gets the setting.
        let mut splits = name.rmatch_indices('.').filter_map(|(at, _)| name.split_at_checked(at));
        if let Some((alias, rest)) = splits.find(|(alias, _)| given.contains_key(alias))
            && let (Some(section), Some(rest)) = (given.get_mut(alias), rest.strip_prefix('.'))
        {
            section.insert(rest.to_owned(), value.clone());
        }
    }
    let section = |alias: &str| {
        let (prefix, is_predicate) = (format!("{list}.{alias}."), list == "predicates");
        Some(Section { alias: alias.to_owned(), prefix, is_predicate, given: given.remove(alias)? })
    };
    aliases.into_iter().filter_map(section).collect()
}

impl Section {
    fn finding(&self, name: &str, message: impl fmt::Display) -> Finding {
        Finding::new(format!("{}{name}", self.prefix), message)
    }

    fn prefixed(&self, findings: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
        findings.into_iter().map(|it| it.below(&self.prefix)).collect()
    }

    /// The plugin with the full or the simple name in `type`.
    fn plugin(&self) -> Result<&'static Plugin, Vec<Finding>> {
        let class = self.given.get(TYPE.name).map_or("", |class| class.trim());
        let ours = || plugins().iter().filter(|it| it.is_predicate == self.is_predicate);
        let is_named =
            |it: &&Plugin| it.class == class || it.class.rsplit('.').next() == Some(class);
        ours().find(is_named).ok_or_else(|| {
            let classes = ours().map(|it| it.class).collect::<Vec<_>>().join(", ");
            let problem = match class {
                "" => "it is required".to_owned(),
                _ => format!("the class {class} is unknown"),
            };
            vec![self.finding(TYPE.name, format_args!("{problem}; this worker has {classes}"))]
        })
    }

    fn table(&self, plugin: &Plugin) -> Vec<Setting> {
        let conditions: &[_] = if self.is_predicate { &[] } else { &[PREDICATE, NEGATE] };
        [plugin.settings, &[TYPE, VERSION], conditions].concat()
    }

    fn unknown(&self, plugin: &Plugin) -> Vec<Finding> {
        self.prefixed(Settings::unknown(&self.table(plugin), self.given.keys().map(String::as_str)))
    }

    fn settings(&self) -> Result<(&'static Plugin, Settings), Vec<Finding>> {
        let plugin = self.plugin()?;
        let mut findings = if plugin.is_strict { self.unknown(plugin) } else { Vec::new() };
        for finding in &mut findings {
            let refusal = "unknown, and a class that filters or masks ignores no setting";
            finding.message = finding.message.replace("unknown and ignored", refusal);
        }
        let mut given = self.given.clone();
        if plugin.writes_key() {
            // A key with a null in place of the default has other bytes, so its row would move to another partition.
            given.entry(WITH_DEFAULTS.name.to_owned()).or_insert_with(|| "true".to_owned());
        }
        match Settings::parse(&self.table(plugin), &given) {
            Ok(settings) if findings.is_empty() => return Ok((plugin, settings)),
            Ok(_) => {}
            Err(found) => findings.extend(self.prefixed(found)),
        }
        Err(findings)
    }

    fn predicate(&self) -> Result<Predicate, Vec<Finding>> {
        let (plugin, settings) = self.settings()?;
        let built = match plugin.build {
            Build::Predicate(build) => build(&settings),
            _ => Err(Finding::new(TYPE.name, "it is not a predicate")),
        };
        built.map_err(|finding| self.prefixed([finding]))
    }

    fn step(&self, predicates: &[Self]) -> Result<Step, Vec<Finding>> {
        let (plugin, settings) = self.settings()?;
        let built = match plugin.build {
            Build::Whole(build) => build(&settings),
            Build::Sided(build, side) => build(&settings, side),
            Build::Predicate(_) => Err(Finding::new(TYPE.name, "it is not a transform")),
        };
        let transform = built.map_err(|finding| self.prefixed([finding]))?;
        let condition = match settings.get(PREDICATE) {
            Some(alias) => {
                let Some(section) = predicates.iter().find(|it| it.alias == alias) else {
                    let message = format!("`predicates` does not list {alias}");
                    return Err(vec![self.finding(PREDICATE.name, message)]);
                };
                Some((section.predicate()?, !settings.flag(NEGATE)))
            }
            None if settings.flag(NEGATE) => {
                return Err(vec![self.finding(NEGATE.name, "the transform has no predicate")]);
            }
            None => None,
        };
        Ok(Step { alias: self.alias.clone(), class: plugin.class, condition, transform })
    }
}
