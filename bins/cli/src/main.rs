//! The `headwater` command line. The crate `headwater-commands` does its work.

fn main() -> std::process::ExitCode {
    headwater_commands::main()
}
