//! Connections to MongoDB for connectors, and its extended JSON.
