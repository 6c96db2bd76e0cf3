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
    pub const CREATE: i8 = 3;
    pub const ALTER: i8 = 4;
    pub const DELETE: i8 = 5;
    pub const PAUSE: i8 = 6;
    pub const RESUME: i8 = 7;
    /// Begins a cut-over, which the brokers finish.
    pub const STOP: i8 = 8;
    pub const FORCE_STOP: i8 = 9;
    pub const RECOVER: i8 = 10;
}

/// The states of a mirror and of its topics.
pub mod state {
    pub const MIRRORING: i8 = 0;
    pub const PAUSED: i8 = 1;
    pub const STOPPING: i8 = 2;
    pub const STOPPED: i8 = 3;
    pub const RECOVERING: i8 = 4;
}

/// The values of `MirrorFinding::kind`.
pub mod finding {
    /// The source cannot be reached, or is another cluster.
    pub const SOURCE: &str = "source";
    pub const PERMISSION: &str = "permission";
    pub const DISK_SPACE: &str = "disk-space";
    /// The topic in `subject` cannot be created here.
    pub const CONFLICT: &str = "conflict";
    /// A config, ACL or quota is not copied.
    pub const UNSUPPORTED: &str = "unsupported";
    /// A SCRAM user of the source is missing here.
    pub const MISSING_USER: &str = "missing-user";
    /// A group has members at the source and offsets in the topic in `subject`.
    pub const ACTIVE_GROUP: &str = "active-group";
    /// The group in `subject` has had members here, so its offsets are not copied.
    pub const LOCAL_GROUP: &str = "local-group";
    /// The topic in `subject` is still written to at the source.
    pub const ACTIVE_PRODUCER: &str = "active-producer";
    /// The topic in `subject` has an open transaction.
    pub const OPEN_TRANSACTION: &str = "open-transaction";
    /// The topic in `subject` has grown at the source since its stop.
    pub const FORGOTTEN_PRODUCER: &str = "forgotten-producer";
    /// An ACL in this cluster denies all writes to the topic in `subject`.
    pub const DENIED_WRITES: &str = "denied-writes";
    /// A step of the copying has failed, and is retried.
    pub const ERROR: &str = "error";
}
