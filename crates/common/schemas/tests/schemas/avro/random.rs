//! Draws pairs of related schemas from a seed.
//!
//! Each type draws its parts from a seed of its own. A second source of numbers, the noise, changes
//! a few choices, so two schemas from one seed differ only in those places.

use headwater_types::SplitMix64;

struct Dice(SplitMix64);

impl Dice {
    fn new(seed: u64) -> Self {
        Self(SplitMix64::new(seed))
    }

    fn next(&mut self) -> u64 {
        self.0.draw()
    }

    fn below(&mut self, count: usize) -> usize {
        (self.next() % count as u64) as usize
    }
}

/// A reader's and a writer's schema.
pub fn pair(seed: u64) -> [String; 2] {
    let mut dice = Dice::new(seed);
    let (shape, rarity) = (dice.next(), [16, 32, 64, 100][dice.below(4)]);
    [0, 1].map(|_| {
        let mut author = Author { noise: Dice::new(dice.next()), rarity, defined: Vec::new() };
        author.draw(Dice::new(shape), 0, "", false).text
    })
}

/// Each primitive type with a default that fits it.
const PRIMITIVES: [(&str, &str); 8] = [
    ("null", "null"),
    ("boolean", "true"),
    ("int", "-7"),
    ("long", "12345678901"),
    ("float", "1.50"),
    ("double", "1e10"),
    ("bytes", r#""\u00ff\u0000""#),
    ("string", r#""a\"é\n""#),
];

const PROPERTIES: [&str; 8] = [
    r#","z":1,"a":{"y":[0.10,null],"b":true}"#,
    r#","logicalType":"date""#,
    r#","scale":2,"logicalType":"decimal","precision":4"#,
    r#","doc":"Über\ttext""#,
    "",
    "",
    "",
    "",
];

struct Drawn {
    text: String,
    /// The name that must be unique in a union.
    key: String,
    default: Option<String>,
}

struct Author {
    noise: Dice,
    /// The noise changes one choice in this many.
    rarity: usize,
    /// The full names of the named types so far, with the records that are still open.
    defined: Vec<String>,
}

impl Author {
    fn is_changed(&mut self) -> bool {
        self.noise.below(self.rarity) == 0
    }

    fn choose(&mut self, dice: &mut Dice, count: usize) -> usize {
        let usual = dice.below(count);
        if self.is_changed() { self.noise.below(count) } else { usual }
    }

    fn draw(&mut self, mut dice: Dice, depth: usize, namespace: &str, in_union: bool) -> Drawn {
        if !in_union && self.is_changed() {
            let inner = self.draw(dice, depth, namespace, true);
            let text =
                format!("[{}{}]", if inner.key == "null" { "" } else { "\"null\"," }, inner.text);
            return Drawn { text, key: "union".into(), default: Some("null".into()) };
        }
        let kind = match depth {
            0 => [13, 13, 13, 13, 13, 10, 9, 6][dice.below(8)],
            1..4 => self.choose(&mut dice, 15),
            _ => self.choose(&mut dice, 8),
        };
        let extra = PROPERTIES[self.choose(&mut dice, PROPERTIES.len())];
        let plain = |text, key: &str, default: &str| Drawn {
            text,
            key: key.into(),
            default: Some(default.into()),
        };
        match kind {
            4 | 5 if !self.defined.is_empty() => {
                let name = &self.defined[dice.below(self.defined.len())];
                Drawn { text: format!("{name:?}"), key: name.clone(), default: None }
            }
            6 | 7 | 13 | 14 => self.named(kind, dice, depth, namespace, extra),
            8 | 9 => {
                let (word, key, default) =
                    [("array", "items", "[]"), ("map", "values", "{}")][kind - 8];
                let inner = self.draw(dice, depth + 1, namespace, false).text;
                plain(format!(r#"{{"{key}":{inner}{extra},"type":"{word}"}}"#), word, default)
            }
            10..=12 if !in_union => self.union(dice, depth, namespace),
            _ => {
                let (word, default) = PRIMITIVES[self.choose(&mut dice, PRIMITIVES.len())];
                match dice.below(2) {
                    0 => plain(format!("{word:?}"), word, default),
                    _ => plain(format!(r#"{{"type":"{word}"{extra}}}"#), word, default),
                }
            }
        }
    }

    fn union(&mut self, mut dice: Dice, depth: usize, namespace: &str) -> Drawn {
        let mut branches: Vec<Drawn> = Vec::new();
        for _ in 0..self.choose(&mut dice, 5) {
            let known = self.defined.len();
            let branch = self.draw(Dice::new(dice.next()), depth + 1, namespace, true);
            if self.is_changed() || branches.iter().any(|other| other.key == branch.key) {
                self.defined.truncate(known);
            } else {
                branches.push(branch);
            }
        }
        let texts: Vec<_> = branches.iter().map(|branch| branch.text.as_str()).collect();
        let default = branches.last().and_then(|branch| branch.default.clone());
        Drawn { text: format!("[{}]", texts.join(" , ")), key: "union".into(), default }
    }

    fn named(
        &mut self,
        kind: usize,
        mut dice: Dice,
        depth: usize,
        outer: &str,
        extra: &str,
    ) -> Drawn {
        let usual = format!("T{:x}", dice.next() >> 24);
        let namespace = [outer, outer, "a", "a.b"][self.choose(&mut dice, 4)];
        let name = if self.is_changed() { format!("{usual}x") } else { usual.clone() };
        let full = if namespace.is_empty() { name.clone() } else { format!("{namespace}.{name}") };
        let mut head = match dice.below(2) {
            0 if namespace == outer => format!(r#""name":"{name}""#),
            0 => format!(r#""namespace":"{namespace}","name":"{name}""#),
            _ => format!(r#""name":"{full}""#),
        };
        head += &match self.noise.below(6) {
            0 => format!(r#","aliases":["{usual}x","{usual}"]"#),
            1 => format!(r#","aliases":["a.{usual}",".{usual}x"]"#),
            _ => String::new(),
        };
        // Java cannot refer to an open record without a namespace from inside a namespace.
        let is_visible_inside = !namespace.is_empty();
        self.defined.extend(is_visible_inside.then(|| full.clone()));
        let (body, default) = match kind {
            6 => {
                let symbols = ["A", "B", "C", "D"].into_iter().filter(|_| !self.is_changed());
                let symbols: Vec<_> = symbols.chain(["Z"]).collect();
                let default = [r#","default":"Z""#, "", ""][self.choose(&mut dice, 3)];
                (format!(r#""type":"enum","symbols":{symbols:?}{default}"#), Some("\"Z\"".into()))
            }
            7 => {
                let size = self.choose(&mut dice, 3) + usize::from(self.is_changed());
                (
                    format!(r#""type":"fixed","size":{size}"#),
                    Some(format!("{:?}", "x".repeat(size))),
                )
            }
            _ => {
                let fields = self.fields(dice, depth, namespace).join(",");
                (format!(r#""fields":[{fields}],"type":"record""#), None)
            }
        };
        self.defined.extend((!is_visible_inside).then(|| full.clone()));
        Drawn { text: format!("{{{head}{extra},{body}}}"), key: full, default }
    }

    fn fields(&mut self, mut dice: Dice, depth: usize, namespace: &str) -> Vec<String> {
        let mut fields = Vec::new();
        for _ in 0..dice.below(5) + usize::from(depth == 0) {
            let mut dice = Dice::new(dice.next());
            if self.is_changed() {
                continue;
            }
            let usual = format!("f{:x}", dice.next() >> 24);
            let mut head = match (self.is_changed(), self.noise.below(3)) {
                (false, 0) => format!(r#""name":"{usual}","aliases":["{usual}x"]"#),
                (false, _) => format!(r#""name":"{usual}""#),
                (true, 0) => format!(r#""name":"{usual}x""#),
                (true, _) => format!(r#""aliases":["{usual}"],"name":"{usual}x""#),
            };
            head += [r#","order":"DESCENDING""#, r#","p":[1],"doc":"""#, "", ""][dice.below(4)];
            let inner = self.draw(Dice::new(dice.next()), depth + 1, namespace, false);
            if let Some(default) = inner.default.filter(|_| self.choose(&mut dice, 2) == 0) {
                let default = if self.is_changed() { "7" } else { &default };
                head += &format!(r#","default":{default}"#);
            }
            fields.push(format!(r#"{{{head},"type":{}}}"#, inner.text));
        }
        if self.is_changed() {
            fields.reverse();
        }
        fields
    }
}
