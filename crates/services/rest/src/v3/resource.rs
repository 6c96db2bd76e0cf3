//! The frame that all resources of version 3 share: kind, links, and the ids of the resources above them.

use crate::call::{Call, answer, escaped};
use axum::response::Response;
use serde_json::{Map, Value, json};

/// The place of a resource in the tree.
#[derive(Clone)]
pub(super) struct Resource {
    pub url: String,
    /// Confluent's resource name.
    name: String,
    ids: Map<String, Value>,
}

impl Resource {
    pub fn cluster(call: &Call) -> Self {
        let url = format!("{}/v3", call.base_url());
        let root = Self { url, name: "crn://".to_owned(), ids: Map::new() };
        root.child("clusters", "kafka", "cluster_id", call.shared.cluster_id.as_str())
    }

    /// The resource `id` in a collection. `kind` names it in the resource name, and `field` in the JSON.
    pub fn child(&self, collection: &str, kind: &str, field: &str, id: impl Into<Value>) -> Self {
        let id: Value = id.into();
        let text = id.as_str().map_or_else(|| id.to_string(), |text| escaped(text).to_string());
        let mut ids = self.ids.clone();
        ids.insert(field.to_owned(), id);
        let (url, name) = (&self.url, &self.name);
        Self {
            url: format!("{url}/{collection}/{text}"),
            name: format!("{name}/{kind}={text}"),
            ids,
        }
    }

    /// A resource that exists only once below this one.
    pub fn single(&self, part: &str) -> Self {
        let (url, name) = (format!("{}/{part}", self.url), format!("{}/{part}", self.name));
        Self { url, name, ids: self.ids.clone() }
    }

    /// The offsets of this partition.
    pub fn offsets(&self, offset_type: &str) -> Self {
        Self { name: format!("{}/offset_type={offset_type}", self.name), ..self.single("offset") }
    }

    pub fn broker(&self, id: i32) -> Self {
        self.child("brokers", "broker", "broker_id", id)
    }

    pub fn topic(&self, name: &str) -> Self {
        self.child("topics", "topic", "topic_name", name)
    }

    pub fn partition(&self, index: i32) -> Self {
        self.child("partitions", "partition", "partition_id", index)
    }

    pub fn link(&self) -> Value {
        self.link_to("")
    }

    pub fn link_to(&self, path: &str) -> Value {
        json!({ "related": format!("{}{path}", self.url) })
    }

    /// Adds the frame to an object with the resource's own fields.
    pub fn describe(&self, kind: &str, mut fields: Value) -> Value {
        if let Some(fields) = fields.as_object_mut() {
            fields.insert("kind".to_owned(), kind.into());
            let metadata = json!({ "self": self.url, "resource_name": self.name });
            fields.insert("metadata".to_owned(), metadata);
            fields.extend(self.ids.clone());
        }
        fields
    }
}

/// The answer with a whole collection. `kind` is that of its items.
pub(super) fn collection(call: &Call, kind: &str, items: impl Iterator<Item = Value>) -> Response {
    let mut list = json!({
        "kind": format!("{kind}List"),
        "metadata": { "self": format!("{}{}", call.base_url(), call.head.uri), "next": null },
    });
    if let Some(fields) = list.as_object_mut() {
        fields.insert("data".to_owned(), items.collect());
    }
    answer(&list)
}
