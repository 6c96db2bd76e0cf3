//! Pieces of sentences that results and messages share.

/// A text of somebody else's as a terminal may get it: control characters are spelled out, since
/// a terminal would obey them.
pub fn printable(text: &str) -> String {
    let spelled = |letter: char| match letter.is_control() {
        true => letter.escape_default().to_string(),
        false => letter.to_string(),
    };
    text.chars().map(spelled).collect()
}

/// `1 partition`, `2 partitions`, `2 batches`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    let ending = match count.as_str() {
        "1" => "",
        _ if noun.ends_with("ch") => "es",
        _ => "s",
    };
    format!("{count} {noun}{ending}")
}
