//! The quotas of one connection.
//!
//! A client above its quota gets its response at once, with the delay in `throttle_time_ms`. The broker then reads
//! nothing from the connection for that time (KIP-219). A delay always starts when a request begins, so a response's
//! bytes and a request's handling time delay the next request.

use super::Meter;
use crate::call::Call;
use crate::connection::SlotNumber;
use crate::context::ConnectionId;
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{ParkedReply, ParkedTable, ResumeOutcome};
use crate::worker::FrameError;
use headwater_metadata::command::NewTopic;
use headwater_metadata::extension::{QuotaEntity, QuotaKey, Quotas};
use headwater_metadata::limits::PARTITIONS_PER_TOPIC_MAX;
use headwater_protocol::ApiKey;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Now, Ticket};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Throttle {
    /// The quota configuration for which the meters below were looked up. They are looked up again if it, `principal`
    /// or `client_id` changes.
    quotas: Quotas,
    principal: Arc<str>,
    client_id: Option<Str>,
    produce: Option<Meter>,
    fetch: Option<Meter>,
    time: Option<Meter>,
    mutations: Option<Meter>,
    /// When throttling for the produce, fetch and controller mutation quotas ends, on the monotonic clock.
    until_ms: u64,
    /// When throttling for the `request_percentage` quota ends. `None` if the latest request is exempt from that quota.
    time_until_ms: Option<u64>,
    /// Whether the last fetch was throttled. If so, the next fetch is always served, so that other clients that share
    /// the quota cannot starve this connection.
    has_fetch_waited: bool,
}

impl Throttle {
    /// Charges a new request to the connection's quotas. First rebuilds the connection's `Throttle` if the quotas, the
    /// principal or the client id have changed.
    pub fn begin<'a>(
        kept: &'a mut Option<Box<Self>>,
        call: &Call<'_>,
        api: ApiKey,
        frame_bytes: usize,
    ) -> &'a mut Self {
        kept.take_if(|old| {
            !old.quotas.is_same(call.view.image.quotas())
                || old.principal != call.context.principal
                || old.client_id != call.context.client_id
        });
        let (throttle, now) = (kept.get_or_insert_with(|| Box::new(Self::new(call))), call.now);
        if let Some(meter) = throttle.produce.as_ref().filter(|_| api == ApiKey::Produce) {
            let mut bucket = meter.at(now);
            bucket.add(frame_bytes as f64);
            throttle.until_ms = now.monotonic_ms + bucket.delay_ms();
        }
        let is_login = matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
            || call.login.as_ref().is_some_and(|login| login.session().is_none());
        let time = throttle.time.as_ref().filter(|_| !is_login);
        throttle.time_until_ms = time.map(|meter| now.monotonic_ms + meter.at(now).delay_ms());
        throttle
    }

    fn new(call: &Call<'_>) -> Self {
        let quotas = call.view.image.quotas().clone();
        let (principal, client_id) =
            (Arc::clone(&call.context.principal), call.context.client_id.clone());
        let client = QuotaEntity {
            user: Some(principal.split_once(':').map_or(&*principal, |(_, name)| name).into()),
            client_id: Some(client_id.as_deref().unwrap_or_default().into()),
            ip: None,
        };
        let meter = |key| {
            let quota = quotas.find(&client, key)?;
            Some(call.node.clients.quotas.lock().get(
                key,
                &client,
                quota,
                &call.view.settings,
                call.now,
            ))
        };
        Self {
            produce: meter(QuotaKey::Produce),
            fetch: meter(QuotaKey::Fetch),
            time: meter(QuotaKey::Request),
            mutations: meter(QuotaKey::Mutation),
            quotas,
            principal,
            client_id,
            until_ms: 0,
            time_until_ms: None,
            has_fetch_waited: false,
        }
    }

    /// The remaining throttle time.
    pub fn delay_ms(&self, now: Now) -> u64 {
        self.until_ms.max(self.time_until_ms.unwrap_or(0)).saturating_sub(now.monotonic_ms)
    }

    /// If the connection is throttled, parks a placeholder request until the throttle time ends, and returns its
    /// ticket. The placeholder's deadline unmutes the connection, so the shell needs no extra timer.
    pub fn mute(
        &self,
        id: ConnectionId,
        parked: &mut ParkedTable,
        now: Now,
    ) -> Result<Option<Ticket>, FrameError> {
        let delay_ms @ 1.. = self.delay_ms(now) else { return Ok(None) };
        let ticket = parked.reserve().ok_or(FrameError::TooManyWaiting)?;
        parked.park(
            ticket,
            id,
            SlotNumber(0),
            (0, 0),
            Box::new(Muted),
            Some(now.monotonic_ms + delay_ms),
        );
        Ok(Some(ticket))
    }

    pub fn charge_time(&self, spent: Duration, now: Now) {
        if let Some(meter) = self.time.as_ref().filter(|_| self.time_until_ms.is_some()) {
            meter.at(now).add(spent.as_secs_f64() * 100.0);
        }
    }
}

