//! Candidates for the sample of a JSON Schema. They follow the common keywords, and the caller validates them.

use super::{DEPTH_MAX, TEXT_BYTES_MAX, Walk};
use headwater_schemas::json::Json;
use headwater_schemas::json_schema::JsonSchema;
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind};
use std::collections::BTreeSet;

/// The branches of a `oneOf` or an `anyOf` that a candidate may begin with.
const FIRST_BRANCHES: usize = 3;
/// The most subschemas that apply to one value.
const PARTS_MAX: usize = 64;
/// The longest pattern, and the most steps through one.
const PATTERN_MAX: usize = 4_096;

/// The address of a subschema identifies it.
type Path = Walk<*const Json>;

/// The most complete candidates come first.
pub(super) fn candidates(schema: &JsonSchema) -> impl Iterator<Item = String> {
    let styles = [(true, true), (true, false), (false, true), (false, false)].into_iter();
    let samplers = styles.flat_map(move |(has_optional, uses_examples)| {
        (0..FIRST_BRANCHES).map(move |branch| Sampler {
            schema,
            has_optional,
            uses_examples,
            branch,
        })
    });
    samplers.filter_map(move |it| Some(it.value(schema.root(), &mut Walk::new())?.to_string()))
}

struct Sampler<'a> {
    schema: &'a JsonSchema,
    has_optional: bool,
    uses_examples: bool,
    /// The branch to try first.
    branch: usize,
}

impl<'a> Sampler<'a> {
    fn value(&self, node: &'a Json, walk: &mut Path) -> Option<Json> {
        walk.within(std::ptr::from_ref(node), |walk| self.merged(vec![node], Vec::new(), walk))
    }

    /// Collects the subschemas that apply to one value: through `$ref`, `allOf`, and one branch of each choice.
    fn merged(
        &self,
        mut pending: Vec<&'a Json>,
        mut parts: Vec<&'a Json>,
        walk: &mut Path,
    ) -> Option<Json> {
        while let Some(node) = pending.pop() {
            walk.step()?;
            if node.as_bool() == Some(false) || parts.len() == PARTS_MAX {
                return None;
            }
            if parts.iter().any(|it| std::ptr::eq(*it, node)) {
                continue;
            }
            parts.push(node);
            let lists = [Some(node), node.get("properties")].map(|it| it?.as_object());
            lists.into_iter().flatten().for_each(|it| walk.spend(it.len()));
            walk.spend(list(node.get("required")).len() + list(node.get("type")).len());
            pending.extend(node.get("$ref").and_then(|_| self.schema.resolve(node)));
            pending.extend(list(node.get("allOf")).iter().take(PARTS_MAX).rev());
            let choice = node.get("oneOf").or_else(|| node.get("anyOf"));
            let mut branches: Vec<_> = list(choice).iter().take(PARTS_MAX).collect();
            if let Some(choice) = choice.filter(|_| !branches.is_empty()) {
                let first = self.branch % branches.len();
                branches.rotate_left(first);
                let is_null = |it: &Json| it.get("type").and_then(Json::as_str) == Some("null");
                branches.sort_by_key(|it| is_null(it) == self.is_full(walk));
                // A choice counts as a level, so that the depth bounds the stack. It may recur.
                walk.path.push(std::ptr::from_ref(choice));
                let is_shallow = walk.path.len() < DEPTH_MAX;
                let value = branches.into_iter().filter(|_| is_shallow).find_map(|branch| {
                    self.merged([pending.as_slice(), &[branch]].concat(), parts.clone(), walk)
                });
                walk.path.pop();
                return value;
            }
        }
        self.typed(&parts, walk)
    }

