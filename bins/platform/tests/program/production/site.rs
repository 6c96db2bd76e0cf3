//! Three nodes on this machine, set up by the blocks of `docs/operating/production.md`. Each host becomes a loopback address.

use headwater_harness::child::TimeLimited;
use headwater_harness::wait::block_until;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const PAGE: &str = include_str!("../../../../../docs/operating/production.md");
pub const NODES: [usize; 3] = [1, 2, 3];
pub const PAUSE: Duration = Duration::from_millis(250);

/// The code blocks of a numbered step.
fn blocks(step: u8) -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|it| it.starts_with(&format!("{step}. "))).unwrap();
    let blocks = section.split("```").skip(1).step_by(2);
    blocks.map(|block| block.split_once('\n').unwrap().1).collect()
}

/// The page's ports are fixed, so each run has addresses of its own.
pub fn host(node: usize) -> String {
    let run = std::process::id();
    format!("127.{}.{}.{node}", 1 + run / 250 % 250, run % 250)
}

/// Polls until `attempt` succeeds, and gives the time that it has taken.
pub fn eventually(attempt: impl FnMut() -> Result<(), String>) -> Duration {
    let began = Instant::now();
    block_until(attempt);
    began.elapsed()
}

/// The administrator's directory, with one for each node in it.
pub struct Site(TempDir);

/// A running node. Dropping it sends SIGKILL.
pub struct Node {
    child: Child,
    log: PathBuf,
}

impl Site {
    /// Follows the page's steps 1 to 6.
    pub fn set_up() -> (Site, Vec<Node>) {
        let site = Site(TempDir::new().unwrap());
        site.run(&blocks(1)[0].replace("DNS:", "IP:"));
        let file = blocks(2)[0];
        assert!(file.lines().count() <= 20);
        for node in NODES {
            let etc = site.of(node).join("etc");
            fs::create_dir_all(&etc).unwrap();
            for name in ["ca.pem", "session.key"] {
                fs::copy(site.0.path().join(name), etc.join(name)).unwrap();
            }
            fs::copy(site.0.path().join(host(node) + ".pem"), etc.join("node.pem")).unwrap();
            let lines: Vec<&str> = file.split_inclusive('\n').collect();
            let own = lines[..3].concat().replace("kafka-1", &format!("kafka-{node}"));
            let own = own.replace("node.id=1", &format!("node.id={node}")) + &lines[3..].concat();
            let own = own + &blocks(2)[1].replace("-1", &format!("-{node}"));
            fs::write(etc.join("node.properties"), site.placed(&own, node)).unwrap();
            let (preparation, _) = blocks(3)[0].trim().rsplit_once('\n').unwrap();
            let said = site.run(&site.placed(preparation, node));
            assert!(!said.contains("warning"), "{said}");
        }
        let nodes = NODES.map(|node| site.start(node)).into();
        let admin = site.placed(blocks(4)[0], 1);
        fs::write(site.0.path().join("admin.properties"), admin).unwrap();
        NODES.into_iter().for_each(|node| site.await_services(node));
        site.run(blocks(4)[1]);
        site.run(blocks(5)[0]);
        site.await_topic("hr-salaries");
        let said = site.run(blocks(6)[0]);
        assert!(said.contains(r#""offset":0"#) && said.contains("SUCCESS"), "{said}");
        (site, nodes)
    }

    /// Runs the last command of step 3.
    pub fn start(&self, node: usize) -> Node {
        let start = self.placed(blocks(3)[0].trim().lines().last().unwrap(), node);
        let log = self.of(node).join("log");
        let file = File::options().create(true).append(true).open(&log).unwrap();
        let mut command = self.shell(&format!("exec {start}"));
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Node { child, log }
    }

    pub fn await_services(&self, node: usize) {
        for port in [8081, 8082, 8083, 8088, 9021] {
            eventually(|| self.expect(200, "", node, &format!("{port}/readyz"), "").map(drop));
        }
    }

    /// Waits until each broker has a new topic, and so all earlier metadata. It asks no service, which would refresh its caches.
    pub fn await_topic(&self, name: &str) {
        let line = format!("a topic was created topic=\"{name}\"");
        for node in NODES {
            eventually(|| match fs::read_to_string(self.of(node).join("log")) {
                Ok(log) if log.contains(&line) => Ok(()),
                _ => Err(format!("node {node} has not logged: {line}")),
            });
        }
    }

    fn of(&self, node: usize) -> PathBuf {
        self.0.path().join(format!("node-{node}"))
    }

    /// A text of the page, with this machine's addresses and a node's paths and id.
    fn placed(&self, text: &str, node: usize) -> String {
        let own = self.of(node).display().to_string();
        let text = text
            .replace("/etc/headwater", &format!("{own}/etc"))
            .replace("/var/lib/headwater", &format!("{own}/data"))
            .replace("--node-id 1", &format!("--node-id {node}"));
        NODES.iter().fold(text, |text, id| text.replace(&format!("kafka-{id}.example"), &host(*id)))
    }

    fn command(&self, program: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_headwater-platform")).parent().unwrap();
        assert!(programs.join("headwater").exists(), "build the whole workspace first");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new(program);
        command.env_clear().env("PATH", path).env("HOME", self.0.path());
        command.current_dir(&self.0).stdin(Stdio::null());
        command
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = self.command("sh");
        command.args(["-ec", &self.placed(script, 1)]);
        command
    }

    /// The standard output of a script, or all output if it fails.
    pub fn try_run(&self, script: &str) -> Result<String, String> {
        let output = self.shell(script).finish();
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        match output.status.success() {
            true => Ok(said),
            false => Err(format!("{script}\n{said}\n{}", String::from_utf8_lossy(&output.stderr))),
        }
    }

    pub fn run(&self, script: &str) -> String {
        self.try_run(script).unwrap_or_else(|said| panic!("{said}"))
    }

    /// Sends a request to `PORT/PATH`: a `POST` if it has a body. An empty `user` sends no password.
    pub fn ask(&self, user: &str, node: usize, path: &str, body: &str) -> (u16, String) {
        let mut curl = self.command("curl");
        curl.args(["--silent", "--cacert", "ca.pem", "--max-time", "30", "-w", "%{http_code}"]);
        if !user.is_empty() {
            curl.args(["--user", &format!("{user}:{}_PASSWORD", user.to_ascii_uppercase())]);
        }
        if path.starts_with("9021/") {
            let cookies = format!("cookies-{node}");
            curl.args(["--cookie", &cookies, "--cookie-jar", &cookies]);
        }
        if !body.is_empty() {
            let kind = if path.starts_with("8082/") { "vnd.kafka.avro.v2+json" } else { "json" };
            curl.args(["-H", &format!("Content-Type: application/{kind}"), "--data-raw", body]);
        }
        let output = curl.arg(format!("https://{}:{path}", host(node))).finish();
        let mut text = String::from_utf8(output.stdout).unwrap();
        (text.split_off(text.len() - 3).parse().unwrap(), text)
    }

    /// The body of an answer that has this status.
    pub fn expect(
        &self,
        status: u16,
        user: &str,
        node: usize,
        path: &str,
        body: &str,
    ) -> Result<String, String> {
        match self.ask(user, node, path, body) {
            (found, text) if found == status => Ok(text),
            (found, text) => Err(format!("{path} on node {node} gives {user} {found}: {text}")),
        }
    }
}

impl Node {
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    #[expect(clippy::print_stdout, reason = "a failure needs the nodes' logs")]
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let last = &lines[lines.len().saturating_sub(60)..];
            println!("{}:\n{}", self.log.display(), last.join("\n"));
        }
    }
}
