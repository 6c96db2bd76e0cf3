//! A broker that runs in another process of this machine.

use headwater_client::{Address, Connection, ConnectionConfig, TcpTransport, parse_bootstrap};
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub const PATIENCE: Duration = Duration::from_secs(60);

pub struct Broker {
    pub at: Address,
    pub pid: u32,
}

impl Broker {
    pub async fn connect(&self) -> Connection {
        let config = ConnectionConfig::default();
        Connection::open(&TcpTransport, &self.at, None, config, PATIENCE).await.unwrap()
    }

    /// CPU time of its process so far, in steps of 10 ms.
    pub fn cpu(&self) -> Duration {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid)).unwrap();
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
        let ticks: u64 = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
        Duration::from_millis(10 * ticks)
    }

    pub async fn cores_during(&self, span: Duration) -> f64 {
        let (cpu, began) = (self.cpu(), Instant::now());
        sleep(span).await;
        (self.cpu() - cpu).as_secs_f64() / began.elapsed().as_secs_f64()
    }
}

/// Reads `HOST:PORT PID WHAT` and further words from the command line. From now on a task that fails ends the program.
pub fn parse_arguments() -> Option<(Broker, String, Vec<String>)> {
    std::panic::set_hook(Box::new(|panic| {
        println!("{panic}");
        std::process::exit(1);
    }));
    // `cargo bench` adds options of its own.
    let words: Vec<String> = std::env::args().skip(1).filter(|it| !it.starts_with("--")).collect();
    let [at, pid, what, rest @ ..] = &words[..] else {
        println!(
            "name a broker, its process and what to measure; see the head of the bench's file"
        );
        return None;
    };
    let broker = Broker { at: parse_bootstrap(at).unwrap().remove(0), pid: pid.parse().unwrap() };
    Some((broker, what.clone(), rest.to_vec()))
}
