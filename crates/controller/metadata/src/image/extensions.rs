//! The part of the image that is built from the records of [`extension`](crate::extension). Of these, a `Delta` reports
//! only changes to tiered topics.

use super::Image;
use super::balancer::Marks;
use super::mirrors::Mirrors;
use super::tiers::Tiers;
use crate::extension::{DelegationToken, QuotaChange, Quotas, Record, ScramChange};
use headwater_security::acl::Acls;
use headwater_security::sasl::{ScramCredential, ScramHash};
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Extensions {
    acls: Acls,
    /// The SCRAM credentials by user name. Each user has at least one.
    users: RedBlackTreeMapSync<String, BTreeMap<ScramHash, ScramCredential>>,
    quotas: Quotas,
    tokens: RedBlackTreeMapSync<String, DelegationToken>,
    pub mirrors: Mirrors,
    pub tiers: Tiers,
    pub balancer: Marks,
}

impl Extensions {
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Acl(acl) => _ = self.acls.insert(acl),
            Record::RemoveAcl(acl) => _ = self.acls.remove(&acl),
            Record::Scram(ScramChange { user, hash, credential }) => {
                let mut credentials = self.users.get(&user).cloned().unwrap_or_default();
                match credential {
                    Some(credential) => credentials.insert(hash, credential),
                    None => credentials.remove(&hash),
                };
                if credentials.is_empty() {
                    self.users.remove_mut(&user);
                } else {
                    self.users.insert_mut(user, credentials);
                }
            }
            Record::Quota(change) => self.quotas.apply(change),
            Record::Token(token) => self.tokens.insert_mut(token.id.clone(), token),
            Record::RemoveToken(id) => _ = self.tokens.remove_mut(&id),
            Record::Mirror(mirror) => self.mirrors.all.insert_mut(mirror.name.clone(), mirror),
            Record::RemoveMirror(name) => self.mirrors.remove(&name),
            Record::MirrorTopic(topic) => self.mirrors.topics.insert_mut(topic.name.clone(), topic),
            Record::RemoveMirrorTopic(name) => _ = self.mirrors.topics.remove_mut(&name),
            Record::MirrorMark { mirror, key, is_set } => self.mirrors.mark(mirror, key, is_set),
            Record::EarlyProducerIds(end) => self.mirrors.early_producer_ids_end = end,
            Record::Cut(cut) => self.mirrors.add_cut(cut),
            Record::TierTopic(topic) => {
                self.tiers.topics.insert_mut(topic.topic_id, Arc::new(topic))
            }
            Record::RemoveTierTopic(id) => self.tiers.remove_topic(id),
            Record::TierStore(store) => self.tiers.store = Some(store),
            Record::TierPartition(key, one) => self.tiers.partitions.insert_mut(key, one),
            Record::TierDeletion(one) => self.tiers.deletions.insert_mut(one.tier_id, one),
            Record::RemoveTierDeletion(id) => _ = self.tiers.deletions.remove_mut(&id),
            Record::MoveMark { partition, is_set } => self.balancer.mark_move(partition, is_set),
            Record::Placement { partition, replicas } => self.balancer.place(partition, replicas),
            Record::GrowthMark { topic, is_set } => self.balancer.mark_growth(topic, is_set),
            Record::Pins { topic, partitions, is_set } => {
                self.balancer.pin(topic, partitions, is_set)
            }
        }
    }

    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let Self { acls, users, quotas, tokens, mirrors, tiers, balancer } = self;
        let users = users.iter().flat_map(|(user, credentials)| {
            credentials.iter().map(|(&hash, one)| {
                Record::Scram(ScramChange {
                    user: user.clone(),
                    hash,
                    credential: Some(one.clone()),
                })
            })
        });
        let quotas = quotas.iter().map(|(entity, values)| {
            let values = values.iter().map(|(&key, &value)| (key, Some(value))).collect();
            Record::Quota(QuotaChange { entity: entity.clone(), values })
        });
        let tokens = tokens.values().cloned().map(Record::Token);
        acls.iter()
            .cloned()
            .map(Record::Acl)
            .chain(users)
            .chain(quotas)
            .chain(tokens)
            .chain(mirrors.to_records())
            .chain(tiers.to_records())
            .chain(balancer.to_records())
    }
}

impl Image {
    pub fn acls(&self) -> &Acls {
        &self.extensions.acls
    }

    pub fn scram(&self, hash: ScramHash, user: &str) -> Option<&ScramCredential> {
        self.extensions.users.get(user)?.get(&hash)
    }

    /// The users that have SCRAM credentials, sorted by name.
    pub fn scram_users(&self) -> impl ExactSizeIterator<Item = &str> {
        self.extensions.users.keys().map(String::as_str)
    }

    /// Whether both images are sure to have the same users and delegation tokens. It takes constant time.
    pub fn shares_credentials_with(&self, other: &Image) -> bool {
        let (own, other) = (&self.extensions, &other.extensions);
        own.users.ptr_eq(&other.users) && own.tokens.ptr_eq(&other.tokens)
    }

    pub fn quotas(&self) -> &Quotas {
        &self.extensions.quotas
    }

    /// Looks up a delegation token by id. It may have expired.
    pub fn delegation_token(&self, id: &str) -> Option<&DelegationToken> {
        self.extensions.tokens.get(id)
    }

    /// All delegation tokens, sorted by id. Some may have expired.
    pub fn delegation_tokens(&self) -> impl ExactSizeIterator<Item = &DelegationToken> {
        self.extensions.tokens.values()
    }
}
