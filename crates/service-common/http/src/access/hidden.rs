//! Removes the topics that a caller may not describe from a page of metrics.

use super::{Guard, Permissions, Resource};
use headwater_client::protocol::types::hidden::{NAMELESS, redact};
use headwater_security::Principal;
use headwater_security::acl::Operation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A scrape must also work while no broker answers. All topics are hidden then.
const ACLS_WAIT_MAX: Duration = Duration::from_secs(3);

const TOPIC_LABEL: &str = "topic=\"";

impl Guard {
    /// The page as `caller` may see it. The series of hidden topics stay, so that their alerts still fire.
    pub async fn shown_metrics(&self, caller: &Principal, page: String) -> String {
        if !page.contains(TOPIC_LABEL) {
            return page;
        }
        let read = tokio::time::timeout(ACLS_WAIT_MAX, self.authorizer.permissions(caller)).await;
        let permissions: Permissions = match read {
            Ok(Ok(permissions)) => permissions,
            Ok(Err(_)) | Err(_) => self.authorizer.no_permissions(caller),
        };
        hide_topics(page, |topic| permissions.allows(Operation::Describe, Resource::Topic(topic)))
    }
}

/// Numbers the hidden topics, because each series must keep labels of its own.
fn hide_topics(page: String, is_visible: impl Fn(&str) -> bool) -> String {
    let topics = page.split(TOPIC_LABEL).skip(1).filter_map(|rest| rest.split('"').next());
    let (mut shown, mut count) = (BTreeMap::new(), 0);
    for topic in topics.collect::<BTreeSet<_>>() {
        if is_visible(topic) {
            shown.insert(topic, topic.to_owned());
        } else {
            count += 1;
            shown.insert(topic, format!("[hidden:{count}]"));
        }
    }
    if count == 0 {
        return page;
    }
    let mut redacted = String::with_capacity(page.len());
    for line in page.split_inclusive('\n') {
        let (mut label, mut is_value, mut has_hidden) = ("", false, false);
        for part in line.split_inclusive('"') {
            // The connector of a topic's table, and its clients, are named after the topic.
            let may_name_topic = ["topic=\"", "connector=\"", "clientId=\""];
            if is_value && may_name_topic.iter().any(|it| label.ends_with(it)) {
                let value = redact(part, |word| shown.get(word).cloned());
                has_hidden |= value != part;
                redacted.push_str(&value);
            } else if is_value && has_hidden && label.ends_with("table=\"") {
                // The name of that table is another spelling of the topic's.
                redacted.extend([NAMELESS, "\""]);
            } else {
                redacted.push_str(part);
            }
            // An escaped quote does not end a value.
            if !part.ends_with("\\\"") {
                (label, is_value) = (part, !is_value);
            }
        }
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_of_hidden_topics_stay_apart_under_numbers() {
        let page = |first: &str, second: &str, table: &str| {
            format!(
                "# HELP lag The lag.\nlag{{topic=\"{first}\",state=\"pay\"}} 1\nlag{{topic=\"{second}\"}} 2\n\
                 lag{{topic=\"pay-eu\"}} 3\ntasks{{connector=\"iceberg-{second}\",table=\"{table}\"}} 4\n"
            )
        };
        let shown = hide_topics(page("lag", "pay", "a.pay"), |topic| topic == "pay-eu");
        assert_eq!(shown, page("[hidden:1]", "[hidden:2]", "[hidden]"));
        assert_eq!(hide_topics(page("lag", "pay", "a.pay"), |_| true), page("lag", "pay", "a.pay"));
    }
}
