//! A source of sample data. Each record follows from its number and the seed alone.

use super::datagen::Quickstart;
use crate::connector_config::CLASS;
use headwater_connector::{
    Batch, ByteString, Connector, Data, Error, Json, Kind, Record, Setting, Settings, Source,
    SourceContext, Syntax, async_trait, json,
};
use headwater_formats::{Decimal, FormatError, Schema, SchemaBuilder, Type, Value};
use headwater_types::SplitMix64;
use std::time::Duration;

pub(super) const TOPIC: Setting = Setting::text("kafka.topic", "The topic that gets the records.")
    .required()
    .also(&["topic"])
    .of(Syntax::Topic);
const SAMPLE: Setting = Setting::text("quickstart", "The kind of the records.")
    .or("orders")
    .one_of(&["orders", "users", "pageviews"]);
const INTERVAL: Setting =
    Setting::new("max.interval", Kind::Long, "The longest pause after a record, in milliseconds.")
        .or("500");
const ITERATIONS: Setting =
    Setting::new("iterations", Kind::Long, "The number of records. Below 1 there is no end.")
        .or("-1");
const SEED: Setting =
    Setting::new("random.seed", Kind::Long, "Another seed gives other records.").or("0");
const OWN_SCHEMA: Setting = Setting::refused("schema.*", "only the samples of quickstart exist");
const COUNT: &str = "current.iteration";
/// An offset has this field, as Datagen's has, if the records have Datagen's fields.
const GENERATION: &str = "task.generation";

/// The records in a batch when there are no pauses.
const BATCH_RECORDS: i64 = 1_000;
/// The time in the first record: the start of 2026. Each further record is a second later.
const START_MS: i64 = 1_767_225_600_000;
/// Orders and page views refer to so many users, and the sample `users` updates them in turn.
const USERS: u64 = 100;
const NAMES: [&str; 8] = ["Ada", "Bao", "Chidi", "Dana", "Emre", "Freya", "Gita", "Hugo"];
const CITIES: [&str; 6] = ["Accra", "Bergen", "Cusco", "Da Nang", "Évora", "Fukuoka"];
const PRODUCTS: [&str; 6] = ["canoe", "paddle", "compass", "lantern", "tent", "kettle"];

/// The generator. It has one task, so that the numbers have no gaps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Generator;

impl Connector for Generator {
    fn classes(&self) -> &'static [&'static str] {
        &["headwater.GeneratorConnector", "io.confluent.kafka.connect.datagen.DatagenConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[TOPIC, SAMPLE, INTERVAL, ITERATIONS, SEED, OWN_SCHEMA]
    }

    fn declares_all_settings(&self) -> bool {
        true
    }
}

