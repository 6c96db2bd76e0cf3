//! JAAS lines and files: any text is refused, or can be written and read again.

#![no_main]

use headwater_security::jaas::{File, parse_line, to_line};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = File::parse(text);
    if let Ok(modules) = parse_line(text) {
        assert_eq!(parse_line(&to_line(&modules)), Ok(modules));
    }
});
