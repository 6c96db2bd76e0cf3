//! Lists the built pages, so that `src/pages.rs` can embed them.

use std::fmt::Write;
use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=pages");
    let folder = Path::new(&std::env::var("CARGO_MANIFEST_DIR")?).join("pages");
    let files = folder.read_dir()?.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = files.collect::<Result<Vec<_>, _>>()?;
    names.sort();
    let mut table = String::from("&[");
    for name in names {
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/pages/\", {name:?})");
        write!(table, "({name:?}, include_bytes!({path})),")?;
    }
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("pages.rs"), table + "]")?)
}
