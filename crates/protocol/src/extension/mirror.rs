//! The constants in the messages of the `Mirror` API.

/// The values of `MirrorRequest::action`.
pub mod action {
    /// Describes one mirror, or all mirrors if no name is given. Each broker adds the partitions that it leads and its
    /// own findings.
    pub const DESCRIBE: i8 = 0;
    /// Reports which of the named topics are or were mirrored. It needs only DESCRIBE on them. Without names, it
    /// returns any one such topic.
    pub const DESCRIBE_TOPICS: i8 = 1;
    /// Reports what `CREATE` would copy, and what would block it.
    pub const CHECK: i8 = 2;
    /// Creates a mirror.
    pub const CREATE: i8 = 3;
    /// Changes a mirror's settings.
    pub const ALTER: i8 = 4;
    /// Deletes a mirror.
    pub const DELETE: i8 = 5;
    /// Pauses the copying.
    pub const PAUSE: i8 = 6;
    /// Undoes `PAUSE`.
    pub const RESUME: i8 = 7;
    /// Begins a cut-over, which the brokers finish.
    pub const STOP: i8 = 8;
    /// Stops mirroring at once, even if the copy has not caught up.
    pub const FORCE_STOP: i8 = 9;
    /// Begins the recovery that `PLAN_RECOVERY` reports.
    pub const RECOVER: i8 = 10;
    /// Starts a comparison of both clusters on the broker that gets the request. The response has its
    /// [`ID`](super::verify::ID).
    pub const VERIFY: i8 = 11;
    /// Reports the progress of a comparison, and its findings once it has ended. A comparison that nobody polls is
    /// cancelled.
    pub const POLL_VERIFY: i8 = 12;
    /// Accepts the differences whose ids are in `topics`, so that they block no cut-over.
    pub const ACCEPT: i8 = 13;
    /// Undoes `ACCEPT`.
    pub const REVOKE: i8 = 14;
    /// Reports why `STOP` could never fence the mirror's source. It changes nothing.
    pub const CHECK_FENCE: i8 = 15;
    /// Reports what `RECOVER` would do to the named topics, as [steps](crate::extension::recovery).
    pub const PLAN_RECOVERY: i8 = 20;
    /// Lists the recorded cuts of the mirror's topics, as steps.
    pub const DESCRIBE_CUTS: i8 = 21;
}

/// The names of the settings that carry the arguments and results of `VERIFY` and `POLL_VERIFY`. All values are
/// integers, and a missing one counts as 0.
pub mod verify {
    /// 1 to read all records.
    pub const DEEP: &str = "deep";
    /// How long the copy may take to catch up.
    pub const WAIT_MS: &str = "wait.ms";
    /// The id of the comparison.
    pub const ID: &str = "id";
    /// The number of offsets that were compared.
    pub const DONE: &str = "done";
    /// The number of offsets to compare.
    pub const TOTAL: &str = "total";
    /// 1 once the comparison has ended.
    pub const FINISHED: &str = "finished";
}

/// The tag of a described topic's id in its source cluster.
pub const SOURCE_ID_TAG: u32 = 10;

/// The tag that is present if a described topic has stopped with all records of its source. It has no value.
pub const IS_COMPLETE_TAG: u32 = 19;

/// The tag of a response to `DESCRIBE_TOPICS` that identifies the broker's process: the broker's id, and a checksum of
/// its incarnation id. Each has 4 bytes.
pub const PROCESS_TAG: u32 = 12;

/// The names of the topics that hold saved tails begin with this. They are not mirrored, because they belong to one
/// cluster's history.
pub const SAVED_PREFIX: &str = "__diverged.";

/// The number of hexadecimal digits in the id of a difference.
pub const DIFFERENCE_ID_DIGITS: usize = 12;

