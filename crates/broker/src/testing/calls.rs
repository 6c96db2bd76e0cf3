//! Requests that a test sends on behalf of a broker. They use the brokers' own credentials.

use super::{TestBroker, TestResult};
use crate::dial::{self, Target};
use headwater_node::PeerConnection;
use headwater_protocol::Request;
use headwater_types::BrokerId;

const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Sends a request from one broker to another, or to itself.
pub fn call<R>(from: &TestBroker, to: BrokerId, request: &R) -> TestResult<R::Response>
where
    R: Request<Response: Send> + Sync,
{
    let target = Target::of(&*from.running_state()?, to);
    let (target, timeout) = (target.ok_or(format!("broker {to} has no address"))?, from.timeout);
    // The other broker may not have applied the registration of a broker that has just started.
    let target = Target { registration: None, ..target };
    let send = || {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let connection = target.dial(PeerConnection::ConsumerLag, RESPONSE_BYTES_MAX).await?;
            Ok(dial::call(&connection, request, timeout).await?)
        })
    };
    // The caller's thread may belong to a runtime, so it cannot run another.
    std::thread::scope(|scope| scope.spawn(send).join()).map_err(|_| "a thread has panicked")?
}
