//! The processor time of a step, its priority and its time limit. Linux reports the time of a process that has ended
//! until its parent reaps it; elsewhere the time is not known.

use anyhow::{Context, Result};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpriority_process, kill_process, setpriority_process,
    waitid,
};
use std::process::{Child, ExitStatus};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// What `/proc` counts processor time in: a hundredth of a second, on every Linux.
const TICKS_A_SECOND: f64 = 100.0;

/// How far a build steps back behind the tests that run beside it.
const LOWER: i32 = 10;

/// Gives the process, and all that it starts from now on, less of the processors than others get.
pub fn lower_priority(child: &Child) {
    let pid = Some(Pid::from_child(child));
    // A system that does not allow it only makes the other lanes slower.
    let _ = getpriority_process(pid).and_then(|now| setpriority_process(pid, now + LOWER));
}

/// Waits for the end, and kills the process and its descendants at `limit`. Returns how it ended, and the processor time of the process and its
/// children.
///
/// # Errors
///
/// The system does not let us wait.
pub fn wait(mut child: Child, limit: Option<Duration>) -> Result<(ExitStatus, Option<Duration>)> {
    let pid = Pid::from_child(&child);
    let (running, ended) = channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            if limit
                .is_some_and(|limit| ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout))
            {
                // The id is still the child's, because the child is reaped only behind this scope.
                kill_tree(pid);
            }
        });
        let waited = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        drop(running);
        waited.context("waiting for a step")
    })?;
    let cpu = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    let cpu = cpu.ok().and_then(|line| cpu_time(&line));
    Ok((child.wait()?, cpu))
}

/// Kills a process, and on Linux its descendants. A process group would not get the user's Ctrl-C.
fn kill_tree(pid: Pid) {
    let parent = format!("\nPPid:\t{}\n", pid.as_raw_nonzero());
    let child_of = |entry: std::fs::DirEntry| {
        let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
        Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)
            .filter(|_| status.contains(&parent))
    };
    let children: Vec<Pid> =
        std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child_of).collect();
    // It may have ended meanwhile.
    let _ = kill_process(pid, Signal::KILL);
    children.into_iter().for_each(kill_tree);
}

/// The four times in a line of `/proc/PID/stat`: the process's own and its children's, each in user
/// and in system mode.
fn cpu_time(line: &str) -> Option<Duration> {
    // The program's name stands in brackets and may hold anything.
    let (_, fields) = line.rsplit_once(')')?;
    let ticks: Option<Vec<u64>> =
        fields.split_whitespace().skip(11).take(4).map(|field| field.parse().ok()).collect();
    let ticks = ticks.filter(|ticks| ticks.len() == 4)?;
    Some(Duration::from_secs_f64(ticks.iter().sum::<u64>() as f64 / TICKS_A_SECOND))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_are_found_behind_any_name() {
        let line = "7 (a ) b) Z 1 2 3 4 5 6 7 8 9 10 100 50 125 25 20 0";
        assert_eq!(cpu_time(line), Some(Duration::from_secs(3)));
        assert_eq!(cpu_time("7 (short) Z 1"), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_limit_ends_the_children_of_a_step_too() {
        use std::io::Read;
        use std::process::{Command, Stdio};
        let mut command = Command::new("sh");
        command.args(["-c", "tail -f /dev/null & echo; wait"]).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = child.stdout.take().unwrap();
        output.read_exact(&mut [0]).unwrap();
        assert!(!wait(child, Some(Duration::ZERO)).unwrap().0.success());
        assert_eq!(output.read(&mut [0]).unwrap(), 0, "no process holds the pipe open");
    }
}
