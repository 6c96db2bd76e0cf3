//! The values of `share.auto.offset.reset`.

/// `share.auto.offset.reset`: where a share group starts reading a partition for which it has no start offset yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareStart {
    /// At the log end offset.
    Latest,
    /// At the first record.
    Earliest,
    /// At the first record that is no older than this duration, in ms.
    ByDuration(i64),
}

impl ShareStart {
    /// Parses a value of `share.auto.offset.reset`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            other => {
                let age = headwater_types::duration::parse(other.strip_prefix("by_duration:")?)?;
                let rounded_ms = (age.as_micros() + 500) / 1_000;
                Some(Self::ByDuration(i64::try_from(rounded_ms).unwrap_or(i64::MAX)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_share_auto_offset_reset_is_parsed() {
        for (text, expected) in [
            ("latest", ShareStart::Latest),
            ("Earliest", ShareStart::Earliest),
            ("BY_DURATION:pt+1.0005s", ShareStart::ByDuration(1_001)),
            ("by_duration:PT1H", ShareStart::ByDuration(3_600_000)),
            ("by_duration:P1DT2H3M4.5S", ShareStart::ByDuration(93_784_500)),
        ] {
            assert_eq!(ShareStart::parse(text), Some(expected), "{text}");
        }
        for text in ["", "by_duration:P1M"] {
            assert_eq!(ShareStart::parse(text), None, "{text}");
        }
    }
}
