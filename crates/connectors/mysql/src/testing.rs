//! A real MySQL or MariaDB for the tests of this workspace.

#![expect(clippy::expect_used, reason = "only tests use it")]

use crate::{SslMode, Target};
use headwater_connector::testing;
use mysql_async::Conn;
use std::ops::Deref;
use std::time::Duration;

/// A test's own login may take so long on a busy machine.
const LOGIN_PATIENCE: Duration = Duration::from_secs(600);

/// A server on a free port of 127.0.0.1. Dropping it kills it.
#[derive(Debug)]
pub struct Server(testing::Server);

impl Server {
    /// The user with all permissions.
    pub const USER: &str = "connect";
    pub const PASSWORD: &str = "connect";
    /// An empty database.
    pub const DATABASE: &str = "shop";

    /// Starts `mysql` or `mariadb` with further arguments, and waits until it answers.
    pub fn start(kind: &str, arguments: &[&str]) -> Self {
        Self(testing::Server::start(kind, arguments))
    }

    /// The login of [`USER`](Self::USER) to [`DATABASE`](Self::DATABASE).
    pub fn target(&self) -> Target {
        let mut target = Target::new("127.0.0.1", self.port(), Self::USER);
        target.password = Some(Self::PASSWORD.to_owned());
        target.database = Some(Self::DATABASE.to_owned());
        (target.ssl_mode, target.connect_timeout) = (SslMode::Disabled, LOGIN_PATIENCE);
        target
    }

    /// A new connection with that login.
    pub async fn client(&self) -> Conn {
        self.target().connect().await.expect("a connection")
    }
}

impl Deref for Server {
    type Target = testing::Server;

    fn deref(&self) -> &testing::Server {
        &self.0
    }
}
