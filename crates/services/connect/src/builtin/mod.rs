//! The connectors that every worker has: a file source, a file sink and a generator of sample data.

mod datagen;
mod file_sink;
mod file_source;
mod generator;
#[cfg(test)]
mod tests;

pub(crate) use file_sink::FileSink;
pub(crate) use file_source::FileSource;
pub(crate) use generator::Generator;

use headwater_connector::{Connector, Error, Settings};

/// The one topic of a built-in source.
pub(crate) fn topic<'a>(connector: &dyn Connector, settings: &'a Settings) -> Option<&'a str> {
    let mut known = [file_source::TOPIC, generator::TOPIC].into_iter();
    settings.get(known.find(|it| connector.settings().contains(it))?)
}

/// Runs calls to the file system outside the threads of the tasks.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(Error::transient)?
}
