//! Slows the guessing of passwords down.
//!
//! Credentials that were right at an address pass at once. All others wait for a turn of their user at that address,
//! and then for a turn of the address. A wrong password keeps its turns for a while. Requests with the same credentials
//! take one place in those queues, so that many clients with an old password do not keep the new one out.

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

/// A wrong password keeps its turns for this long.
const PAUSE: Duration = Duration::from_secs(1);
const TURNS_OF_ADDRESS: usize = 4;
const WAIT_MAX: Duration = Duration::from_secs(20);
const KNOWN_MAX: usize = 100_000;

type Hash = [u8; 32];
/// An address, alone or with the hash of a user or of credentials.
type Queue = (IpAddr, Option<Hash>);

/// The throttle of one service's logins.
#[derive(Default)]
pub struct LoginThrottle {
    /// They count only for their own address. Otherwise a quick answer would confirm a guess from anywhere.
    known: Mutex<BTreeSet<(IpAddr, Hash)>>,
    queues: Mutex<BTreeMap<Queue, Weak<Semaphore>>>,
}

impl LoginThrottle {
    /// The reason for a caller that has got no turn.
    pub const BUSY: &str = "too many logins from this address have failed; try again later";

    /// Runs the `check` of a password in its turn. Gives `None` if no turn comes in time.
    pub async fn run<T, E>(
        &self,
        address: IpAddr,
        (user, password): (&str, &str),
        check: impl Future<Output = Result<T, E>>,
        is_wrong: fn(&E) -> bool,
    ) -> Option<Result<T, E>> {
        let hash = Sha256::new().chain_update(user).chain_update(":").chain_update(password);
        let key: (IpAddr, Hash) = (address, hash.finalize().into());
        let is_known = self.known.lock().contains(&key);
        let mut release = None;
        if !is_known {
            release = Some(timeout(WAIT_MAX, self.turns(key, user)).await.ok().flatten()?);
        }
        let outcome = check.await;
        if outcome.as_ref().is_err_and(is_wrong) {
            self.known.lock().remove(&key);
        } else if let Some(release) = release {
            let mut known = self.known.lock();
            if known.len() >= KNOWN_MAX {
                known.clear();
            }
            known.extend(outcome.is_ok().then_some(key));
            // The task is gone only if the program ends.
            let _ = release.send(());
        }
        Some(outcome)
    }

    /// A message ends the turns at once. Without one they last for the pause, also if the caller hangs up.
    async fn turns(&self, key: (IpAddr, Hash), user: &str) -> Option<oneshot::Sender<()>> {
        let (address, credentials) = (network(key.0), key.1);
        let mut turns = vec![self.turn((address, Some(credentials)), 1).await?];
        // The request before this one may have shown that they are right.
        let is_known = self.known.lock().contains(&key);
        if !is_known {
            turns.push(self.turn((address, Some(Sha256::digest(user).into())), 1).await?);
            turns.push(self.turn((address, None), TURNS_OF_ADDRESS).await?);
        }
        let (release, released) = oneshot::channel();
        tokio::spawn(async move {
            if released.await.is_err() {
                sleep(PAUSE).await;
            }
            drop(turns);
        });
        Some(release)
    }

    async fn turn(&self, queue: Queue, count: usize) -> Option<OwnedSemaphorePermit> {
        let turns = {
            let mut queues = self.queues.lock();
            queues.get(&queue).and_then(Weak::upgrade).unwrap_or_else(|| {
                if queues.len().is_power_of_two() {
                    queues.retain(|_, turns| turns.strong_count() > 0);
                }
                let turns = Arc::new(Semaphore::new(count));
                queues.insert(queue, Arc::downgrade(&turns));
                turns
            })
        };
        turns.acquire_owned().await.ok()
    }
}

/// One IPv6 host can use each address of its /64, so these share their turns.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

/// It shows no hash of a password.
impl std::fmt::Debug for LoginThrottle {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LoginThrottle").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use tokio::time::Instant;

    /// The seconds until the answer, or `None` if the check has not run.
    async fn wait(throttle: &LoginThrottle, host: u8, user: &str, password: &str) -> Option<u64> {
        let (began, address) = (Instant::now(), IpAddr::from([192, 0, 2, host]));
        let check = async { (password == "right").then_some(()).ok_or(()) };
        let outcome = throttle.run(address, (user, password), check, |_| true).await;
        outcome.map(|_| began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_wait_and_other_users_and_addresses_do_not() {
        let throttle = LoginThrottle::default();
        assert_eq!(wait(&throttle, 1, "alice", "right").await, Some(0));
        let (guesses, known, other_user, other_address) = tokio::join!(
            join_all((0..25).map(|_| wait(&throttle, 1, "alice", "wrong"))),
            wait(&throttle, 1, "alice", "right"),
            wait(&throttle, 1, "bob", "right"),
            wait(&throttle, 2, "alice", "right"),
        );
        assert_eq!(guesses[..3], [0, 1, 2].map(Some));
        assert_eq!(guesses[22..], [None; 3]);
        assert_eq!([known, other_user, other_address], [Some(0); 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_addresses_of_one_ipv6_network_share_their_turns() {
        let (throttle, began) = (&LoginThrottle::default(), Instant::now());
        let guess = |address: &'static str| async move {
            let check = async { Err::<(), ()>(()) };
            throttle.run(address.parse().unwrap(), ("alice", "wrong"), check, |_| true).await;
            began.elapsed().as_secs()
        };
        let guesses = ["2001:db8::1", "2001:db8::ffff:0:0:2", "2001:db8:0:1::1"].map(guess);
        assert_eq!(join_all(guesses).await, [0, 1, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn clients_with_an_old_password_delay_the_new_one_by_one_pause() {
        let throttle = LoginThrottle::default();
        let (_, new) = tokio::join!(
            join_all((0..25).map(|_| wait(&throttle, 1, "alice", "old"))),
            join_all((0..25).map(|_| wait(&throttle, 1, "alice", "right"))),
        );
        assert_eq!(new, [Some(1); 25]);
    }

    #[tokio::test(start_paused = true)]
    async fn neither_other_names_nor_a_hang_up_nor_a_login_elsewhere_avoid_the_wait() {
        let throttle = LoginThrottle::default();
        let guesses = ["a", "b", "c", "d", "e"].map(|user| wait(&throttle, 1, user, "wrong"));
        assert_eq!(join_all(guesses).await, [0, 0, 0, 0, 1].map(Some));

        let (address, check) =
            (IpAddr::from([192, 0, 2, 2]), std::future::pending::<Result<(), ()>>());
        let abandoned = throttle.run(address, ("alice", "wrong"), check, |_| true);
        assert!(timeout(PAUSE, abandoned).await.is_err());
        assert_eq!(wait(&throttle, 3, "alice", "right").await, Some(0));
        assert_eq!(wait(&throttle, 2, "alice", "right").await, Some(1));
    }
}
