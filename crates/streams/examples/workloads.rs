//! The topologies that `cargo xtask interop` checks and measures beside Kafka Streams.
//!
//! Arguments: `WORKLOAD BOOTSTRAP APPLICATION_ID [SETTING=VALUE ...]`

use headwater_streams::{
    BoxError, DAY, Data, HOUR, Hopping, JoinWindow, MINUTE, SECOND, Store, Streams, StreamsConfig,
    Suppress, Table, Topology, Tumbling, Windowed,
};

/// The key of the records with which Kafka's smoke test driver closes all windows.
const FLUSH: &str = "flush";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [workload, bootstrap, application, settings @ ..] = words.as_slice() else {
        return Err("usage: workloads WORKLOAD BOOTSTRAP APPLICATION_ID [SETTING=VALUE ...]".into());
    };
    let mut config = StreamsConfig::new(bootstrap);
    for setting in settings {
        let (name, value) = setting.split_once('=').ok_or("write each setting as NAME=VALUE")?;
        config = config.set(name, value);
    }
    let mut topology = Topology::new(application);
    build(&mut topology, workload)?;
    Ok(Streams::new(topology, config)?.run().await?)
}

fn build(topology: &mut Topology, workload: &str) -> Result<(), BoxError> {
    let mut read = |topic| topology.stream::<String, String>(topic);
    match workload {
        "map" => read("input")
            .filter(|key, _| !key.ends_with('0'))
            .map_values(|value| value.to_uppercase())
            .to("output"),
        "count" => read("input").group_by_key().count("counts").to("output"),
        "count-in-memory" => {
            read("input").group_by_key().count(Store::named("counts").in_memory()).to("output")
        }
        "latest" => read("input")
            .group_by_key()
            .reduce("latest", |_, new| new)
            .updates()
            .map_values(|_| true)
            .to("output"),
        "regroup" => read("input")
            .group_by("by-end", |key, _| key.chars().rev().take(3).collect::<String>())
            .windowed(Tumbling::of(HOUR).grace(HOUR))
            .count("counts")
            .to("output"),
        "join" => {
            let window = JoinWindow::of(SECOND).grace(MINUTE);
            read("left")
                .join("pairs", &read("right"), window, |left, right| {
                    [left.as_str(), right].concat()
                })
                .to("output");
        }
        "totals" => {
            let grouped = read("input").group_by("by-key", |key, _| key.to_uppercase());
            grouped.count("counts").to("output");
            write_by_window(
                &grouped.windowed(Tumbling::of(HOUR).grace(HOUR)).count("hourly"),
                "output",
            );
        }
        "smoke" => smoke(topology),
        _ => return Err(format!("there is no workload {workload}").into()),
    }
    Ok(())
}

/// Writes the topics that Kafka's smoke test driver judges.
fn smoke(topology: &mut Topology) {
    let data = topology.stream::<String, i32>("data");
    data.filter(|key, _| key != FLUSH).to("echo");
    let daily = data.group_by_key().windowed(Tumbling::of(DAY).grace(MINUTE));
    let least = daily.reduce("least", i32::min);
    let hopping = data.group_by_key().windowed(Hopping::of(2 * SECOND, SECOND).grace(30 * SECOND));
    for (name, table) in
        [("min", &least), ("sws", &hopping.reduce("recent", |sum, value| sum + value))]
    {
        let closed = table.suppress(&*format!("{name}-closed"), Suppress::until_window_closes());
        write_by_window(table, &format!("{name}-raw"));
        write_by_window(&closed, &format!("{name}-suppressed"));
    }
    let min = through(topology, &least, "min");
    let max = through(topology, &daily.reduce("greatest", i32::max), "max");
    let sum = through(
        topology,
        &daily.aggregate("total", || 0_i64, |_, value, sum| sum + i64::from(value)),
        "sum",
    );
    let count = through(topology, &daily.count("records"), "cnt");
    max.join(&min, |max, min| max - min).to("dif");
    sum.join(&count, |sum, count| *sum as f64 / *count as f64).to("avg");
    count
        .group_by("by-count", |_, count| (count.to_string(), count))
        .count(Store::named("keys").in_memory())
        .to("tagg");
}

/// Writes the results under Java's text for a windowed key.
fn write_by_window<V: Data>(table: &Table<Windowed<String>, V>, topic: &str) {
    let results = table.updates().filter(|window, _| window.key != FLUSH);
    results
        .select_key(|window, _| format!("[{}@{}/{}]", window.key, window.start, window.end))
        .to(topic);
}

/// Writes the results under their plain keys, and reads them again.
fn through<V: Data>(
    topology: &mut Topology,
    table: &Table<Windowed<String>, V>,
    topic: &str,
) -> Table<String, V> {
    table
        .updates()
        .map(|window, value| (window.key, value))
        .filter(|key, _| key != FLUSH)
        .to(topic);
    topology.table(topic, topic)
}
