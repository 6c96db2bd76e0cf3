//! `/config` and `/mode`, for a subject or a context.

use super::{Call, Outcome, answer, check_name, check_rules, described, subject_not_found, write};
use crate::error::{Code, Lack, Refusal};
use crate::store::{Config, Key, Mode, POLICIES, Record, Subject};
use headwater_http::Operation;
use headwater_schemas::Compatibility;
use headwater_settings::full_name;
use serde_json::{Map, Value, json};

const LEVEL: &str = "compatibilityLevel";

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
        // A request says `compatibility` where an answer says `compatibilityLevel`. Clients send both.
        if let Some(level) = sent.remove("compatibility")
            && !(level.is_null() && sent.contains_key(LEVEL))
        {
            sent.insert(LEVEL.to_owned(), level);
        }
        sent.retain(|name, _| Config::NAMES.contains(&name.as_str()));
        if sent.is_empty() {
            return Err(Code::InvalidCompatibility
                .because("The request sets nothing. Name a level as `compatibility`."));
        }
        self.admit_contract(&sent)?;
        let old = self.store.own_config(scope).cloned().unwrap_or_default();
        let mut kept = old.clone();
        sent.keys().for_each(|name| kept.clear(name));
        sent.retain(|_, value| !value.is_null());
        for name in ["normalize", "validateFields", "validateNewSchemas", "validateRules"] {
            if let Some(on) = sent.get(name).and_then(|it| it.as_str()?.parse::<bool>().ok()) {
                sent.insert(name.to_owned(), on.into());
            }
        }
        if let Some(policy) = sent.get_mut("compatibilityPolicy") {
            let name = policy.as_str().unwrap_or_default().to_ascii_uppercase();
            if !POLICIES.contains(&name.as_str()) {
                return Err(Code::InvalidCompatibility
                    .because("The compatibilityPolicy must be STRICT or LENIENT."));
            }
            *policy = name.into();
        }
        let level = sent.remove(LEVEL).map(|name| {
            let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
            name.parse::<Compatibility>().map_err(|error| Code::InvalidCompatibility.because(error))
        });
        let level = level.transpose()?;
        let new: Config = serde_json::from_value(Value::Object(sent)).map_err(|error| {
            Code::BadRequest.because(format_args!("The config is wrong: {error}."))
        })?;
        for (rules, before) in [
            (&new.default_rule_set, &old.default_rule_set),
            (&new.override_rule_set, &old.override_rule_set),
        ] {
            check_rules(rules.as_ref().filter(|_| rules != before))?;
        }
        self.writable(scope)?;
        let mut echo = json!(new);
        if let (Some(members), Some(level)) = (echo.as_object_mut(), level) {
            members.insert("compatibility".to_owned(), json!(level));
        }
        // An alias lets its readers read the target, and redirects the changes of administrators and services.
        if let Some(target) = new.alias_target(scope).filter(|_| new.alias != old.alias) {
            self.need_to_alter_the_registry("An alias affects another subject")?;
            self.need(Operation::Describe, &target)?;
        }
        let config = Config { compatibility_level: level, ..new }.or(&kept);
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
        if sent.get("mode").is_some_and(Value::is_null) {
            self.check_mode_is_mutable()?;
            return write(vec![Record::Tombstone(Key::Mode(scope.clone()))], json!({"mode": null}));
        }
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
                let reason =
                    "IMPORT without force=true needs DELETE to remove soft-deleted versions";
                self.need_below(scope, Operation::Delete, subject, reason)?;
            }
            records = self.erase(&removed)?;
        }
        records.push(Record::Mode(scope.clone(), mode));
        write(records, json!({"mode": mode}))
    }

    pub(super) fn delete_mode(self, scope: &Subject) -> Outcome {
        let is_recursive = self.request.flag("recursive") && scope.name().is_empty();
        let old = match self.store.own_mode(scope) {
            Some(mode) => mode,
            None if *scope == Subject::default() || is_recursive => self.store.mode(scope),
            None => return Err(subject_not_found(scope)),
        };
        self.check_mode_is_mutable()?;
        let mut records = vec![Record::Tombstone(Key::Mode(scope.clone()))];
        if is_recursive {
            for subject in self.store.subjects_with_mode(scope) {
                let reason = "recursive=true needs ALTER_CONFIGS on each subject that has a mode";
                self.need_below(scope, Operation::AlterConfigs, subject, reason)?;
                records.push(Record::Tombstone(Key::Mode(subject.clone())));
            }
        }
        write(records, json!({"mode": old}))
    }

    /// Checks a permission on a subject that a change of `scope` affects. A denial names no subject that the caller
    /// may not DESCRIBE.
    fn need_below(
        self,
        scope: &Subject,
        operation: Operation,
        subject: &Subject,
        reason: &str,
    ) -> Result<(), Refusal> {
        self.need(operation, subject).map_err(|denial| {
            let is_hidden = subject != scope && !self.describes(subject);
            let lack = denial.lack.map(|it| Lack { is_hidden, ..it });
            Refusal { lack, ..Code::Forbidden.because(reason) }
        })
    }

    fn falls_back(self, scope: &Subject) -> bool {
        *scope == Subject::default() || self.request.flag("defaultToGlobal")
    }

    fn check_mode_is_mutable(self) -> Result<(), Refusal> {
        if self.policy.mode_is_mutable {
            return Ok(());
        }
        Err(Code::NotPermitted.because(format_args!(
            "The mode cannot change, because the registry runs with {}=false.",
            full_name("registry", "mode.mutability")
        )))
    }
}
