//! `headwater schema check-migration`: lists what Headwater's registry would not take over from a running one.
//!
//! It sends only GET requests.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, counted, printable};
use crate::progress::Progress;
use headwater_registry_client::{
    Config, Deleted, Mode, Registered, RegistryClient, RegistryError, Version,
};
use serde::Serialize;
use serde_json::Value;

/// The members of a config that have an effect in Headwater's registry, beside the level.
const MEMBERS: [&str; 11] = [
    "alias",
    "compatibilityGroup",
    POLICY,
    "defaultMetadata",
    "defaultRuleSet",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
];
const POLICY: &str = "compatibilityPolicy";
const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];

/// A version must fit into one record. This is a topic's default limit, less the key and the other members.
const DEFINITION_BYTES_MAX: usize = (1 << 20) - 1_024;

#[derive(Default, Serialize)]
struct Report {
    subjects: usize,
    versions: usize,
    findings: Vec<Finding>,
    /// The things that the check cannot see.
    notes: Vec<String>,
}

#[derive(Serialize)]
struct Finding {
    kind: Kind,
    /// `None` stands for the whole registry.
    subject: Option<String>,
    version: Option<i32>,
    reason: String,
    fix: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    UnreadableSchema,
    TooLarge,
    OtherGuid,
    SensitiveMetadata,
    UnsupportedConfig,
    UnsupportedMode,
    Exporters,
    EncryptionKeys,
    Associations,
    Unchecked,
}

impl Kind {
    fn fix(self) -> &'static str {
        match self {
            Self::UnreadableSchema => {
                "if no record needs the version, delete it permanently; otherwise keep the old registry for it"
            }
            Self::TooLarge => {
                "move on the same topic, or raise max.message.bytes of the new registry's topic before the import"
            }
            Self::OtherGuid => "if records name the schema in a header, move on the same topic",
            Self::SensitiveMetadata => {
                "on the same topic, give Headwater the old metadata.encoder.secret as metadata.encoder.old.secret. \
                 An export has these properties as plain text, and an import stores them so"
            }
            Self::UnsupportedConfig => "remove it from the config",
            Self::UnsupportedMode => "set the mode READWRITE or READONLY",
            Self::Exporters => {
                "delete them, and copy schemas with `headwater schema export` and `import`"
            }
            Self::EncryptionKeys => {
                "keep Confluent's registry for the clients that encrypt or decrypt"
            }
            Self::Associations => {
                "give the clients a subject name strategy that needs no association"
            }
            Self::Unchecked => "repeat the check with a login that may read it",
        }
    }
}

type Outcome<T = ()> = Result<T, RegistryError>;

pub async fn check(registry: &RegistryClient, format: Format) -> Result<(), Failures> {
    let report = Report::of(registry).await?;
    let failure = (!report.findings.is_empty()).then(|| {
        Failure::failed(format!("the check has {}", counted(report.findings.len(), "finding")))
    });
    conclude(format, Vec::from_iter(failure), &report, |report, out| {
        for Finding { subject, version, reason, fix, .. } in &report.findings {
            let owner = subject.as_deref().unwrap_or("the registry");
            let version = version.map(|it| format!(", version {it}")).unwrap_or_default();
            writeln!(out, "{}\n  fix: {fix}", printable(&format!("{owner}{version}: {reason}")))?;
        }
        report.notes.iter().try_for_each(|note| writeln!(out, "note: {note}"))?;
        let verdict = if report.findings.is_empty() { "; all of them carry over" } else { "" };
        let (versions, subjects) =
            (counted(report.versions, "version"), counted(report.subjects, "subject"));
        writeln!(out, "checked {versions} of {subjects}{verdict}")
    })
}

impl Report {
    async fn of(registry: &RegistryClient) -> Outcome<Self> {
        let (others, subjects, notes) = registry.scopes().await?;
        let mut report = Self { subjects: subjects.len(), notes, ..Self::default() };
        report.check_list(registry, Kind::Exporters, None, &["exporters"], "exporter").await?;
        let keys = ["dek-registry", "v1", "keks"];
        report
            .check_list(registry, Kind::EncryptionKeys, None, &keys, "key encryption key")
            .await?;
        report.check_settings(registry, None).await?;
        for name in &others {
            report.check_settings(registry, Some(name)).await?;
        }
        let (mut progress, mut lists_associations) = (Progress::subjects("checking"), true);
        for (done, subject) in subjects.iter().enumerate() {
            report.check_settings(registry, Some(subject)).await?;
            report.check_versions(registry, subject).await?;
            if lists_associations {
                let path = ["associations", "subjects", subject.as_str()];
                lists_associations = report
                    .check_list(registry, Kind::Associations, Some(subject), &path, "association")
                    .await?;
            }
            progress(done + 1, subjects.len());
        }
        Ok(report)
    }

    fn add(&mut self, kind: Kind, subject: Option<&str>, version: Option<i32>, reason: String) {
        let subject = subject.map(str::to_owned);
        self.findings.push(Finding { kind, subject, version, reason, fix: kind.fix() });
    }

