//! Draws a query and its input from a seed.

use headwater_types::SplitMix64;

const ROWS: i64 = 120;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Tumbling,
    Hopping,
    Session,
    /// SQL lacks these windows.
    Sliding,
    InnerJoin,
    LeftJoin,
    OuterJoin,
    TableJoin,
    Latest,
    /// A join, and then tumbling windows by another column.
    TwoRepartitions,
}

use Kind::*;

pub const KINDS: [Kind; 10] = [
    Tumbling,
    Hopping,
    Session,
    Sliding,
    InnerJoin,
    LeftJoin,
    OuterJoin,
    TableJoin,
    Latest,
    TwoRepartitions,
];

pub struct Random(pub SplitMix64);

impl Random {
    pub fn below(&mut self, end: i64) -> i64 {
        (self.0.draw() % end as u64) as i64
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as i64) as usize]
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub id: i64,
    /// 0 for the left topic, and 1 for the right one.
    pub side: usize,
    /// `None` if the key chooses it.
    pub partition: Option<i32>,
    pub key: i64,
    pub time: i64,
}

/// Times are milliseconds. They are small multiples of `unit`, so that many rows lie on a boundary.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub kind: Kind,
    pub is_final: bool,
    /// A window's size, a session's gap, or how much older a right row may be than its left partner.
    pub size: i64,
    /// How much newer a right row may be.
    pub after: i64,
    pub advance: i64,
    pub grace: i64,
    pub partitions: i32,
    /// Whether the query relies on the partitions of its sources' keys.
    pub reads_in_place: bool,
    /// By side: the topic has the query's key.
    is_keyed: [bool; 2],
    unit: i64,
}

impl Case {
    pub fn draw(kind: Kind, random: &mut Random) -> Self {
        let (unit, units) = (random.pick(&[1, 1_000]), 3 + random.below(8));
        let size = unit * units;
        Self {
            kind,
            is_final: matches!(kind, Tumbling | Hopping | Session | Sliding)
                && random.below(2) == 0,
            size,
            after: random.pick(&[0, unit, size, size, 2 * size]),
            advance: if kind == Hopping { unit * (units / 2) } else { size },
            grace: unit * random.pick(&[0, 2, 7, 25]),
            partitions: random.pick(&[2, 3, 4]),
            reads_in_place: false,
            is_keyed: [random.below(8) == 0, kind == TableJoin || random.below(3) == 0],
            unit,
        }
    }

    /// The rows in the order of their arrival. None is more than the grace period older than an earlier one.
    pub fn rows(&self, mut clock: i64, random: &mut Random) -> Vec<Row> {
        let is_ordered = matches!(self.kind, TableJoin | Latest);
        let has_one_side = matches!(self.kind, Tumbling | Hopping | Session | Sliding | Latest);
        // The other partitions stay empty.
        let used = random.pick(&[2, self.partitions, self.partitions]);
        let (keys, mut weighted, mut rows) = (3 + random.below(5), Vec::new(), Vec::new());
        for id in 0..ROWS + keys {
            if id % (ROWS / 3) == 0 {
                weighted = vec![random.below(used.into()) as i32];
                weighted.extend((0..used).flat_map(|it| vec![it; random.pick(&[0, 1, 2, 10])]));
            }
            let (side, key, delay) = if id < ROWS {
                clock += self.unit * (random.pick(&[0, 0, 1, 1, 2, 4]) + i64::from(is_ordered));
                let some = self.unit * random.below(self.grace / self.unit + 1);
                let delay = if is_ordered { 0 } else { random.pick(&[0, 0, some, self.grace]) };
                (if has_one_side { 0 } else { random.pick(&[0, 1]) }, random.below(keys), delay)
            } else {
                // A last row for each key gives all tasks the same stream time.
                (0, id - ROWS, -self.unit)
            };
            let partition = (!self.is_keyed[side]).then(|| random.pick(&weighted));
            rows.push(Row { id, side, partition, key, time: clock - delay });
        }
        rows
    }

    /// Both sources, and the query. Its results have up to three numbers: A, B and C.
    pub fn statements(&self) -> [String; 3] {
        let [size, after, advance, grace] = [self.size, self.after, self.advance, self.grace]
            .map(|ms| format!("{ms} MILLISECONDS"));
        let emit = if self.is_final { "FINAL" } else { "CHANGES" };
        let within = format!("r WITHIN ({size}, {after}) GRACE PERIOD {grace} ON l.k = r.k");
        let pairs = |join: &str, key: &str, right: &str| {
            format!(
                "STREAM results AS SELECT {key}, l.id AS a, r.id AS b FROM l {join} JOIN {right}"
            )
        };
        let windows = |key: &str, id: &str, from: &str, kind: &str, lengths: String| {
            format!(
                "TABLE results AS SELECT {key}, WINDOWSTART AS a, COUNT(*) AS b, SUM({id}) AS c FROM {from}
                 WINDOW {kind} ({lengths}, GRACE PERIOD {grace}) GROUP BY {key}"
            )
        };
        let query = match self.kind {
            Tumbling | Sliding => windows("k", "id", "l", "TUMBLING", format!("SIZE {size}")),
            Hopping => {
                windows("k", "id", "l", "HOPPING", format!("SIZE {size}, ADVANCE BY {advance}"))
            }
            Session => windows("k", "id", "l", "SESSION", size),
            InnerJoin => pairs("INNER", "l.k", &within),
            LeftJoin => pairs("LEFT", "l.k", &within),
            OuterJoin => pairs("FULL OUTER", "ROWKEY", &within),
            TableJoin => pairs("LEFT", "l.k", "r ON l.k = r.k"),
            Latest => "TABLE results AS SELECT g, EARLIEST_BY_OFFSET(id) AS a, COUNT(*) AS b, \
                       LATEST_BY_OFFSET(id) AS c FROM l WHERE id < 100 GROUP BY g"
                .into(),
            TwoRepartitions => windows(
                "l.g",
                "r.id",
                &format!("l JOIN {within}"),
                "TUMBLING",
                format!("SIZE {size}"),
            ),
        };
        [self.source(0, "l"), self.source(1, "r"), format!("CREATE {query} EMIT {emit};")]
    }

    fn source(&self, side: usize, name: &str) -> String {
        let (kind, key) = match (self.kind, side, self.is_keyed[side]) {
            (TableJoin, 1, _) => ("TABLE", "k STRING PRIMARY KEY"),
            (.., true) => ("STREAM", "k STRING KEY"),
            (.., false) => ("STREAM", "p STRING KEY, k STRING"),
        };
        format!(
            "CREATE {kind} {name} ({key}, id BIGINT, g BIGINT) \
             WITH (kafka_topic='{name}', value_format='json', partitions={});",
            self.partitions
        )
    }

    /// Whether a result replaces the last one of its key.
    pub fn has_updates(&self) -> bool {
        !self.is_final && !matches!(self.kind, InnerJoin | LeftJoin | OuterJoin | TableJoin)
    }
}

impl Row {
    /// The column G.
    pub fn group(&self) -> i64 {
        self.id % 5
    }
}
