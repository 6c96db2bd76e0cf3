//! Finds the trust stores, key stores and token files that client settings name by a relative path.

use headwater_security::jaas;
use std::path::Path;

/// The value with absolute paths for the files that are missing in the current directory and exist beside `file`.
pub fn beside(file: &Path, name: &str, value: &str) -> String {
    // A link to a properties file may be in another directory than the stores.
    let places = [std::path::absolute(file).ok(), file.canonicalize().ok()];
    replaced(name, value, &|path| {
        let mut found = places.iter().flatten().map(|file| file.with_file_name("").join(path));
        let found = found.find(|found| found.exists()).filter(|_| !path.exists())?;
        found.to_str().map(str::to_owned)
    })
}

/// The value with absolute paths for the files that exist in the current directory.
pub fn absolute(name: &str, value: &str) -> String {
    replaced(name, value, &|path| {
        let found = std::path::absolute(path).ok().filter(|found| found.exists())?;
        found.to_str().map(str::to_owned)
    })
}

fn replaced(name: &str, value: &str, find: &dyn Fn(&Path) -> Option<String>) -> String {
    let find_relative = |path: &str| {
        // `probe` selects the system's certificates.
        let is_relative = !["", "probe"].contains(&path) && Path::new(path).is_relative();
        find(Some(Path::new(path)).filter(|_| is_relative)?)
    };
    let found = match value.trim().strip_prefix("file:") {
        _ if name.ends_with(".location") => find_relative(value.trim()),
        _ if name == "sasl.jaas.config" => in_jaas(value, find),
        Some(path) if name.ends_with(".endpoint.url") => {
            find_relative(path.strip_prefix("//").unwrap_or(path)).map(|it| format!("file:{it}"))
        }
        _ => None,
    };
    found.unwrap_or_else(|| value.to_owned())
}

/// The options of an OAuth login name the stores for the token server. `None` if no path changes.
fn in_jaas(line: &str, find: &dyn Fn(&Path) -> Option<String>) -> Option<String> {
    let (mut text, mut has_changed) = (String::new(), false);
    for module in jaas::parse_line(line).ok()? {
        text += &format!("{} required", jaas::quote(module.class()));
        for (name, value) in module.options() {
            let found = replaced(name, value, find);
            has_changed |= found != value;
            text += &format!(" {}={}", jaas::quote(name), jaas::quote(&found));
        }
        text.push(';');
    }
    has_changed.then_some(text)
}