    fn typed(&self, parts: &[&'a Json], walk: &mut Path) -> Option<Json> {
        let get = |keyword: &str| keyword_of(parts, keyword);
        let example = list(get("examples")).first().or_else(|| get("default"));
        let example = example.filter(|it| self.uses_examples && !it.is_null());
        if let Some(given) = get("const").or(example).or_else(|| list(get("enum")).first()) {
            // A schema can use one large constant many times.
            walk.spend(given.to_string().len());
            return Some(given.clone());
        }
        let named = list(get("type")).iter().chain(get("type")).filter_map(Json::as_str);
        let mut types: Vec<_> = named.collect();
        if types.is_empty() {
            let is_object = get("properties").or_else(|| get("required")).is_some();
            types.push(if is_object {
                "object"
            } else if get("items").is_some() {
                "array"
            } else {
                "string"
            });
        }
        types.sort_by_key(|it| *it == "null");
        types.into_iter().find_map(|name| match name {
            "object" => self.object(parts, walk),
            "array" => self.array(parts, walk),
            "string" => Some(string(parts)).inspect(|it| walk.spend(it.len())).map(Json::String),
            "integer" | "number" => Some(number(parts, name == "integer")),
            "boolean" => Some(Json::Bool(false)),
            _ => Some(Json::Null),
        })
    }

    fn object(&self, parts: &[&'a Json], walk: &mut Path) -> Option<Json> {
        let required = parts.iter().copied().flat_map(|it| list(it.get("required")));
        let mut required: BTreeSet<&str> = required.filter_map(Json::as_str).collect();
        let (mut members, mut seen) = (Vec::new(), BTreeSet::new());
        let properties = parts.iter().copied().filter_map(|it| it.get("properties")?.as_object());
        for (name, node) in properties.flatten() {
            let is_required = required.remove(name.as_str());
            if (is_required || self.is_full(walk)) && seen.insert(name) {
                walk.spend(name.len());
                match self.value(node, walk) {
                    Some(value) => members.push((name.clone(), value)),
                    None if is_required => return None,
                    None => {}
                }
            }
        }
        let other = keyword_of(parts, "additionalProperties").unwrap_or(&ANYTHING);
        for name in required {
            walk.spend(name.len());
            members.push((name.to_owned(), self.value(other, walk)?));
        }
        Some(Json::Object(members))
    }

    fn array(&self, parts: &[&'a Json], walk: &mut Path) -> Option<Json> {
        let get = |keyword: &str| keyword_of(parts, keyword);
        let tuple = list(get("prefixItems").or_else(|| get("items")));
        let other = get("items").filter(|it| it.as_array().is_none()).or_else(|| get("contains"));
        let least = count(parts, "minItems").unwrap_or(0);
        let wanted = if self.is_full(walk) { tuple.len().max(1) } else { 0 };
        let mut items = Vec::new();
        for index in 0..wanted.min(count(parts, "maxItems").unwrap_or(wanted)).max(least) {
            match self.value(tuple.get(index).or(other).unwrap_or(&ANYTHING), walk) {
                Some(item) => items.push(item),
                None if index < least => return None,
                None => break,
            }
        }
        Some(Json::Array(items))
    }

    fn is_full(&self, walk: &Path) -> bool {
        self.has_optional && walk.has_room()
    }
}

static ANYTHING: Json = Json::Bool(true);

fn keyword_of<'a>(parts: &[&'a Json], keyword: &str) -> Option<&'a Json> {
    parts.iter().copied().find_map(|part| part.get(keyword))
}

fn list(json: Option<&Json>) -> &[Json] {
    json.and_then(Json::as_array).unwrap_or_default()
}

fn count(parts: &[&Json], keyword: &str) -> Option<usize> {
    keyword_of(parts, keyword)?.as_i64()?.try_into().ok()
}