/// The id under which an operator can accept a finding, or `None` if findings of its kind cannot be accepted. Accepted
/// ids are stored, so the function must not change.
pub fn difference_id(kind: &str, subject: &str, message: &str) -> Option<String> {
    [finding::DIFFERENCE, finding::OPEN_TRANSACTION, finding::ACTIVE_JOB].contains(&kind).then(
        || {
            // A job has one id for all its topics.
            let subject = if kind == finding::ACTIVE_JOB { "" } else { subject };
            let text = format!("{subject}\n{message}");
            let checksum = crc_fast::crc64_nvme(text.as_bytes());
            format!("{:0DIFFERENCE_ID_DIGITS$x}", checksum >> 16)
        },
    )
}

/// The states of a mirror and of its topics.
pub mod state {
    /// Records are copied.
    pub const MIRRORING: i8 = 0;
    /// An operator has paused the copying.
    pub const PAUSED: i8 = 1;
    /// Mirroring stops once the copy has caught up with the source.
    pub const STOPPING: i8 = 2;
    /// Mirroring has ended, and the local topic accepts writes.
    pub const STOPPED: i8 = 3;
    /// A topic's diverged tail is being cut off, or the topic is about to be replaced by a new copy.
    pub const RECOVERING: i8 = 4;
}

/// The values of `MirrorFinding::kind`.
pub mod finding {
    /// The source cannot be reached, or is another cluster.
    pub const SOURCE: &str = "source";
    /// The mirror lacks a permission at the source.
    pub const PERMISSION: &str = "permission";
    /// The disks of this cluster may be too small for the copy.
    pub const DISK_SPACE: &str = "disk-space";
    /// The topic in `subject` cannot be created here.
    pub const CONFLICT: &str = "conflict";
    /// A config, ACL or quota is not copied.
    pub const UNSUPPORTED: &str = "unsupported";
    /// A SCRAM user of the source is missing here.
    pub const MISSING_USER: &str = "missing-user";
    /// A group has members at the source, and uses the topic in `subject`.
    pub const ACTIVE_GROUP: &str = "active-group";
    /// A group without members commits offsets for the topic in `subject` at the source.
    pub const ACTIVE_JOB: &str = "active-job";
    /// The group in `subject` is used here, so some of its offsets are not copied.
    pub const LOCAL_GROUP: &str = "local-group";
    /// The topic in `subject` is still written to at the source.
    pub const ACTIVE_PRODUCER: &str = "active-producer";
    /// The topic in `subject` has an open transaction.
    pub const OPEN_TRANSACTION: &str = "open-transaction";
    /// The topic in `subject` has grown at the source since its stop.
    pub const FORGOTTEN_PRODUCER: &str = "forgotten-producer";
    /// A group reads the topic in `subject` at the source after its stop.
    pub const FORGOTTEN_CONSUMER: &str = "forgotten-consumer";
    /// The source deleted records of the topic in `subject` before they were copied.
    pub const MISSED_RECORDS: &str = "missed-records";
    /// An ACL in this cluster denies all writes to the topic in `subject`.
    pub const DENIED_WRITES: &str = "denied-writes";
    /// The clusters differ. The message names both values, so that another difference has another id.
    pub const DIFFERENCE: &str = "difference";
    /// An operator has accepted a difference.
    pub const ACCEPTED: &str = "accepted";
    /// A part of the clusters was not compared.
    pub const NOT_COMPARED: &str = "not-compared";
    /// The copy lacks the source's newest records.
    pub const LAG: &str = "lag";
    /// Partitions of the topic in `subject` are no longer copied.
    pub const FAILURE: &str = "failure";
    /// The reason why a cut-over has not finished yet.
    pub const WAITING: &str = "waiting";
    /// The source has deleted the topic in `subject`, and its copy is kept.
    pub const DELETED_TOPIC: &str = "deleted-topic";
    /// The topic in `subject` has appeared at the source after the cut-over.
    pub const NEW_TOPIC: &str = "new-topic";
    /// The topic in `subject` was stopped by force.
    pub const FORCED_STOP: &str = "forced-stop";
    /// A reverse mirror makes local topics read-only.
    pub const READ_ONLY: &str = "read-only";
    /// The diverged tail of the topic in `subject` is being saved.
    pub const RECOVERY: &str = "recovery";
    /// A step of the copying has failed, and is retried.
    pub const ERROR: &str = "error";
}
