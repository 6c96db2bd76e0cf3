//! `/config` and `/mode`, for a subject or a context.

use super::{Call, Outcome, answer, check_name, described, subject_not_found, write};
use crate::error::{Code, Lack, Refusal};
use crate::store::{Config, Key, Mode, Record, Subject};
use headwater_http::internal::Operation;
use headwater_schemas::Compatibility;
use serde_json::{Map, Value, json};

impl Call<'_> {
    pub(super) fn get_config(self, scope: &Subject) -> Outcome {
        match self.store.own_config(scope) {
            _ if self.falls_back(scope) => answer(self.config(scope)),
            Some(own) => {
                let compatibility_level = self.config(scope).compatibility_level;
                answer(Config { compatibility_level, ..own.clone() })
            }
            None => Err(Code::NoSubjectConfig
                .because(format_args!("{} has no config of its own.", described(scope)))),
        }
    }

    pub(super) fn set_config(self, scope: &Subject) -> Outcome {
        check_name(scope)?;
        let mut sent: Map<String, Value> = self.request.json()?;
        sent.retain(|_, value| !value.is_null());
        for name in ["normalize", "validateFields", "validateRules"] {
            if let Some(on) = sent.get(name).and_then(|it| it.as_str()?.parse::<bool>().ok()) {
                sent.insert(name.to_owned(), on.into());
            }
        }
        if sent.get("compatibilityPolicy").is_some_and(|policy| policy != "STRICT") {
            return Err(
                Code::InvalidCompatibility.because("The only compatibilityPolicy is STRICT.")
            );
        }
        // A request says `compatibility` where an answer says `compatibilityLevel`. Clients send both.
        let named = sent.remove("compatibilityLevel");
        let level = sent.remove("compatibility").or(named).map(|name| {
            let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
            name.parse::<Compatibility>().map_err(|error| Code::InvalidCompatibility.because(error))
        });
        let level = level.transpose()?;
        let new: Config = serde_json::from_value(Value::Object(sent)).map_err(|error| {
            Code::BadRequest.because(format_args!("The config is wrong: {error}."))
        })?;
        if level.is_none() && new == Config::default() {
            return Err(Code::InvalidCompatibility
                .because("The request sets nothing. Name a level as `compatibility`."));
        }
        self.writable(scope)?;
        let mut echo = json!(new);
        if let (Some(members), Some(level)) = (echo.as_object_mut(), level) {
            members.insert("compatibility".to_owned(), json!(level));
        }
        let old = self.store.own_config(scope).cloned().unwrap_or_default();
        // An alias lets its readers read the target, and redirects the changes of administrators and services.
        if let Some(target) = new.alias_target(scope).filter(|_| new.alias != old.alias) {
            self.need_to_alter_the_registry("An alias affects another subject")?;
            self.need(Operation::Describe, &target)?;
        }
        let config = Config { compatibility_level: level, ..new }.or(&old);
        write(vec![Record::Config(scope.clone(), Box::new(config))], echo)
    }

    pub(super) fn delete_config(self, scope: &Subject) -> Outcome {
        if self.store.own_config(scope).is_none() && *scope != Subject::default() {
            return Err(subject_not_found(scope));
        }
        self.writable(scope)?;
        let old = self.get_config(scope)?;
        Ok(super::Decision { records: vec![Record::Tombstone(Key::Config(scope.clone()))], ..old })
    }

    pub(super) fn get_mode(self, scope: &Subject) -> Outcome {
        let mode = self.store.mode(scope);
        if self.store.own_mode(scope).is_none()
            && !self.falls_back(scope)
            && mode != Mode::ReadOnlyOverride
        {
            return Err(Code::NoSubjectMode
                .because(format_args!("{} has no mode of its own.", described(scope))));
        }
        answer(json!({"mode": mode}))
    }

    pub(super) fn set_mode(self, scope: &Subject) -> Outcome {
        check_name(scope)?;
        let sent: Map<String, Value> = self.request.json()?;
        let name =
            sent.get("mode").and_then(Value::as_str).unwrap_or_default().to_ascii_uppercase();
        let mode = serde_json::from_value(Value::String(name)).map_err(|_| {
            Code::InvalidMode
                .because("The mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.")
        })?;
        self.check_mode_is_mutable()?;
        let mut records = Vec::new();
        if mode == Mode::Import
            && self.store.mode(scope) != Mode::Import
            && !self.request.flag("force")
        {
            let is_known = |subject: &Subject| subject == scope || self.describes(subject);
            let mut covered = self.store.subjects_in(scope);
            if let Some((subject, _)) =
                covered.find(|(_, versions)| versions.iter().any(|it| !it.deleted))
            {
                let holder = match is_known(subject) {
                    true => format!("'{subject}'"),
                    false => "a subject that you may not DESCRIBE".to_owned(),
                };
                return Err(Code::NotPermitted.because(format_args!(
                    "An import needs an empty place, but {holder} has schemas. Add force=true to import beside them."
                )));
            }
            // As in Confluent's registry, soft-deleted versions make room for the import.
            let removed = self.store.soft_deleted(scope);
            for (subject, _) in &removed {
                self.need(Operation::Delete, subject).map_err(|denial| {
                    let lack = denial.lack.map(|it| Lack { is_hidden: !is_known(subject), ..it });
                    let reason =
                        "IMPORT without force=true needs DELETE to remove soft-deleted versions";
                    Refusal { lack, ..Code::Forbidden.because(reason) }
                })?;
            }
            records = self.erase(&removed)?;
        }
        records.push(Record::Mode(scope.clone(), mode));
        write(records, json!({"mode": mode}))
    }

    pub(super) fn delete_mode(self, scope: &Subject) -> Outcome {
        let old = match self.store.own_mode(scope) {
            Some(mode) => mode,
            None if *scope == Subject::default() => self.store.mode(scope),
            None => return Err(subject_not_found(scope)),
        };
        self.check_mode_is_mutable()?;
        write(vec![Record::Tombstone(Key::Mode(scope.clone()))], json!({"mode": old}))
    }

    fn falls_back(self, scope: &Subject) -> bool {
        *scope == Subject::default() || self.request.flag("defaultToGlobal")
    }

    fn check_mode_is_mutable(self) -> Result<(), Refusal> {
        if self.policy.mode_is_mutable {
            return Ok(());
        }
        Err(Code::NotPermitted.because(
            "The mode cannot change, because the registry runs with mode.mutability=false.",
        ))
    }
}
