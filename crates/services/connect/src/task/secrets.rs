//! Keeps the secrets of a config out of a connector's errors and details.

use headwater_connector::{Error, Json};
pub(crate) use headwater_settings::Secrets;

pub(super) fn hide_error(secrets: &Secrets, error: &Error) -> Error {
    let text = secrets.hide(&error.to_string());
    if error.is_transient() { Error::transient(text) } else { Error::fatal(text) }
}

pub(super) fn hide_json(secrets: &Secrets, json: &mut Json) {
    match json {
        Json::String(text) => *text = secrets.hide(text),
        Json::Array(items) => items.iter_mut().for_each(|item| hide_json(secrets, item)),
        Json::Object(fields) => fields.values_mut().for_each(|item| hide_json(secrets, item)),
        Json::Null | Json::Bool(_) | Json::Number(_) => {}
    }
}