/// The number nearest to 0 among a few that the bounds suggest.
fn number(parts: &[&Json], is_integer: bool) -> Json {
    let get = |keyword: &str| keyword_of(parts, keyword).and_then(Json::as_f64);
    // Draft 4 has flags in place of the exclusive bounds.
    let exclusive = |keyword: &str, bound: Option<f64>| {
        let is_flag = keyword_of(parts, keyword).and_then(Json::as_bool) == Some(true);
        get(keyword).or(bound.filter(|_| is_flag))
    };
    let (least, most) = (get("minimum"), get("maximum"));
    let (above, below) =
        (exclusive("exclusiveMinimum", least), exclusive("exclusiveMaximum", most));
    let fits = |number: &f64| {
        least.is_none_or(|it| *number >= it)
            && most.is_none_or(|it| *number <= it)
            && above.is_none_or(|it| *number > it)
            && below.is_none_or(|it| *number < it)
            && number.is_finite()
            && (!is_integer || number.fract() == 0.0)
    };
    let step = get("multipleOf").unwrap_or(1.0);
    let (low, high) = (above.or(least).unwrap_or(0.0), below.or(most).unwrap_or(0.0));
    let (up, down) = ((low / step).ceil() * step, (high / step).floor() * step);
    let candidates = [0.0, up, up + step, down, down - step, (low + high) / 2.0];
    Json::Number(candidates.into_iter().find(fits).unwrap_or(0.0).to_string())
}

fn string(parts: &[&Json]) -> String {
    let text = |keyword: &str| keyword_of(parts, keyword).and_then(Json::as_str);
    let least = count(parts, "minLength").unwrap_or(0).min(TEXT_BYTES_MAX);
    let formatted = match text("format").unwrap_or_default() {
        "date-time" => "1970-01-01T00:00:00Z",
        "date" => "1970-01-01",
        "time" => "00:00:00Z",
        "duration" => "P1D",
        "email" | "idn-email" => "user@example.com",
        "hostname" | "idn-hostname" => "example.com",
        "uri" | "iri" | "uri-reference" => "https://example.com",
        "ipv4" => "192.0.2.1",
        "ipv6" => "2001:db8::1",
        "uuid" => "00000000-0000-0000-0000-000000000000",
        "json-pointer" => "/string",
        _ => "",
    };
    if !formatted.is_empty() {
        return formatted.to_owned();
    }
    text("pattern").and_then(|pattern| matching(pattern, least)).unwrap_or_else(|| {
        let length = least.max(6).min(count(parts, "maxLength").unwrap_or(usize::MAX));
        "string".chars().cycle().take(length).collect()
    })
}

/// A short text that matches a pattern, with `least` bytes if a repetition allows that.
fn matching(pattern: &str, least: usize) -> Option<String> {
    let pattern = Some(pattern).filter(|it| it.len() <= PATTERN_MAX)?;
    let hir = ParserBuilder::new().unicode(false).utf8(false).build().parse(pattern).ok()?;
    let spare = least.saturating_sub(hir.properties().minimum_len()?);
    let mut text = Matching { bytes: Vec::new(), spare, steps: 0 };
    text.append(&hir)?;
    String::from_utf8(text.bytes).ok()
}

struct Matching {
    bytes: Vec<u8>,
    /// The bytes that repetitions should add to the shortest match.
    spare: usize,
    steps: usize,
}

impl Matching {
    fn append(&mut self, hir: &Hir) -> Option<()> {
        self.steps += 1;
        if self.steps > PATTERN_MAX || self.bytes.len() > TEXT_BYTES_MAX {
            return None;
        }
        match hir.kind() {
            HirKind::Empty | HirKind::Look(_) => {}
            HirKind::Literal(literal) => self.bytes.extend_from_slice(&literal.0),
            HirKind::Class(Class::Bytes(class)) => {
                let has = |byte: &u8| {
                    class.ranges().iter().any(|it| (it.start()..=it.end()).contains(byte))
                };
                self.bytes.push(b"aA0".iter().copied().chain(b' '..=b'~').find(has)?);
            }
            HirKind::Class(Class::Unicode(class)) => {
                self.bytes.extend(class.ranges().first()?.start().to_string().bytes());
            }
            HirKind::Repetition(repetition) => {
                let (least, most) =
                    (repetition.min as usize, repetition.max.unwrap_or(u32::MAX) as usize);
                let more = self.spare.min(most.saturating_sub(least));
                self.spare -= more;
                (0..least + more).try_for_each(|_| self.append(&repetition.sub))?;
            }
            HirKind::Capture(capture) => self.append(&capture.sub)?,
            HirKind::Concat(all) => all.iter().try_for_each(|it| self.append(it))?,
            HirKind::Alternation(all) => self.append(all.first()?)?,
        }
        Some(())
    }
}
