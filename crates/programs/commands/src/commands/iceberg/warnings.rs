//! The warnings of `headwater iceberg status` about records that a table lacks or may lose.

use crate::output::counted;
use headwater_operations::cluster::tables::{Risk, TableFacts};
use headwater_operations::iceberg::dead_letter_topic;

/// Each text follows the table's name.
pub(super) fn of(
    topic: &str,
    facts: &TableFacts,
    dead_letters: Option<i64>,
    risk: Option<Risk>,
) -> Vec<String> {
    let (verify, mut texts) = (format!("`headwater iceberg verify {topic}`"), Vec::new());
    let dead_letters = dead_letters.filter(|it| *it > 0);
    if let Some(count) = dead_letters {
        let dead = dead_letter_topic(topic);
        texts.push(format!(
            "lacks {count} of its records at most; they are in the topic {dead}, and `headwater iceberg replay {topic}` tries them again"
        ));
    }
    let missing = Vec::from_iter(facts.missing(dead_letters.is_some()).map(described));
    if !missing.is_empty() {
        let missing = missing.join(", and ");
        texts.push(format!("lacks {missing}; {verify} lists the gaps and their repairs"));
    }
    if facts.damaged_files > 0 {
        let files = counted(facts.damaged_files, "missing or damaged file");
        texts.push(format!("has {files}; {verify} names each, and can replace its rows"));
    }
    texts.extend(risk.map(|risk| match risk {
        Risk::Overtaken => "stands still, and the topic has lost offsets that it has not read; raise the \
                            topic's retention, and let the sink continue"
            .to_owned(),
        limit => format!(
            "is so far behind that it may soon lose records; raise the topic's {limit} until it has caught up"
        ),
    }));
    texts
}

fn described((reason, count): (&str, u64)) -> String {
    let offsets =
        if count == 0 { "the records, if any,".to_owned() } else { counted(count, "offset") };
    let cause = match reason {
        "retention" => "that retention has removed",
        "compaction" => "that compaction has removed",
        "dead_letter" => "of dead letters",
        "offset_reset" => "that a reset of its offsets has skipped",
        "topic_deleted" => "at the unread end of a deleted topic",
        "damaged_file" => "of damaged files",
        _ => "for an unknown reason",
    };
    format!("{offsets} {cause}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn dead_letters_get_a_warning() {
        let texts = |dead_letters| of("t", &TableFacts::default(), dead_letters, None);
        assert!(texts(None).is_empty() && texts(Some(0)).is_empty());
        let [text] = &texts(Some(3))[..] else { panic!("one warning") };
        assert!(text.contains("lacks 3 ") && text.contains("t.iceberg-dlq"), "{text}");
    }

    #[test]
    fn the_gap_of_a_dead_letter_is_named_once_and_outlives_it() {
        let gaps = json!({"count": 2, "offsets": {"dead_letter": 3, "retention": 1}, "first": []});
        let facts = TableFacts::of_task("RUNNING", Some(&json!({"gaps": gaps})));
        let text = of("t", &facts, Some(3), None).join("\n");
        assert!(text.contains("\nlacks 1 offset that retention has removed; "), "{text}");
        let text = of("t", &facts, Some(0), None).join("\n");
        assert!(text.starts_with("lacks 3 offsets of dead letters, and 1 offset "), "{text}");
    }
}
