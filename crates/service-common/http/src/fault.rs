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

/// Declares a service's public `StartError`, with the given doc comment. Each service has released a type of its own.
#[macro_export]
macro_rules! start_error {
    ($(#[$doc:meta])*) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct StartError {
            fault: $crate::Fault,
            /// The brokers have rejected the service. A caller may retry, but the platform asks the user to act.
            is_rejection: bool,
        }

        impl StartError {
            pub(crate) fn new(cause: impl ToString, is_permanent: bool) -> Self {
                Self { fault: $crate::Fault::new(cause, is_permanent), is_rejection: false }
            }

            pub(crate) fn permanent(cause: impl ToString) -> Self {
                Self::new(cause, true)
            }

            /// Whether a person must act before another start can succeed. Otherwise the caller should retry.
            pub fn is_permanent(&self) -> bool {
                self.fault.is_permanent
            }
        }

        impl std::fmt::Display for StartError {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.fault.text)
            }
        }

        impl std::error::Error for StartError {}

        impl From<StartError> for $crate::Fault {
            fn from(StartError { fault, is_rejection }: StartError) -> Self {
                Self::new(fault.text, fault.is_permanent || is_rejection)
            }
        }
    };
}
