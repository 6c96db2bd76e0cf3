//! Gets the items and their pages from the brokers, or from a stopped node's log directories.

use crate::exit::{Failure, Failures};
use headwater_client::admin::DescribeCluster;
use headwater_client::{AdminClient, AdminError, CallError, Destination, SendError};
use headwater_log::check::log_dir_identity;
use headwater_log::internal::{Candidate, candidates};
use headwater_log::{DiskOptions, RealDisk};
use headwater_protocol::extension::set_aside::action;
use headwater_protocol::messages::set_aside::{SetAsideItem, SetAsideRequest, SetAsideResponse};
use headwater_types::{BrokerId, Uuid};
use std::path::PathBuf;

pub enum Sources {
    Cluster(AdminClient),
    LogDirs(RealDisk, Vec<(BrokerId, Candidate)>),
}

/// An item with the broker that serves it.
pub type Found = (BrokerId, SetAsideItem);

#[derive(Default)]
pub struct Listing {
    pub items: Vec<Found>,
    /// Whether the user's permissions may have hidden items.
    pub is_filtered: bool,
    /// The places that could not be searched.
    pub failures: Vec<Failure>,
}

impl Sources {
    /// It leaves out the directories with a replica's usual name, because only the metadata shows which are strays.
    pub fn of_log_dirs(paths: &[PathBuf]) -> Result<Self, Failure> {
        let options = DiskOptions { threads: 1, queued_max: 1, ..Default::default() };
        let disk = RealDisk::start(options)
            .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
        let mut all = Vec::new();
        for path in paths {
            let identity =
                log_dir_identity(&disk, path).map_err(Failure::failed)?.ok_or_else(|| {
                    Failure::usage(format!("{} has no meta.properties", path.display()))
                        .with_remedy("give --data a directory of log.dirs")
                })?;
            let id = identity.directory_id.unwrap_or(Uuid::ZERO);
            let found = candidates(&disk, path, id).map_err(Failure::failed)?.into_iter();
            all.extend(found.filter(|one| !one.may_be_in_use).map(|one| (identity.node, one)));
        }
        Ok(Self::LogDirs(disk, all))
    }

    /// An empty `id` or `topic` matches all items.
    pub async fn list(&self, id: &str, topic: &str) -> Result<Listing, Failures> {
        let mut listing = Listing::default();
        match self {
            Self::Cluster(admin) => list_cluster(admin, id, topic, &mut listing).await?,
            Self::LogDirs(disk, all) => {
                let fits = |wanted: &str, own: &str| wanted.is_empty() || wanted == own;
                for (node, one) in
                    all.iter().filter(|it| fits(id, &it.1.id) && fits(topic, &it.1.topic))
                {
                    match one.describe(disk) {
                        Ok(item) => listing.items.extend(item.map(|item| (*node, item))),
                        Err(error) => listing.failures.push(Failure::failed(error)),
                    }
                }
            }
        }
        Ok(listing)
    }

    /// The page that begins at a part and a position in it.
    pub async fn page(
        &self,
        (broker, item): &Found,
        (part, position): (i32, i64),
        is_raw: bool,
    ) -> Result<SetAsideResponse, Failure> {
        match self {
            Self::Cluster(admin) => {
                let action = if is_raw { action::READ_RAW } else { action::READ };
                let (id, topic) = (item.id.clone(), item.topic.clone());
                let read =
                    SetAsideRequest { action, id, topic, part, position, ..Default::default() };
                ask(admin, *broker, read).await
            }
            Self::LogDirs(disk, all) => {
                let candidate = all.iter().find(|(_, one)| *one.id == *item.id);
                let page = candidate.map(|(_, one)| one.read(disk, (part, position), is_raw));
                let page = page.transpose().map_err(Failure::failed)?.flatten();
                page.ok_or_else(|| Failure::failed(format!("{} has changed", item.place)))
            }
        }
    }
}

async fn list_cluster(
    admin: &AdminClient,
    id: &str,
    topic: &str,
    listing: &mut Listing,
) -> Result<(), Failures> {
    let cluster = match admin.describe_cluster(DescribeCluster { include_fenced: true }).await {
        // Apache Kafka before 4.0 does not list fenced brokers.
        Err(error) if !error.is_unreachable() => admin.describe_cluster(Default::default()).await?,
        outcome => outcome?,
    };
    let (action, id, topic) = (action::LIST, id.into(), topic.into());
    let request = SetAsideRequest { action, id, topic, ..Default::default() };
    for broker in &cluster.brokers {
        let id = broker.id;
        if broker.fenced {
            let failure =
                Failure::failed(format!("broker {id} is down or fenced, and was not asked"));
            listing.failures.push(failure.with_remedy("--data DIR searches a stopped node"));
            continue;
        }
        match ask(admin, id, request.clone()).await {
            Ok(response) => {
                listing.is_filtered |= response.is_filtered;
                listing.items.extend(response.items.into_iter().map(|item| (id, item)));
                let problems = response.problems.iter();
                listing
                    .failures
                    .extend(problems.map(|it| Failure::failed(format!("broker {id}: {it}"))));
            }
            Err(failure) => listing.failures.push(failure),
        }
    }
    Ok(())
}

async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    mut request: SetAsideRequest,
) -> Result<SetAsideResponse, Failure> {
    // The broker must time out first, so that it can name the cause.
    let timeout = admin.client().config().request_timeout.mul_f64(0.9);
    request.timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    match admin.client().call(&Destination::Broker(broker), &request).await {
        Ok(response) if response.error_code == 0 => Ok(response),
        Ok(response) => {
            let reason = response.error_message.as_deref().unwrap_or("it has refused the request");
            Err(Failure::failed(format!("broker {broker}: {reason}")))
        }
        Err(CallError::Send { cause: SendError::Unsupported(_), .. }) => {
            Err(Failure::failed(format!(
                "broker {broker} cannot list records that were set aside, because it is no Headwater broker"
            )))
        }
        Err(error) => Err(AdminError::from(error).into()),
    }
}
