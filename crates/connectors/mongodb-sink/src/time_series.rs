//! Time series collections: their creation, their time field, and the search for measurements that are written already.

use crate::dates::{DatePattern, ISO};
use crate::documents::ID;
use crate::settings::*;
use headwater_connector::formats::Schema;
use headwater_connector::formats::time::{MILLISECOND_NANOS, in_unit};
use headwater_connector::{Error, Finding, Settings};
use headwater_mongodb::server::{Fault, Listed, Name, Server, malformed};
use mongodb::bson::{Bson, DateTime, Document, RawDocument, RawDocumentBuf, doc};

/// The worker retries after it.
const SEARCH_TIMEOUT_MS: i32 = 60_000;

pub(crate) struct TimeSeries {
    time_field: String,
    /// The fields of the command `create`.
    options: Document,
    /// It is there if the task converts the time field.
    pattern: Option<DatePattern>,
}

impl TimeSeries {
    pub fn new(settings: &Settings) -> Result<Option<Self>, Finding> {
        let Some(time_field) = settings.get(TIME_FIELD) else {
            return match first_changed(settings, &[META_FIELD, EXPIRY, GRANULARITY]) {
                Some(name) => Err(Finding::new(name, format!("it needs {}", TIME_FIELD.name))),
                None => Ok(None),
            };
        };
        let mut series = doc! {"timeField": time_field};
        for (name, setting) in [("metaField", META_FIELD), ("granularity", GRANULARITY)] {
            series.extend(settings.get(setting).map(|it| (name.to_owned(), it.into())));
        }
        let mut options = doc! {"timeseries": series};
        if settings.number(EXPIRY) > 0 {
            options.insert("expireAfterSeconds", settings.number(EXPIRY));
        }
        let pattern = settings
            .flag(CONVERT_TIME)
            .then(|| DatePattern::new(settings.get(DATE_FORMAT).unwrap_or(ISO)));
        let pattern = pattern.transpose().map_err(|it| Finding::new(DATE_FORMAT.name, it))?;
        Ok(Some(Self { time_field: time_field.to_owned(), options, pattern }))
    }

    /// A value that is no time stays as it is, and the server rejects its record.
    pub fn convert_time(&self, document: &mut Document, schema: Option<&Schema>) {
        let (Some(pattern), Some(value)) = (&self.pattern, document.get_mut(&self.time_field))
        else {
            return;
        };
        let cut = |millis: f64| millis.is_finite().then(|| DateTime::from_millis(millis as i64));
        let own = schema.and_then(|it| it.field(&self.time_field)).map(|field| field.schema());
        let whole = |it| in_unit(own.as_deref(), it, MILLISECOND_NANOS).map(DateTime::from_millis);
        let time = match &*value {
            Bson::Int32(number) => whole(i64::from(*number)),
            Bson::Int64(number) => whole(*number),
            Bson::Double(millis) => cut(*millis),
            Bson::Decimal128(millis) => millis.to_string().parse().ok().and_then(cut),
            Bson::String(text) => pattern.parse(text),
            _ => None,
        };
        if let Some(time) = time {
            *value = time.into();
        }
    }

    /// Returns whether the collection exists. Fails if it is not a time series.
    pub async fn exists(server: &Server, name: &Name) -> Result<bool, Fault> {
        match server.list(&name.database, Some(&name.collection)).await?.pop() {
            None => Ok(false),
            Some((_, Listed::TimeSeries)) => Ok(true),
            Some(_) => Err(Fault::Other(Error::fatal(format!(
                "{} exists and is not a time series: choose another collection, or remove {}",
                name.full(),
                TIME_FIELD.name
            )))),
        }
    }

    pub async fn create(&self, server: &Server, name: &Name) -> Result<(), Fault> {
        if Self::exists(server, name).await? {
            return Ok(());
        }
        let mut command = doc! {"create": &name.collection};
        command.extend(self.options.clone());
        let command = RawDocumentBuf::try_from(&command).map_err(malformed)?;
        match server.on_primary(&name.database, command).await {
            // Another task may have been faster.
            Err(error) if !Self::exists(server, name).await? => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Says for each document whether the collection has its `_id`. A time series has no unique index, so the server
    /// would store a measurement twice.
    pub async fn find_written(
        &self,
        server: &Server,
        name: &Name,
        documents: &[&RawDocument],
    ) -> Result<Vec<bool>, Fault> {
        let id = |it: &RawDocument| Bson::try_from(it.get(ID).ok()??).ok();
        let ids: Vec<_> = documents.iter().map(|it| id(it).unwrap_or_default()).collect();
        let times = documents.iter().filter_map(|it| it.get_datetime(&self.time_field).ok());
        let filter = doc! {
            &self.time_field: {"$gte": times.clone().min(), "$lte": times.max()},
            ID: {"$in": &ids},
        };
        let mut command = doc! {"find": &name.collection, "filter": filter, "projection": {ID: 1}};
        if server.replica_set.is_some() || server.is_sharded {
            // The read waits until a majority has all earlier writes, so a failover loses none that it finds.
            command.insert("readConcern", server.majority_after_now().await?);
            command.insert("maxTimeMS", SEARCH_TIMEOUT_MS);
        }
        let found = server.find(&name.database, command).await?;
        let found: Vec<_> = found.iter().filter_map(|it| id(it)).collect();
        Ok(ids.iter().map(|it| found.contains(it)).collect())
    }
}
