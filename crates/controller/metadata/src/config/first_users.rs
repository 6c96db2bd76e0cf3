//! The SCRAM users that a new cluster begins with: `--add-scram` in the syntax of `kafka-storage` (KIP-900).
//!
//! These users are written to the metadata log together with the cluster id. Error messages never quote the input,
//! because it contains a password.

use super::ServerConfig;
use crate::command::Command;
use crate::extension::ScramChange;
use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use headwater_security::Secret;
use headwater_security::sasl::{SCRAM_ITERATIONS, ScramCredential, ScramHash};
use std::collections::BTreeMap;
use std::str::FromStr;

/// The maximum length of one user's definition, so that the user's metadata record stays within the record size limit.
const TEXT_BYTES_MAX: usize = 8192;

/// The file's first line, which includes the format version. An encoded [`Command::AlterScram`] follows.
const FILE_HEADER: &[u8] = b"headwater first users 1\n";

const EXPECTED: &str =
    "expected SCRAM-SHA-256=[name=NAME,password=PASSWORD], or the same with SCRAM-SHA-512";

/// An initial SCRAM user, parsed from one `--add-scram` argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstUser {
    name: String,
    hash: ScramHash,
    iterations: u32,
    salt: Option<Vec<u8>>,
    password: Password,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Password {
    Plain(Secret),
    Salted(Secret),
}

impl FromStr for FirstUser {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > TEXT_BYTES_MAX {
            return Err("the argument is too long");
        }
        let (mechanism, list) = text.trim().split_once("=[").ok_or(EXPECTED)?;
        let hash = ScramHash::from_name(mechanism).ok_or(EXPECTED)?;
        let mut fields = BTreeMap::new();
        for field in list.strip_suffix(']').ok_or(EXPECTED)?.split(',') {
            let (key, value) = field
                .split_once('=')
                .ok_or("each field is KEY=VALUE, and no value may hold a comma")?;
            let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            let value = unquoted.unwrap_or(value);
            if value.is_empty() || fields.insert(key.trim(), value).is_some() {
                return Err("a field is empty, or is given twice");
            }
        }
        let [name, password, salted, salt, iterations] =
            ["name", "password", "saltedpassword", "salt", "iterations"]
                .map(|key| fields.remove(key));
        if !fields.is_empty() {
            return Err("the fields are name, password, saltedpassword, salt and iterations");
        }
        let decode =
            |text| BASE64.decode(text).map_err(|_| "salt and saltedpassword must be base64");
        let password = match (password, salted, salt) {
            (Some(plain), None, _) => Password::Plain(plain.into()),
            (None, Some(salted), Some(_)) => Password::Salted(decode(salted)?.into()),
            _ => return Err("give either password, or saltedpassword with salt"),
        };
        let iterations =
            iterations.map_or(Some(*SCRAM_ITERATIONS.start()), |text| text.parse().ok());
        Ok(Self {
            name: name.ok_or("the name is missing")?.to_owned(),
            hash,
            iterations: iterations
                .filter(|count| SCRAM_ITERATIONS.contains(count))
                .ok_or("iterations must be from 4096 to 16384")?,
            salt: salt.map(decode).transpose()?,
            password,
        })
    }
}

impl FirstUser {
    /// The file in a log directory in which `headwater log format` stores the initial users' SCRAM credentials.
    pub const FILE: &str = "first-users";

    /// Derives the user's SCRAM keys. `random` is the salt, unless the `--add-scram` argument specifies one.
    pub fn derive(&self, random: &[u8]) -> ScramChange {
        let Self { hash, iterations, .. } = *self;
        let salt = self.salt.as_deref().unwrap_or(random);
        let credential = match &self.password {
            Password::Plain(plain) => {
                ScramCredential::from_password(hash, plain.expose(), salt, iterations)
            }
            Password::Salted(salted) => {
                ScramCredential::from_salted(hash, salted.expose(), salt, iterations)
            }
        };
        ScramChange { user: self.name.clone(), hash, credential: Some(credential) }
    }

    pub fn to_file(users: Vec<ScramChange>) -> Vec<u8> {
        [FILE_HEADER, &Command::AlterScram(users).encode()].concat()
    }

    /// Parses the `first-users` file. Returns `None` if it is damaged, or of a newer version.
    pub fn from_file(bytes: &[u8]) -> Option<Vec<ScramChange>> {
        let command = Command::decode(bytes.strip_prefix(FILE_HEADER)?).ok()?;
        let Command::AlterScram(users) = command else {
            return None;
        };
        Some(users)
    }
}

impl ServerConfig {
    /// Parses one `--add-scram` argument, and adds the user that it defines.
    pub fn add_scram(&mut self, text: &str) -> Result<(), String> {
        self.added_users.push(text.parse().map_err(|error| format!("--add-scram: {error}"))?);
        Ok(())
    }

    /// The initial SCRAM users from the environment and the command line, lowest precedence first.
    pub fn first_users(&self) -> Vec<FirstUser> {
        let of_image = self.first_users.iter().map(|((hash, name), password)| FirstUser {
            name: name.clone(),
            hash: *hash,
            iterations: *SCRAM_ITERATIONS.start(),
            salt: None,
            password: Password::Plain(password.clone()),
        });
        of_image.chain(self.added_users.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn derive(fields: &str) -> Result<ScramChange, &'static str> {
        Ok(format!("SCRAM-SHA-512=[{fields}]").parse::<FirstUser>()?.derive(b"salt"))
    }

    #[test]
    fn all_forms_of_a_password_give_the_same_keys() {
        let salted =
            BASE64.encode(ScramHash::Sha512.salted_password(b"a=[b]", b"salt", 4096).expose());
        let plain = derive("name=alice,password=a=[b]").unwrap();
        assert_eq!(derive(r#"name="alice",iterations=4096,password="a=[b]""#).unwrap(), plain);
        assert_eq!(
            derive(&format!(r#"name=alice,salt="c2FsdA==",saltedpassword="{salted}""#)).unwrap(),
            plain
        );
        assert_ne!(derive("name=alice,password=a=[b],salt=AAAA").unwrap(), plain);

        let file = FirstUser::to_file(vec![plain.clone()]);
        assert_eq!(FirstUser::from_file(&file), Some(vec![plain]));
        assert!((0..file.len()).all(|end| FirstUser::from_file(&file[..end]).is_none()));
    }

    #[test]
    fn a_wrong_argument_is_explained() {
        for (fields, words) in [
            ("password=b", "name is missing"),
            ("name=a", "either"),
            ("name=a,saltedpassword=AAAA", "with salt"),
            ("name=a,password=", "empty"),
            ("name=a,password=b,c", "comma"),
            ("name=a,pasword=b", "the fields are"),
            ("name=a,password=b,salt=!", "base64"),
            ("name=a,password=b,iterations=4095", "from 4096"),
            ("name=a,password=b,iterations=16385", "from 4096"),
            (&"a".repeat(TEXT_BYTES_MAX), "too long"),
        ] {
            assert!(derive(fields).unwrap_err().contains(words), "{fields}");
        }
    }

    proptest! {
        #[test]
        fn no_result_shows_the_password(more in r#"(,(name|salt|iterations|.)=?["=\]aé0-9]{0,5}){0,3}"#) {
            let parsed = format!("SCRAM-SHA-256=[password=hunter2{more}]").parse::<FirstUser>();
            let shown = format!("{parsed:?}");
            prop_assert!(!shown.contains("hunter2"));
        }
    }
}