    /// Reports the items of a feature that Headwater lacks. Returns whether the registry has listed them.
    async fn check_list(
        &mut self,
        registry: &RegistryClient,
        kind: Kind,
        subject: Option<&str>,
        path: &[&str],
        noun: &str,
    ) -> Outcome<bool> {
        match registry.list_at(path).await {
            Ok(Some(items)) => {
                if !items.is_empty() {
                    let reason =
                        format!("it has {}, and Headwater has none", counted(items.len(), noun));
                    self.add(kind, subject, None, reason);
                }
                Ok(true)
            }
            Ok(None) | Err(RegistryError::Answer { .. }) => Ok(false),
            Err(error @ RegistryError::Refused { status: 401 | 403, .. }) => {
                self.add(
                    Kind::Unchecked,
                    None,
                    None,
                    format!("its {noun}s cannot be listed: {error}"),
                );
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    async fn check_settings(&mut self, registry: &RegistryClient, name: Option<&str>) -> Outcome {
        match registry.config(name).await {
            Ok(config) => {
                for reason in config.iter().flat_map(unsupported) {
                    self.add(Kind::UnsupportedConfig, name, None, reason);
                }
            }
            Err(error) => self.add_failure(Kind::UnsupportedConfig, name, None, error)?,
        }
        match registry.mode(name).await {
            Ok(Some(Mode::Forward)) => {
                self.add(Kind::UnsupportedMode, name, None, "Headwater has no mode FORWARD".into());
            }
            Ok(_) => {}
            Err(error) => self.add_failure(Kind::UnsupportedMode, name, None, error)?,
        }
        Ok(())
    }

    async fn check_versions(&mut self, registry: &RegistryClient, subject: &str) -> Outcome {
        let numbers = match registry.versions(subject, Deleted::Included).await {
            // It was deleted meanwhile.
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => {
                return self.add_failure(Kind::UnreadableSchema, Some(subject), None, error);
            }
            Ok(numbers) => numbers,
        };
        let mut has_sensitive = false;
        for number in numbers {
            self.versions += 1;
            let checked =
                match registry.version(subject, Version::Number(number), Deleted::Included).await {
                    Ok(found) => {
                        let names =
                            found.definition.metadata.as_ref().and_then(|it| it.get("sensitive"));
                        has_sensitive |=
                            names.and_then(Value::as_array).is_some_and(|it| !it.is_empty());
                        self.check_version(registry, subject, &found).await
                    }
                    Err(error) => Err(error),
                };
            if let Err(error) = checked {
                self.add_failure(Kind::UnreadableSchema, Some(subject), Some(number), error)?;
            }
        }
        if has_sensitive {
            let reason =
                "it has sensitive metadata, which Confluent's registry may store encrypted";
            self.add(Kind::SensitiveMetadata, Some(subject), None, reason.into());
        }
        Ok(())
    }

    async fn check_version(
        &mut self,
        registry: &RegistryClient,
        subject: &str,
        Registered { version, guid, definition, .. }: &Registered,
    ) -> Outcome {
        let bytes = serde_json::to_vec(definition).map_or(0, |json| json.len());
        if bytes > DEFINITION_BYTES_MAX {
            let reason = format!("its {bytes} bytes do not fit into a record of the default size");
            self.add(Kind::TooLarge, Some(subject), Some(*version), reason);
        }
        let parsed = registry.parse(subject, definition).await?;
        // The GUID is a hash of the stored text.
        if let Some(guid) = guid.as_ref().filter(|_| parsed.canonical() != definition.schema) {
            let reason = format!(
                "an import stores its text in another spelling, and so loses the GUID {guid}"
            );
            self.add(Kind::OtherGuid, Some(subject), Some(*version), reason);
        }
        Ok(())
    }

    /// An answer that Headwater cannot use is a finding. A failure of the registry ends the check.
    fn add_failure(
        &mut self,
        kind: Kind,
        subject: Option<&str>,
        version: Option<i32>,
        error: RegistryError,
    ) -> Outcome {
        let (kind, reason) = match error {
            RegistryError::Refused { status: 403, .. } => (Kind::Unchecked, error.to_string()),
            RegistryError::Refused { status: 404 | 422, .. } => (kind, error.to_string()),
            RegistryError::Schema(reason) | RegistryError::Answer { reason, .. } => {
                (kind, format!("Headwater cannot read it: {reason}"))
            }
            other => return Err(other),
        };
        self.add(kind, subject, version, reason);
        Ok(())
    }
}

fn unsupported(config: &Config) -> Vec<String> {
    let unknown = config.others.keys().filter(|name| !MEMBERS.contains(&name.as_str()));
    let mut reasons =
        Vec::from_iter(unknown.map(|name| format!("{name} has no effect in Headwater")));
    if let Some(policy) = config.others.get(POLICY).and_then(Value::as_str)
        && !POLICIES.iter().any(|known| known.eq_ignore_ascii_case(policy))
    {
        reasons.push(format!("Headwater has no {POLICY} {policy}"));
    }
    reasons
}