#[async_trait]
impl Source for Generator {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let partition = json!({"task.id": 0});
        let stored = context.offset(&partition).await?;
        let mut next = stored.as_ref().map_or(Ok(0), count_of)?;
        let end = Some(settings.number(ITERATIONS)).filter(|it| *it > 0).unwrap_or(i64::MAX);
        let interval = u64::try_from(settings.number(INTERVAL)).unwrap_or(0);
        let (topic, sample) = (ByteString::from(settings.text(TOPIC)), settings.text(SAMPLE));
        let seed = SplitMix64::mix(settings.number(SEED).cast_unsigned());
        let is_datagen = settings.given().get(CLASS.name).is_some_and(|it| it.contains("Datagen"));
        // Release 0.1.1 wrote our own fields under that class too. Its topics keep their schema.
        let has_own_fields = stored.is_some_and(|it| it.get(GENERATION).is_none());
        let quickstart = Quickstart::find(sample).filter(|_| is_datagen && !has_own_fields);
        let schema = quickstart.map_or_else(|| schema_of(sample), Quickstart::schema)?;
        let text = SchemaBuilder::new(Type::String).build()?;
        while next < end {
            let step = if interval > 1 { 1 } else { BATCH_RECORDS };
            let numbers = next..next.saturating_add(step).min(end);
            next = numbers.end;
            let mut records = Vec::new();
            for number in numbers {
                let random = SplitMix64::new(SplitMix64::mix(seed ^ number.cast_unsigned()));
                let (key, fields) = match quickstart {
                    Some(quickstart) => quickstart.row(random, number),
                    None => row(sample, random, number)?,
                };
                let value = Data::new(schema.clone(), Value::Struct(fields));
                records.push(Record::new(topic.clone(), Data::new(text.clone(), key), value));
            }
            let offset = match quickstart {
                Some(_) => json!({COUNT: next, GENERATION: 0}),
                None => json!({COUNT: next}),
            };
            context.send(Batch::new(records).offset(partition.clone(), offset)).await?;
            match SplitMix64::mix(seed ^ next.cast_unsigned()).checked_rem(interval) {
                Some(pause @ 1..) if next < end => {
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                }
                _ => tokio::task::yield_now().await,
            }
        }
        Ok(())
    }

    fn is_exactly_once(&self, _: &Settings) -> bool {
        true
    }

    fn check_offset(&self, _: &Settings, _: &Json, offset: &Json) -> Result<(), Error> {
        count_of(offset).map(drop)
    }
}

fn count_of(offset: &Json) -> Result<i64, Error> {
    let count = offset.get(COUNT).and_then(Json::as_i64).filter(|count| *count >= 0);
    count.ok_or_else(|| {
        Error::fatal(format!("the offset must hold a count of records in '{COUNT}'"))
    })
}

fn schema_of(sample: &str) -> Result<Schema, FormatError> {
    let plain = |kind| SchemaBuilder::new(kind).build();
    let (text, time) = (plain(Type::String)?, SchemaBuilder::timestamp().build()?);
    let record = SchemaBuilder::new(Type::Struct);
    let record = match sample {
        "users" => (record.name("sample.User").field("user_id", text.clone()))
            .field("name", text.clone())
            .field("city", text)
            .field("updated_at", time),
        "pageviews" => (record.name("sample.PageView").field("user_id", text.clone()))
            .field("page", text)
            .field("seconds", plain(Type::Int32)?)
            .field("viewed_at", time),
        _ => (record.name("sample.Order").field("order_id", plain(Type::Int64)?))
            .field("user_id", text.clone())
            .field("product", text)
            .field("quantity", plain(Type::Int32)?)
            .field("price", SchemaBuilder::decimal(2).build()?)
            .field("ordered_at", time),
    };
    record.build()
}

/// The key and the fields of a record.
fn row(
    sample: &str,
    mut random: SplitMix64,
    number: i64,
) -> Result<(String, Vec<Value>), FormatError> {
    let mut below = |bound: u64| i32::try_from(random.draw() % bound).unwrap_or_default();
    let mut pick = |words: &[&'static str]| {
        words.get(below(words.len() as u64) as usize).copied().unwrap_or_default()
    };
    let (name, city, product) = (pick(&NAMES), pick(&CITIES), pick(&PRODUCTS));
    let time = Value::Timestamp(START_MS.saturating_add(number.saturating_mul(1_000)));
    let user = format!("user-{}", below(USERS));
    Ok(match sample {
        "users" => {
            let user = format!("user-{}", number.cast_unsigned() % USERS);
            (user.clone(), vec![user.into(), name.into(), city.into(), time])
        }
        "pageviews" => {
            let page = format!("/products/{product}");
            (user.clone(), vec![user.into(), page.into(), below(300).into(), time])
        }
        _ => {
            let (quantity, price) = (1 + below(5), Decimal::new((99 + below(20_000)).into(), 2)?);
            let fields = vec![
                number.into(),
                user.into(),
                product.into(),
                quantity.into(),
                price.into(),
                time,
            ];
            (number.to_string(), fields)
        }
    })
}
