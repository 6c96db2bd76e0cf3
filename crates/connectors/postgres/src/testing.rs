//! A real server for the tests of this workspace. It needs Debian's package `postgresql`.

#![expect(clippy::expect_used, reason = "only tests use it")]

use crate::Target;
use headwater_connector::testing;
use std::path::PathBuf;
use std::time::Duration;
use tokio_postgres::Client;

/// A test's own login may take so long on a busy machine.
const LOGIN_PATIENCE: Duration = Duration::from_secs(600);
/// The server does nothing by the clock that a test could notice, and has room for clients that have just left.
const STEADY: [&str; 5] = [
    "autovacuum=off",
    "checkpoint_timeout=1d",
    "authentication_timeout=600",
    "wal_sender_timeout=0",
    "max_wal_senders=40",
];

/// A server on a free port of 127.0.0.1, with `wal_level=logical`. Dropping it kills it.
#[derive(Debug)]
pub struct Server(testing::Server);

impl Server {
    /// The superuser, and the name of its database.
    pub const USER: &str = "postgres";
    /// The superuser's password.
    pub const PASSWORD: &str = "headwater-test";

    /// Starts a new server, and waits until it answers.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// The same with settings such as `wal_level=replica`.
    ///
    /// # Panics
    /// The server does not start.
    pub fn start_with(settings: &[&str]) -> Self {
        Self(testing::Server::start("postgres", &arguments(settings)))
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.0.port()
    }

    /// The folder with `pg_hba.conf`. The script hands new files in it to the server's user at each start.
    pub fn data_folder(&self) -> PathBuf {
        self.0.folder().join("data")
    }

    /// The superuser's login to the database `postgres`.
    pub fn target(&self) -> Target {
        let mut target = Target::new("127.0.0.1", self.port(), Self::USER, Self::USER);
        target.password = Some(Self::PASSWORD.to_owned());
        target.application_name = "test".to_owned();
        target.connect_timeout = LOGIN_PATIENCE;
        target
    }

    /// A new connection of the superuser.
    ///
    /// # Panics
    /// The login fails.
    pub async fn client(&self) -> Client {
        self.target().connect().await.expect("a connection")
    }

    /// Shuts the server down cleanly.
    pub fn stop(&self) {
        self.0.stop();
    }

    /// Ends the server as a crash does.
    pub fn kill(&self) {
        self.0.kill();
    }

    /// Starts the stopped or killed server again, on the same port and with these settings.
    pub fn start_again(&self, settings: &[&str]) {
        self.0.start_again(&arguments(settings));
    }
}

fn arguments<'a>(settings: &[&'a str]) -> Vec<&'a str> {
    STEADY.iter().chain(settings).flat_map(|setting| ["-c", setting]).collect()
}
