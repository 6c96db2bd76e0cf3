//! The MD5 hash.

use crate::{Category, Functions};
use md5::{Digest, Md5};

pub(super) fn register(f: &mut Functions) {
    f.define(
        "MD5",
        Category::String,
        "Returns the MD5 hash of a text, as 32 hexadecimal digits.",
    )
    .scalar("(text STRING) -> STRING", |a| {
        Ok(format!("{:032x}", u128::from_be_bytes(Md5::digest(a.str(0)?).into())).into())
    })
    .is_replaceable = true;
}
