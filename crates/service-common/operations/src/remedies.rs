//! The step that helps after each error, in the words of the command line.

use crate::Error;
use crate::elect::unclean_commands;

impl Error {
    /// The step that may help, if one is known.
    pub fn remedy(&self) -> Option<String> {
        let text = match self {
            Error::Admin(error) => error.remedy()?,
            Error::NoRoom { .. } => {
                "add a broker or disk space, delete records, or move fewer partitions at once"
            }
            Error::NoIdDeletion => "an id expires after transactional.id.expiration.ms",
            Error::IdDeletionNeedsUpgrade => {
                "`headwater feature list` shows the level of headwater.version"
            }
            Error::TransactionalIdInUse(_) => "stop its producer, and give a shorter --idle",
            Error::NoBalancer => "`headwater partition reassign --balance` balances on request",
            Error::NoSuchNode(_) | Error::NoSuchRack(_) => {
                "`headwater cluster describe --fenced` lists the brokers"
            }
            Error::TooFewBrokers { found: 0, .. } => "add a broker, or end a maintenance",
            Error::TooFewBrokers { partition, found, .. } => &format!(
                "end a maintenance, add a broker, or see the plan for fewer replicas: `headwater partition reassign {} --replication-factor {found}`",
                partition.topic
            ),
            Error::EmptyWinner { empty, .. } => {
                &format!("stop broker {empty}, run the command again, and start the broker")
            }
            Error::Compacted(_) => {
                "set cleanup.policy=compact,delete and retention.ms=-1 for the deletion, or produce tombstones; a topic with deletion.protection is refused too"
            }
            Error::Protected(topic) => &format!(
                "run `headwater config alter --topic {topic} --set deletion.protection=false` first, unless `headwater rule list` shows a rule for it"
            ),
            Error::NothingMoves => {
                "give --throttle to `headwater partition reassign` or `headwater cluster drain`"
            }
            Error::HoldsReplicas { broker, stranded, .. } if !stranded.is_empty() => &format!(
                "some have no leader to copy from. If broker {broker} is lost for good, run \
             `headwater cluster drain {broker} --execute --no-wait`, and then give up the records that only it had: {}",
                unclean_commands(stranded)
            ),
            Error::HoldsReplicas { broker, .. } => {
                &format!("`headwater cluster drain {broker}` moves them away")
            }
            Error::HiddenReplicas { .. } => {
                "it needs DESCRIBE on all its topics: `headwater acl add PRINCIPAL describe topic '*'`"
            }
            Error::HiddenPartitions(_) => {
                "name your topics, or get DESCRIBE on all: `headwater acl add PRINCIPAL describe topic '*'`"
            }
            Error::BrokerRuns(id) => {
                &format!("stop it once `headwater cluster health --before-stop {id}` agrees")
            }
            Error::VoterRuns(id) => {
                &format!("stop it first, or run `headwater quorum remove {id}`")
            }
            Error::StalePlan => "run the command again",
            Error::SeparateClusters(_) => "name the servers of one cluster with --bootstrap-server",
            Error::NoSuchTransactionalId(_) => "`headwater transaction list` shows the ids",
            Error::NoSuchGroup(_) | Error::NoOffsets(_) => {
                "`headwater group list` shows the groups; --topic names topics to begin with"
            }
            Error::GroupHasMembers { .. } => "stop its members first",
            Error::ApplicationRuns(_) => {
                "stop all instances, and wait until their sessions have ended; `headwater group members GROUP` shows them"
            }
            Error::AmbiguousTopic { candidates, .. } => &format!(
                "give --keep-internal-topics, or name each topic to delete with --internal-topic; the candidates are {}",
                candidates.join(",")
            ),
            Error::UnsteadyCoordinator(_) => "try again when `headwater cluster health` is content",
            Error::ProducerMayLive(_) => "if you may describe all transactional ids, give --force",
            Error::NoSuchMirror(_) => "`headwater mirror list` shows the mirrors",
            Error::NotMirrored { mirror, .. } => {
                &format!("`headwater mirror describe {mirror}` shows its topics")
            }
            Error::NoTieredStorage => "use a cluster of Headwater's brokers",
            Error::NotTiered(_) => "`headwater tier status` shows the tiered topics",
            Error::NotResumed(_) => {
                "fix the cause that `headwater tier status` shows, and repeat the command"
            }
            Error::NotStored(_) => "`headwater tier restore` shows the stored topics",
            Error::SeveralStored(_) => "name one of them as NAME/TIER_ID",
            Error::NameInUse(_) => "delete that topic first, or restore into another cluster",
            Error::ForeignStore(_) => "if that cluster is gone for good, give --take-over",
            Error::StoreInUse(_) => {
                "to rehearse a restore, use `headwater drill`. Otherwise stop that cluster first, or give --force, \
                 which stops the writes to its tiered topics"
            }
            Error::IncompleteRestore(_) => "solve that, or give --partial to restore all else",
            _ => return None,
        };
        Some(text.to_owned())
    }
}
