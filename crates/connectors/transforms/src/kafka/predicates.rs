//! The predicates, and `Filter`, which drops the records that its predicate selects.

use crate::error::Result;
use crate::java::pattern;
use crate::plugin::{Built, Predicate, Transform};
use headwater_connector::{Finding, Record, Setting, Settings, Syntax};

const NAME: Setting = Setting::text("name", "The name of the header.").required().of(Syntax::Name);
const PATTERN: Setting = Setting::text("pattern", "A regular expression for the whole topic.")
    .required()
    .of(Syntax::TopicPattern);
pub(crate) const HEADER: &[Setting] = &[NAME];
pub(crate) const TOPIC: &[Setting] = &[PATTERN];

pub(crate) fn has_header(settings: &Settings) -> Result<Predicate, Finding> {
    let name = settings.text(NAME).to_owned();
    Ok(Box::new(move |record| record.headers.iter().any(|header| *header.name == *name)))
}

pub(crate) fn is_tombstone(_: &Settings) -> Result<Predicate, Finding> {
    Ok(Box::new(|record| record.value.value.is_null()))
}

pub(crate) fn topic_matches(settings: &Settings) -> Result<Predicate, Finding> {
    let regex =
        pattern::whole(settings.text(PATTERN)).map_err(|it| Finding::new(PATTERN.name, it))?;
    Ok(Box::new(move |record| regex.matches(&record.topic)))
}

struct Filter;

pub(crate) fn filter(_: &Settings) -> Built {
    Ok(Box::new(Filter))
}

impl Transform for Filter {
    fn apply(&mut self, _: &mut Record) -> Result<bool> {
        Ok(false)
    }
}
