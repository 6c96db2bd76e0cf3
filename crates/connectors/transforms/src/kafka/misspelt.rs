//! Stops a record if a transform would leave its field in the clear only because a setting misspells that field.
//!
//! A missing field alone is no error, because one transform often serves topics with different fields.

use crate::error::{Result, failure};

/// A shorter name with one more letter is usually another word.
const NAME_LETTERS_MIN: usize = 4;

/// Fails if the record lacks one of the `hidden` names, and has a field that is not hidden and nearly has that name.
pub(super) fn check<'a, 'b>(
    hidden: impl Iterator<Item = &'a str> + Clone,
    fields: impl Iterator<Item = &'b str> + Clone,
) -> Result<()> {
    for name in hidden.clone() {
        if fields.clone().any(|field| field == name) {
            continue;
        }
        for field in fields.clone() {
            if is_slip(name, field) && !hidden.clone().any(|other| other == field) {
                return Err(failure!(
                    "the record has no field `{name}`, and `{field}` would stay as it is. Write `{field}` in the \
                     setting, or limit the transform to other topics with a predicate"
                ));
            }
        }
    }
    Ok(())
}

/// Whether two names differ only in case and separators, and in at most one swap or one omitted inner letter.
fn is_slip(one: &str, other: &str) -> bool {
    // Systems mark their own fields so, as in `_id` and `__deleted`.
    if one.starts_with('_') != other.starts_with('_') {
        return false;
    }
    let is_long = one.len().max(other.len()) >= NAME_LETTERS_MIN;
    let (mut one, mut other) = (letters(one), letters(other));
    let mut is_inner = false;
    loop {
        let (whole_one, whole_other) = (one.clone(), other.clone());
        match (one.next(), other.next()) {
            (None, None) => return true,
            (None, Some(_)) | (Some(_), None) => return false,
            (Some(a), Some(b)) if a == b => is_inner = true,
            (Some(a), Some(b)) => {
                let is_omitted = one.clone().eq(whole_other) || other.clone().eq(whole_one);
                let is_swapped = one.next() == Some(b) && other.next() == Some(a) && one.eq(other);
                return is_swapped || (is_omitted && is_inner && is_long);
            }
        }
    }
}

fn letters(name: &str) -> impl Iterator<Item = u8> + Clone {
    name.bytes().filter(|byte| !matches!(byte, b'_' | b'-')).map(|byte| byte.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(hidden: &str, fields: &str) -> bool {
        check(hidden.split(','), fields.split(',')).is_ok()
    }

    #[test]
    fn only_a_slip_in_the_name_of_a_clear_field_fails() {
        for hidden in ["nmae", "NAME", "nme", "namme", "firstName"] {
            assert!(!passes(hidden, "id,name,first_name"), "{hidden}");
        }
        for (hidden, fields) in [
            ("ip", "id"),
            ("_id,__deleted", "id,deleted"),
            ("email", "emails,mail"),
            ("address2", "address,address1"),
            ("name", "name,NAME"),
            ("name,NAME", "NAME"),
        ] {
            assert!(passes(hidden, fields), "{hidden}");
        }
    }
}