/// A dummy parked request that keeps a throttled connection muted. Resuming it unmutes the connection.
struct Muted;

impl ParkedReply for Muted {
    fn resume(&mut self, _: &mut Call<'_>, _: Wake) -> ResumeOutcome {
        ResumeOutcome::Unmuted
    }

    fn unregister(&mut self, _: &Node, _: Ticket) {}
}

/// How the broker treats a partition creation or deletion that exceeds `controller_mutation_rate`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Excess {
    /// Reject the mutation and throttle the client.
    Refuse,
    /// Allow the mutation but throttle the client, which is too old to know THROTTLING_QUOTA_EXCEEDED.
    Delay,
    /// Reject the mutation without throttling the client. This is for automatic topic creation, which the client did
    /// not explicitly request.
    Skip,
}

impl Excess {
    /// Returns `Refuse` if the request's version is at least `version`, and `Delay` otherwise. Pass the API's first
    /// version that supports THROTTLING_QUOTA_EXCEEDED.
    pub fn refused_from(version: i16, call: &Call<'_>) -> Self {
        if call.api_version >= version { Self::Refuse } else { Self::Delay }
    }
}

impl Call<'_> {
    /// Exempts this request from `request_percentage`, because it comes from a broker or gets no response.
    pub(crate) fn exempt_from_time_quota(&mut self) {
        if let Some(throttle) = &mut self.throttle {
            throttle.time_until_ms = None;
        }
    }

    /// The number of bytes that the quota allows a consumer's fetch to read. `None` if the fetch is throttled and must
    /// get an empty response.
    pub(crate) fn fetch_quota(&mut self) -> Option<usize> {
        let Some(Throttle { fetch: Some(meter), has_fetch_waited, until_ms, .. }) =
            self.throttle.as_deref_mut()
        else {
            return Some(usize::MAX);
        };
        let mut bucket = meter.at(self.now);
        let delay_ms = if *has_fetch_waited { 0 } else { bucket.delay_ms() };
        *has_fetch_waited = delay_ms > 0;
        *until_ms = self.now.monotonic_ms + delay_ms;
        (delay_ms == 0).then(|| bucket.capacity().ceil() as usize)
    }

    /// Charges fetched record bytes against the client's fetch quota.
    pub(crate) fn charge_fetch(&self, bytes: usize) {
        if let Some(Throttle { fetch: Some(meter), .. }) = self.throttle.as_deref() {
            meter.at(self.now).add(bytes as f64);
        }
    }

    /// Charges partition creations or deletions against the client's controller mutation quota.
    pub(crate) fn charge_mutation(
        &mut self,
        partitions: usize,
        excess: Excess,
    ) -> Result<(), (ErrorCode, Option<Str>)> {
        let Some(Throttle { mutations: Some(meter), until_ms, .. }) = self.throttle.as_deref_mut()
        else {
            return Ok(());
        };
        // Do not charge an invalid partition count, because the controller rejects it with a more specific error.
        if !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&partitions) {
            return Ok(());
        }
        let mut bucket = meter.at(self.now);
        if excess == Excess::Delay {
            bucket.add(partitions as f64);
            *until_ms = self.now.monotonic_ms + bucket.delay_ms();
            return Ok(());
        }
        let Err(delay_ms) = bucket.try_add(partitions as f64) else { return Ok(()) };
        if excess == Excess::Refuse {
            *until_ms = self.now.monotonic_ms + delay_ms;
        }
        let text = Str::from_static("The throttling quota has been exceeded.");
        Err((ErrorCode::ThrottlingQuotaExceeded, Some(text)))
    }

    /// Returns how many partitions creating this topic would add: 0 if it already exists.
    pub(crate) fn partitions_of(&self, topic: &NewTopic) -> usize {
        let requested = if topic.partitions == -1 {
            self.view.settings.num_partitions
        } else {
            topic.partitions
        };
        match topic.assignments.len() {
            _ if self.view.image.topic_id(&topic.name).is_some() => 0,
            0 => usize::try_from(requested).unwrap_or(0),
            assigned => assigned,
        }
    }
}
