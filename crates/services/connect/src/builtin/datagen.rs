//! The samples `users` and `pageviews` with the fields and keys of Confluent's `DatagenConnector`.

use headwater_formats::{FormatError, Schema, SchemaBuilder, Type, Value};
use headwater_types::SplitMix64;
use std::ops::Range;

/// The users are `User_1` to `User_9`. The sample `users` updates them in turn, so each page view finds its user.
const USERS: u64 = 9;
const REGIONS: u64 = 9;
const PAGES: u64 = 99;
const REGISTERED_MS: Range<u64> = 1_487_715_775_521..1_519_273_364_600;

#[derive(Clone, Copy)]
pub(super) enum Quickstart {
    Users,
    Pageviews,
}

impl Quickstart {
    pub fn find(name: &str) -> Option<Self> {
        match name {
            "users" => Some(Self::Users),
            "pageviews" => Some(Self::Pageviews),
            _ => None,
        }
    }

    /// A time in milliseconds comes first, and texts follow.
    pub fn schema(self) -> Result<Schema, FormatError> {
        let (name, time, texts) = match self {
            Self::Users => ("ksql.users", "registertime", &["userid", "regionid", "gender"][..]),
            Self::Pageviews => ("ksql.pageviews", "viewtime", &["userid", "pageid"][..]),
        };
        let record = SchemaBuilder::new(Type::Struct).name(name);
        let record = record.field(time, SchemaBuilder::new(Type::Int64).build()?);
        let text = SchemaBuilder::new(Type::String).build()?;
        texts.iter().fold(record, |record, name| record.field(*name, text.clone())).build()
    }

    /// The key and the fields of a record.
    pub fn row(self, mut random: SplitMix64, number: i64) -> (String, Vec<Value>) {
        let mut below = |bound: u64| random.draw() % bound;
        match self {
            Self::Users => {
                let time = REGISTERED_MS.start + below(REGISTERED_MS.end - REGISTERED_MS.start);
                let user = format!("User_{}", 1 + number.cast_unsigned() % USERS);
                let region = format!("Region_{}", 1 + below(REGIONS));
                let gender = match below(3) {
                    0 => "MALE",
                    1 => "FEMALE",
                    _ => "OTHER",
                };
                let time = time.cast_signed().into();
                (user.clone(), vec![time, user.into(), region.into(), gender.into()])
            }
            Self::Pageviews => {
                let time = number.saturating_mul(10).saturating_add(1);
                let user = format!("User_{}", 1 + below(USERS));
                let page = format!("Page_{}", 1 + below(PAGES));
                (time.to_string(), vec![time.into(), user.into(), page.into()])
            }
        }
    }
}
