//! Generates the messages of the `raft` crate without protoc.
//!
//! `raft-proto` 0.7 builds with `protobuf-build` 0.14, which needs protoc 3 and bundles none for macOS on Arm. This crate
//! replaces it through `[patch.crates-io]`. It has only the calls that the build script of `raft-proto` makes.

use protobuf_codegen_pure::Codegen;
use std::path::PathBuf;
use std::{env, fs, io};

/// The generated call that stores an unknown enum value as an unknown field, up to the name of the field.
const LENIENT_ENUM_READ: &str =
    "::protobuf::rt::read_proto3_enum_with_unknown_fields_into(wire_type, is, &mut ";

/// The inputs of the code generator.
#[derive(Debug, Default)]
pub struct Builder {
    directory: PathBuf,
    includes: Vec<String>,
}

impl Builder {
    /// A builder without inputs.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the directory of the `.proto` files to compile.
    pub fn search_dir_for_protos(&mut self, directory: &str) -> &mut Self {
        self.directory = directory.into();
        self
    }

    /// Sets the directories in which imports are looked up.
    pub fn includes(&mut self, directories: &[String]) -> &mut Self {
        self.includes = directories.to_vec();
        self
    }

    /// Does nothing, because the parser has Google's files and `rustproto.proto` built in.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes a module for each file to `$OUT_DIR/protos`, and lists them in `mod.rs`.
    ///
    /// # Panics
    ///
    /// A file cannot be read, parsed or written.
    #[expect(clippy::expect_used, reason = "the build script takes no result")]
    pub fn generate(&self) {
        self.write_modules().expect("generating the messages of raft");
    }

    fn write_modules(&self) -> io::Result<()> {
        let output = PathBuf::from(env::var("OUT_DIR").map_err(io::Error::other)?).join("protos");
        fs::create_dir_all(&output)?;
        let mut modules = String::new();
        for entry in fs::read_dir(&self.directory)? {
            let file = entry?.path();
            let name = file.file_name().and_then(|name| name.to_str()?.strip_suffix(".proto"));
            let Some(name) = name else { continue };
            Codegen::new().out_dir(&output).includes(&self.includes).input(&file).run()?;
            let module = output.join(format!("{name}.rs"));
            fs::write(&module, reject_unknown_enum_values(&fs::read_to_string(&module)?))?;
            modules += &format!("pub mod {name};\n");
        }
        fs::write(output.join("mod.rs"), modules)
    }
}

/// Makes an unknown enum value a decoding error, as the replaced crate does. Otherwise it would read as the first variant.
fn reject_unknown_enum_values(source: &str) -> String {
    let rewrite = |line: &str| {
        let (indent, arguments) = line.split_once(LENIENT_ENUM_READ)?;
        let (field, _) = arguments.split_once(',')?;
        Some(format!(
            "{indent}match wire_type {{ \
             ::protobuf::wire_format::WireTypeVarint => {field} = is.read_enum()?, \
             other => return Err(::protobuf::rt::unexpected_wire_type(other)) }}"
        ))
    };
    source.lines().map(|line| rewrite(line).unwrap_or_else(|| line.to_owned()) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_enum_reads_become_strict() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("m.proto");
        let schema = r#"syntax = "proto3"; enum Kind { A = 0; } message M { Kind kind = 1; }"#;
        fs::write(&file, schema).unwrap();
        Codegen::new().out_dir(&directory).include(&directory).input(&file).run().unwrap();

        let lenient = fs::read_to_string(file.with_extension("rs")).unwrap();
        let strict = reject_unknown_enum_values(&lenient);

        let changed: Vec<_> = lenient.lines().zip(strict.lines()).filter(|(a, b)| a != b).collect();
        assert_eq!(changed.len(), 1);
        assert!(changed[0].1.contains("self.kind = is.read_enum()?"), "{changed:?}");
    }
}
