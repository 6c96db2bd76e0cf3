//! Network and mount namespaces for one run. Links are cut and disks are mounted only inside them, so the machine's
//! own routes and mounts never change. The kernel removes everything when the last process of the run ends.

use anyhow::{Result, ensure};
use headwater_harness::commands::output;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Tells this program that it was started again inside the namespaces.
const INSIDE: &str = "CHAOS_SANDBOX";

/// Proves that this process has namespaces of its own.
pub struct Sandbox(());

impl Sandbox {
    /// The sandbox, if [`Sandbox::enter`] has started this process.
    pub fn current() -> Result<Option<Self>> {
        if std::env::var_os(INSIDE).is_none() {
            return Ok(None);
        }
        let addresses = output(Command::new("ip").args(["-oneline", "address"]))?;
        ensure!(addresses.is_empty(), "{INSIDE} is set, but this network is in use; unset it");
        Ok(Some(Self(())))
    }

    /// Replaces this process by the same command in new namespaces. If the machine does not allow that, it returns
    /// the reason.
    pub fn enter() -> anyhow::Error {
        let probe = ["ip", "link", "add", "name", "near", "type", "veth", "peer", "name", "far"];
        let program = output(unshare().args(probe)).and_then(|_| Ok(std::env::current_exe()?));
        match program {
            Ok(program) => unshare()
                .arg(program)
                .args(std::env::args_os().skip(1))
                .env(INSIDE, "1")
                .exec()
                .into(),
            Err(error) => error,
        }
    }
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--propagation", "private"]);
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command
}
