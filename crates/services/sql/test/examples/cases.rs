//! Runs the test files that its arguments name, as `headwater-platform sql test` does.

fn main() -> std::process::ExitCode {
    let files: Vec<_> = std::env::args_os().skip(1).map(Into::into).collect();
    headwater_sql_test::run(&files, &mut std::io::stdout())
}
