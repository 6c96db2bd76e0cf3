//! `RegexRouter` and `TimestampRouter`, which change the topic.

use crate::cache::{FIELD_BYTES, Memo};
use crate::error::{Result, failure};
use crate::java::date_format::DateFormat;
use crate::java::pattern::Rewrite;
use crate::plugin::{Built, Transform};
use headwater_connector::{ByteString, Finding, Record, Setting, Settings, Syntax};

const REGEX: Setting = Setting::text("regex", "A regular expression for the whole topic.")
    .required()
    .of(Syntax::TopicPattern);
const REPLACEMENT: Setting =
    Setting::text("replacement", "The new topic, with $1 or ${name} for a group.")
        .required()
        .of(Syntax::TopicPart);
const TOPIC_FORMAT: Setting = Setting::text("topic.format", "The new topic.")
    .or("${topic}-${timestamp}")
    .of(Syntax::TopicPart);
const TIME_FORMAT: Setting =
    Setting::text("timestamp.format", "A pattern of SimpleDateFormat.").or("yyyyMMdd");
pub(crate) const BY_REGEX: &[Setting] = &[REGEX, REPLACEMENT];
pub(crate) const BY_TIME: &[Setting] = &[TOPIC_FORMAT, TIME_FORMAT];

pub(crate) struct RegexRouter {
    rewrite: Rewrite,
    topics: Memo<ByteString, Option<ByteString>>,
}

pub(crate) fn by_regex(settings: &Settings) -> Built {
    Ok(Box::new(RegexRouter::new(settings, REGEX, REPLACEMENT)?))
}

impl RegexRouter {
    pub fn new(settings: &Settings, regex: Setting, replacement: Setting) -> Result<Self, Finding> {
        let rewrite = Rewrite::new(settings.text(regex))
            .map_err(|it| Finding::new(regex.name, it))?
            .replacement(settings.text(replacement))
            .map_err(|it| Finding::new(replacement.name, it))?;
        Ok(Self { rewrite, topics: Memo::default() })
    }

    pub fn route(&mut self, topic: &ByteString) -> ByteString {
        self.rewrite(topic).unwrap_or_else(|| topic.clone())
    }

    /// The new topic, if the expression matches.
    pub fn rewrite(&mut self, topic: &ByteString) -> Option<ByteString> {
        if let Some(known) = self.topics.get(topic) {
            return known.clone();
        }
        // A copy, because the topic may be a slice that keeps a whole batch alive.
        let old = ByteString::from(&**topic);
        let new = self.rewrite.apply(&old).map(ByteString::from);
        let weight = (old.len() + new.as_ref().map_or(0, |new| new.len())) / FIELD_BYTES;
        self.topics.insert(old, new.clone(), weight);
        new
    }
}

impl Transform for RegexRouter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        record.topic = self.route(&record.topic);
        Ok(true)
    }
}

struct TimestampRouter {
    topic: String,
    time: DateFormat,
}

pub(crate) fn by_time(settings: &Settings) -> Built {
    let time = DateFormat::new(settings.text(TIME_FORMAT));
    let time = time.map_err(|it| Finding::new(TIME_FORMAT.name, it))?;
    Ok(Box::new(TimestampRouter { topic: settings.text(TOPIC_FORMAT).to_owned(), time }))
}

impl Transform for TimestampRouter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let time = record.timestamp.ok_or_else(|| failure!("the record has no timestamp"))?;
        let topic = self.topic.replace("${topic}", &record.topic);
        record.topic = topic.replace("${timestamp}", &self.time.format(time)).into();
        Ok(true)
    }
}
