//! Lists the stored entries that take no effect, each with the command that repairs it.
//!
//! A repair removes an entry, and the text names the right spelling. To apply that spelling could delete records or
//! open a topic, so it is the operator's decision.

use super::lists::{LISTS, ineffective_items};
use super::{check_config, check_entity, has_user, patterns};
use crate::config::ServerConfig;
use crate::extension::MirrorState;
use crate::image::{ConfigResource, ConfigResourceKind, Image};
use headwater_security::acl::effect::{self, NoEffect, quoted, word};
use headwater_security::acl::{Acl, PatternType, Permission, ResourceType, WILDCARD};

/// The list has at most so many entries of each sort. Further ones appear when these are repaired.
const ENTRIES_MAX: usize = 50;

/// A stored entry that takes no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// The entry, the reason and the right spelling.
    pub subject: String,
    /// The command that repairs it. Empty for a setting in a node's file.
    pub repair: String,
    /// The resource that the texts name. A client that may not describe it must not see them. The topic `*`
    /// stands for texts that may name any topic.
    pub resource: Option<(ResourceType, String)>,
}

/// The entries of the whole cluster, and those of the broker with the settings `server`.
pub fn stored_entries(server: &ServerConfig, image: &Image) -> Vec<StoredEntry> {
    let mut all = Vec::new();
    // Without an authorizer, a broker can neither list nor remove ACLs.
    if server.setting("authorizer.class.name").is_some_and(|class| !class.is_empty()) {
        all.extend(image.acls().iter().filter_map(|acl| of_acl(image, acl)).take(ENTRIES_MAX));
    }
    for mut entries in
        [users(image), quotas(image), configs(server, image), mirrors(image), file(server, image)]
    {
        entries.truncate(ENTRIES_MAX);
        all.append(&mut entries);
    }
    all
}

/// A text as one word of a POSIX shell.
pub fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "/._-:=@,".contains(c));
    match is_plain && !text.is_empty() {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn entry(what: &str, why: &NoEffect, repair: String) -> StoredEntry {
    StoredEntry { subject: format!("{what} ({})", why.with_remedy()), repair, resource: None }
}

fn any_topic() -> Option<(ResourceType, String)> {
    Some((ResourceType::Topic, WILDCARD.to_owned()))
}

/// With `=`, a value may begin with a hyphen.
fn option(name: &str, value: &str) -> String {
    format!(" --{name}={}", shell_word(value))
}

fn arguments(words: &[&str]) -> String {
    let end_of_options = if words.iter().any(|it| it.starts_with('-')) { " --" } else { "" };
    let words = Vec::from_iter(words.iter().map(|it| shell_word(it)));
    format!("{end_of_options} {}", words.join(" "))
}

fn of_acl(image: &Image, acl: &Acl) -> Option<StoredEntry> {
    let why = effect::check_acl(acl, |user| has_user(image, user)).err()?;
    let (resource, mut repair) = (acl.resource(), "headwater acl remove".to_owned());
    if acl.permission() == Permission::Deny {
        repair += " --deny";
    }
    if resource.pattern == PatternType::Prefixed {
        repair += " --prefix";
    }
    if acl.host() != WILDCARD {
        repair += &option("host", acl.host());
    }
    let (operation, kind) = (word(acl.operation()), word(resource.kind));
    repair += &arguments(&[acl.principal(), &operation, &kind, resource.name]);
    let is_named = matches!(resource.kind, ResourceType::Topic | ResourceType::Group);
    let resource = is_named.then(|| (resource.kind, resource.name.to_owned()));
    Some(StoredEntry { resource, ..entry(&format!("ACL {acl}"), &why, repair) })
}

fn users(image: &Image) -> Vec<StoredEntry> {
    let of_user = |user: &str| {
        let why = effect::check_new_user(user).err()?;
        let repair = format!("headwater user delete{}", arguments(&[user]));
        Some(entry(&format!("user {}", quoted(user)), &why, repair))
    };
    image.scram_users().filter_map(of_user).take(ENTRIES_MAX).collect()
}

fn quotas(image: &Image) -> Vec<StoredEntry> {
    let mut all = Vec::new();
    for (entity, values) in image.quotas().iter() {
        let Err(why) = check_entity(image, entity) else { continue };
        let mut clients = String::new();
        for (kind, name) in
            [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)]
        {
            match name.as_deref() {
                Some("") => clients += &format!(" --default-{kind}"),
                Some(name) => clients += &option(kind, name),
                None => {}
            }
        }
        let removals = Vec::from_iter(values.keys().map(|key| format!("{}=none", key.name())));
        let repair = format!("headwater quota set{clients} {}", removals.join(" "));
        all.push(entry(&format!("quota for{clients}"), &why, repair));
    }
    all
}

