//! Jetty's password file: a properties file with lines like `alice: PASSWORD,ROLE,ROLE`.
//!
//! No error quotes a line, because a torn line may hold a password in the place of the name.

use headwater_security::{Principal, Secret};
use md5::{Digest, Md5};
use std::collections::BTreeMap;

/// Marks of hashes that the server cannot check. Taken as plain text, such a hash would be the password.
const FOREIGN_HASHES: [&str; 11] = [
    "CRYPT:", "MD:", "PBKDF2:", "BCRYPT:", "{SHA}", "$apr1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$",
];

#[derive(Debug)]
pub(crate) struct Users(BTreeMap<String, User>);

#[derive(Debug)]
pub(crate) struct User {
    pub principal: Principal,
    pub roles: Vec<String>,
    password: Password,
}

#[derive(Debug)]
enum Password {
    Plain(Secret),
    /// The digest in small hexadecimal digits.
    Md5(Secret),
}

impl Users {
    pub fn read(path: &str) -> Result<Users, String> {
        Users::parse(crate::read_service_file(path.as_ref())?)
            .map_err(|reason| format!("{path}: {reason}"))
    }

    fn parse(entries: Vec<(String, String)>) -> Result<Users, String> {
        let mut users = BTreeMap::new();
        for (number, (name, value)) in (1..).zip(entries) {
            let mut words = value.split(',').map(str::trim);
            let password = Password::parse(words.next().unwrap_or_default())
                .map_err(|reason| format!("user number {number} {reason}"))?;
            let roles = words.filter(|role| !role.is_empty()).map(str::to_owned).collect();
            let principal = Principal::user(&name);
            users.insert(name, User { principal, roles, password });
        }
        Ok(Users(users))
    }

    pub fn all(&self) -> impl Iterator<Item = &User> {
        self.0.values()
    }

    /// The user with this name, if the password is right.
    pub fn check(&self, name: &str, password: &str) -> Option<&User> {
        self.0.get(name).filter(|user| user.password.is(password))
    }
}

impl Password {
    fn parse(text: &str) -> Result<Password, &'static str> {
        if FOREIGN_HASHES.iter().any(|mark| text.starts_with(mark)) {
            return Err("has a hash that Headwater cannot check: use MD5:, OBF: or plain text");
        }
        if let Some(digits) = text.strip_prefix("MD5:") {
            return match digits.len() == 32 && digits.bytes().all(|one| one.is_ascii_hexdigit()) {
                true => Ok(Password::Md5(digits.to_ascii_lowercase().into())),
                false => Err("needs 32 hexadecimal digits behind MD5:"),
            };
        }
        let plain = match text.strip_prefix("OBF:") {
            Some(digits) => deobfuscate(digits).ok_or("has a damaged password behind OBF:")?,
            None => text.into(),
        };
        match plain.is_empty() {
            true => Err("has no password: write NAME: PASSWORD,ROLE"),
            false => Ok(Password::Plain(plain.into())),
        }
    }

    fn is(&self, shown: &str) -> bool {
        match self {
            Password::Plain(own) => *own == Secret::from(shown),
            Password::Md5(own) => {
                let matches = |bytes: &[u8]| {
                    let digest = u128::from_be_bytes(Md5::digest(bytes).into());
                    *own == Secret::from(format!("{digest:032x}"))
                };
                // Jetty hashes Latin-1, and `md5sum` hashes UTF-8.
                let latin_1: Result<Vec<u8>, _> = shown.chars().map(u8::try_from).collect();
                matches(shown.as_bytes()) || latin_1.is_ok_and(|bytes| matches(&bytes))
            }
        }
    }
}

/// Four digits of base 36 hold one byte, mixed with its mirror image in the password. `U` marks an unmixed byte.
fn deobfuscate(mut digits: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while !digits.is_empty() {
        let unmixed = digits.strip_prefix('U');
        let (group, rest) = unmixed.unwrap_or(digits).split_at_checked(4)?;
        let number = u32::from_str_radix(group, 36).ok()?;
        let (high, low) = (number / 256, number % 256);
        let byte = if unmixed.is_some() { high } else { (high + low).checked_sub(254)? / 2 };
        bytes.push(u8::try_from(byte).ok()?);
        digits = rest;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(value: &str) -> Result<Users, String> {
        Users::parse(vec![("alice".to_owned(), value.to_owned())])
    }

    #[test]
    fn every_form_of_a_password_is_checked() {
        for form in [
            "password",
            "OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v",
            "MD5:5F4DCC3B5AA765D61D8327DEB882CF99",
        ] {
            let users = users(&format!("{form} , admin,user ")).unwrap();
            assert_eq!(users.check("alice", "password").unwrap().roles, ["admin", "user"]);
            assert!(users.check("alice", "passwor").is_none());
            assert!(users.check("bob", "password").is_none());
            assert_eq!(users.check("alice", form).is_some(), form == "password");
            assert!(!format!("{users:?}").contains(&format!("{form:?}")));
        }
    }

    #[test]
    fn a_password_that_cannot_be_checked_is_refused_and_not_quoted() {
        for form in ["", ",admin", "OBF:", "OBF:1v2", "OBF:éé0", "MD5:1v2", "CRYPT:1v2", "$2y$1v2"]
        {
            let error = users(form).unwrap_err();
            assert!(error.starts_with("user number 1 ") && !error.contains("1v2"), "{error}");
        }
    }
}
