//! The error that ends a worker or its start.

headwater_http::start_error! {
    /// A worker could not start, or cannot go on.
}

impl From<headwater_state_topic::Error> for StartError {
    fn from(error: headwater_state_topic::Error) -> Self {
        Self::new(&error, !error.is_timeout())
    }
}
