//! A connector that writes records to MongoDB.