fn configs(server: &ServerConfig, image: &Image) -> Vec<StoredEntry> {
    let (mut all, own) = (Vec::new(), ConfigResource::broker(server.node_id));
    for (resource, configs) in image.config_resources() {
        let name = &*resource.name;
        let (owner, whose) = match resource.kind {
            ConfigResourceKind::Broker if name.is_empty() => {
                ("the cluster".to_owned(), " --cluster".to_owned())
            }
            ConfigResourceKind::Broker if *resource == own => {
                (format!("broker {name}"), option("broker", name))
            }
            ConfigResourceKind::Group => (format!("group {}", quoted(name)), option("group", name)),
            ConfigResourceKind::ClientMetrics => {
                let mut checks = configs
                    .iter()
                    .map(|(key, value)| check_config(server, image, resource, (key, value)));
                if let Some(why) = checks.find_map(Result::err) {
                    let repair = format!(
                        "kafka-client-metrics --bootstrap-server HOST:PORT --delete{}",
                        option("name", name)
                    );
                    all.push(entry(&format!("subscription {}", quoted(name)), &why, repair));
                }
                continue;
            }
            // Only that broker knows its listeners.
            ConfigResourceKind::Broker | ConfigResourceKind::Topic => continue,
        };
        let mut add = |key: &str, why: &NoEffect, change: String| {
            let what = format!("config {} of {owner}", quoted(key));
            let repair = format!("headwater config alter{whose}{change}");
            let resource = match resource.kind {
                ConfigResourceKind::Group => Some((ResourceType::Group, name.to_owned())),
                _ if LISTS.contains(&key) => any_topic(),
                _ => None,
            };
            all.push(StoredEntry { resource, ..entry(&what, why, repair) });
        };
        for (key, value) in configs.iter() {
            if let Err(why) = check_config(server, image, resource, (key, value)) {
                add(key, &why, option("delete", key));
                continue;
            }
            for item in ineffective_items(key, value) {
                add(key, &item.why, option(item.repair.0, &format!("{key}={}", item.repair.1)));
            }
        }
    }
    all
}

fn mirrors(image: &Image) -> Vec<StoredEntry> {
    let mut all = Vec::new();
    for mirror in image.mirrors().filter(|mirror| mirror.state != MirrorState::Stopped) {
        for (name, list) in &mirror.settings.0 {
            let Some(right) = patterns::corrected(name, list) else { continue };
            let change = option("config", &format!("{name}={right}"));
            let repair = format!("headwater mirror alter{change}{}", arguments(&[&mirror.name]));
            let (what, why) =
                (format!("mirror {}", mirror.name), patterns::explained(name, &right));
            all.push(StoredEntry { resource: any_topic(), ..entry(&what, &why, repair) });
        }
    }
    all
}

/// The names and patterns in the values of the node's own settings.
fn file(server: &ServerConfig, image: &Image) -> Vec<StoredEntry> {
    let text = |name: &str| server.setting(name).unwrap_or_default();
    let mut found = Vec::new();
    for name in LISTS {
        found.extend(ineffective_items(name, &text(name)).into_iter().map(|item| (name, item.why)));
    }
    for principal in text("super.users").split(';').map(str::trim).filter(|it| !it.is_empty()) {
        let checked = effect::check_principal(principal, |user| has_user(image, user));
        found.extend(checked.err().map(|why| ("super.users", why)));
    }
    let of_setting = |(name, why): (&str, NoEffect)| {
        let what = format!("{name} in the settings of node {}", server.node_id);
        StoredEntry { resource: any_topic(), ..entry(&what, &why, String::new()) }
    };
    found.into_iter().map(of_setting).collect()
}
