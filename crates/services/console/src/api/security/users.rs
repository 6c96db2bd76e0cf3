//! The users whose SCRAM passwords the cluster stores. A broker gets only a salted hash of a password.

use super::check_user;
use crate::api::changes::until_shown;
use crate::calls::{Calls, Named, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use axum::http::StatusCode;
use headwater_client::admin::ScramHash;
use headwater_operations::access;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::Mutex;
use ts_rs::TS;

/// The default of `headwater user set`.
const ITERATIONS: u32 = 4096;
const PASSWORD_BYTES_MAX: usize = 4096;

/// Kafka's request for a password also replaces one. So the console creates one user at a time, and waits until the
/// brokers list it.
static CREATING: Mutex<()> = Mutex::const_new(());

#[derive(Serialize, TS)]
struct ScramUser {
    name: String,
    mechanisms: Vec<&'static str>,
}

#[derive(Deserialize, TS)]
struct NewPassword {
    name: String,
    password: String,
    /// If true, the user must not exist yet.
    #[ts(optional)]
    is_new: Option<bool>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("users.list", list);
    calls.change("users.set", set);
    calls.change("users.delete", delete);
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Vec<ScramUser>> {
    let users = session.admin.describe_scram_users().await?.into_iter().map(|(name, hashes)| {
        ScramUser { name, mechanisms: hashes.keys().map(|hash| hash.name()).collect() }
    });
    Ok(users.collect())
}

async fn set(session: Arc<Session>, given: NewPassword) -> Outcome<()> {
    let NewPassword { name, password, is_new } = given;
    check_user(&name)?;
    // A client's settings drop the blanks around a value, so nobody could log in with such a password.
    let is_line = password == password.trim() && !password.contains(char::is_control);
    if !is_line || !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
        let rule = format!(
            "A password is one line of 1 to {PASSWORD_BYTES_MAX} bytes, without leading or trailing spaces"
        );
        return Err(Failure::bad(rule));
    }
    let is_new = is_new == Some(true);
    let _turn = if is_new { Some(CREATING.lock().await) } else { None };
    if is_new && session.admin.describe_scram_users().await?.contains_key(&name) {
        let message = format!("The user {name} exists already");
        return Err(Failure::new(StatusCode::CONFLICT, message)
            .remedy("Nothing was saved. Choose another name, or use Set password."));
    }
    for hash in ScramHash::ALL {
        session.admin.set_scram_password(&name, hash, &password, ITERATIONS).await?;
    }
    settle(&session, &name, ScramHash::ALL.len()).await;
    Ok(())
}

async fn delete(session: Arc<Session>, Named { name }: Named) -> Outcome<()> {
    access::delete_user(&session.admin, &name, ScramHash::ALL).await?;
    settle(&session, &name, 0).await;
    Ok(())
}

/// Waits a moment until a broker lists so many mechanisms of the user.
async fn settle(session: &Session, name: &str, mechanisms: usize) {
    until_shown(|| async {
        let users = session.admin.describe_scram_users().await;
        users.map(|users| users.get(name).map_or(0, |it| it.len()) == mechanisms)
    })
    .await;
}
