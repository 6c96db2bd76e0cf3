//! The error that ends a service or its start.

/// The reason why a service has ended, or has not started.
#[derive(Clone, Debug)]
pub struct Fault {
    /// A message for the user.
    pub text: String,
    /// Another attempt would fail alike, until the user acts.
    pub is_permanent: bool,
}

impl Fault {
    /// A fault of either kind.
    pub fn new(text: impl ToString, is_permanent: bool) -> Fault {
        Fault { text: text.to_string(), is_permanent }
    }

    /// A fault that lasts until the user acts.
    pub fn permanent(text: impl ToString) -> Fault {
        Fault::new(text, true)
    }

    /// A fault that a retry may overcome.
    pub fn passing(text: impl ToString) -> Fault {
        Fault::new(text, false)
    }
}

/// A service could not start, or cannot go on.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", .fault.text)]
pub struct StartError {
    fault: Fault,
    /// The brokers have rejected the service. A caller may retry, but the platform asks the user to act.
    is_rejection: bool,
}

impl StartError {
    /// An error of either kind.
    pub fn new(cause: impl ToString, is_permanent: bool) -> Self {
        Self { fault: Fault::new(cause, is_permanent), is_rejection: false }
    }

    /// An error that lasts until a person acts.
    pub fn permanent(cause: impl ToString) -> Self {
        Self::new(cause, true)
    }

    /// Says whether the brokers have rejected the service, as they do while they lack its user or its ACLs.
    #[must_use]
    pub fn rejected(self, is_rejection: bool) -> Self {
        Self { is_rejection, ..self }
    }

    /// Whether a person must act before another start can succeed. Otherwise the caller should retry.
    pub fn is_permanent(&self) -> bool {
        self.fault.is_permanent
    }
}

impl From<StartError> for Fault {
    fn from(StartError { fault, is_rejection }: StartError) -> Self {
        Self::new(fault.text, fault.is_permanent || is_rejection)
    }
}
