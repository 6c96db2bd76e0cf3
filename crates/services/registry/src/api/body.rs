//! Writes the body of an answer. A listing can copy the whole store, which may fill most of the memory pool. So under a
//! memory limit a long body is measured first, and holds a charge until it is sent.

use crate::error::{Code, Refusal};
use headwater_settings::{Account, Budget, Charge, Memory, Pool};
use serde::Serialize;
use std::io;
use std::sync::LazyLock;

/// A body of this length needs no charge. It holds any one schema.
const FREE_BYTES: usize = 2 << 20;

static ANSWERS: LazyLock<Account> =
    LazyLock::new(|| Pool::of_process().named_account(Budget::HttpBodies, "registry_answers"));

/// The account of the long bodies.
pub(crate) fn account() -> Account {
    ANSWERS.clone()
}

/// The JSON of a value, with its charge if it needs one.
pub(super) fn to_json(value: &impl Serialize) -> Result<(Vec<u8>, Option<Charge>), Refusal> {
    // A store within its own share can always be listed.
    match Memory::of_process().bytes(Budget::Schemas) {
        Some(share) => to_charged_json(value, &ANSWERS, share),
        None => Ok((serde_json::to_vec(value).map_err(failed)?, None)),
    }
}

fn to_charged_json(
    value: &impl Serialize,
    account: &Account,
    assured_bytes: usize,
) -> Result<(Vec<u8>, Option<Charge>), Refusal> {
    let mut measured = Measured::default();
    serde_json::to_writer(&mut measured, value).map_err(failed)?;
    let Measured { start, length } = measured;
    if length <= FREE_BYTES {
        return Ok((start, None));
    }
    drop(start);
    let charge = if account.used() + length <= assured_bytes {
        account.charge(length)
    } else {
        account.try_charge(length).map_err(|shortage| {
            Code::Busy.because(format_args!(
                "The answer needs {} MiB. {shortage} Ask for a part with offset and limit, or try again.",
                length.div_ceil(1 << 20)
            ))
        })?
    };
    let mut json = Vec::with_capacity(length);
    serde_json::to_writer(&mut json, value).map_err(failed)?;
    Ok((json, Some(charge)))
}

fn failed(error: serde_json::Error) -> Refusal {
    Code::Store.because(error)
}

/// Counts a text, and keeps it as long as it needs no charge.
#[derive(Default)]
struct Measured {
    start: Vec<u8>,
    length: usize,
}

impl io::Write for Measured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.length += bytes.len();
        if self.length <= FREE_BYTES {
            self.start.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A body that keeps its charge.
pub(crate) struct Charged {
    pub json: Vec<u8>,
    pub _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_settings::Servers;

    #[test]
    fn a_long_answer_holds_its_memory_and_is_refused_while_the_pool_is_short() {
        let pool = Pool::new(Memory::new(256 << 20, Servers::Both));
        let (account, text) = (pool.account(Budget::HttpBodies), "x".repeat(FREE_BYTES));
        let write =
            |text: &str, assured| to_charged_json(&text, &account, assured).map_err(|it| it.code);
        let (json, charge) = write(&text, 0).ok().unwrap();
        assert!(json == serde_json::to_vec(&text).unwrap() && account.used() == json.len());
        drop(charge);

        let _schemas = pool.account(Budget::Schemas).charge(256 << 20);
        assert!(matches!(write(&text, 0), Err(Code::Busy)));
        assert!(matches!(write(&text, 2 * FREE_BYTES), Ok((_, Some(_)))));
        assert!(matches!(write("a", 0), Ok((json, None)) if json == br#""a""#));
    }
}
