//! Reads the JSON of records, pipelines and filters: Extended JSON, and the forms of MongoDB's shell. It keeps the
//! order of fields, and rejects a form that it does not know.

use mongodb::bson::{Bson, Document, Regex, deserialize_from_bson, doc};

/// The most levels of objects and arrays. A server stores no more.
pub const DEPTH_MAX: usize = 180;
/// An object that starts with one of these fields is a single value.
const WRAPPERS: &str = "$oid $date $numberInt $numberLong $numberDouble $numberDecimal $binary $uuid \
    $timestamp $regularExpression $symbol $code $dbPointer $minKey $maxKey $undefined";

pub fn value(text: &str) -> Result<Bson, String> {
    let mut reader = Reader(text);
    let read = reader.value(0).and_then(|value| match reader.0.trim_start() {
        "" => Ok(value),
        _ => Err("the end".to_owned()),
    });
    read.map_err(|wanted| {
        format!("it is not valid JSON: expected {wanted} near byte {}", text.len() - reader.0.len())
    })
}

pub fn document(text: &str) -> Result<Document, String> {
    match value(text)? {
        Bson::Document(document) => Ok(document),
        _ => Err("it must be a JSON object".to_owned()),
    }
}

/// An empty text has no stages.
pub fn pipeline(text: &str) -> Result<Vec<Document>, String> {
    let stages = value(if text.is_empty() { "[]" } else { text })?;
    let stages =
        stages.as_array().map(|it| it.iter().map(|it| it.as_document().cloned()).collect());
    stages.flatten().ok_or_else(|| "it must be a JSON array of objects".to_owned())
}

/// The text that is left. An error names the thing that was expected.
struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Result<Bson, String> {
        if depth > DEPTH_MAX {
            return Err(format!("at most {DEPTH_MAX} levels"));
        }
        if self.takes('{') {
            return self.object(depth).and_then(unwrap);
        }
        if self.takes('[') {
            return self.items(']', depth).map(Bson::Array);
        }
        if self.takes('/') {
            return self.regex();
        }
        if let Some(text) = self.quoted()? {
            return Ok(text.into());
        }
        let word = Some(self.word()).filter(|it| *it != "new").unwrap_or_else(|| self.word());
        if self.takes('(') {
            return call(word, &self.items(')', depth)?);
        }
        let number = word.parse().map(Bson::Int32).or_else(|_| word.parse().map(Bson::Int64));
        let digits = word.strip_prefix('-').unwrap_or(word);
        match word {
            // A double would lose digits.
            _ if number.is_err()
                && !digits.is_empty()
                && digits.bytes().all(|it| it.is_ascii_digit()) =>
            {
                word.parse().map(Bson::Decimal128).map_err(|_| "at most 34 digits".into())
            }
            "true" | "false" => Ok((word == "true").into()),
            "null" => Ok(Bson::Null),
            _ => number.or_else(|_| word.parse().map(Bson::Double)).map_err(|_| "a value".into()),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Document, String> {
        let mut object = Document::new();
        while !self.takes('}') {
            let name = match self.quoted()? {
                None => Some(self.word().to_owned()).filter(|it| !it.is_empty()),
                quoted => quoted,
            };
            let name = name.filter(|_| self.takes(':')).ok_or("a name and a colon")?;
            object.insert(name, self.value(depth + 1)?);
            self.comma('}')?;
        }
        Ok(object)
    }

    fn items(&mut self, end: char, depth: usize) -> Result<Vec<Bson>, String> {
        let mut items = Vec::new();
        while !self.takes(end) {
            items.push(self.value(depth + 1)?);
            self.comma(end)?;
        }
        Ok(items)
    }

    fn comma(&mut self, end: char) -> Result<(), String> {
        match self.takes(',') || self.0.starts_with(end) {
            true => Ok(()),
            false => Err(format!("a comma or {end}")),
        }
    }

    fn quoted(&mut self) -> Result<Option<String>, String> {
        let Some(quote) = ['"', '\''].into_iter().find(|it| self.takes(*it)) else {
            return Ok(None);
        };
        let text = self.until(quote)?;
        if !text.contains('\\') {
            return Ok(Some(text.to_owned()));
        }
        let (mut json, mut characters) = (String::from('"'), text.chars());
        while let Some(character) = characters.next() {
            match (character, (character == '\\').then(|| characters.next()).flatten()) {
                (_, Some('\'')) => json.push('\''),
                (_, Some(escaped)) => json.extend(['\\', escaped]),
                ('"', _) => json.push_str("\\\""),
                ('\0'..' ', _) => json.push_str(&format!("\\u{:04x}", u32::from(character))),
                _ => json.push(character),
            }
        }
        serde_json::from_str(&(json + "\"")).map_err(|_| "a valid string".to_owned())
    }

    fn regex(&mut self) -> Result<Bson, String> {
        let text = |it: &str| it.try_into().map_err(|_| "a regular expression".to_owned());
        let pattern = text(self.until('/')?)?;
        Ok(Bson::RegularExpression(Regex { pattern, options: text(self.word())? }))
    }

    /// The text before the next `end` that no backslash escapes.
    fn until(&mut self, end: char) -> Result<&'a str, String> {
        let mut is_escaped = false;
        let is_end = |character| {
            let is_end = character == end && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_end
        };
        let (text, rest) = self.0.split_once(is_end).ok_or_else(|| format!("a closing {end}"))?;
        self.0 = rest;
        Ok(text)
    }

    fn word(&mut self) -> &'a str {
        let text = self.0.trim_start();
        self.0 = text.trim_start_matches(|it: char| it.is_alphanumeric() || "$_.+-".contains(it));
        text.get(..text.len() - self.0.len()).unwrap_or_default()
    }

    fn takes(&mut self, character: char) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(character).map(|rest| self.0 = rest).is_some()
    }
}

fn call(function: &str, arguments: &[Bson]) -> Result<Bson, String> {
    let text = |it: &Bson| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    unwrap(match (function, arguments) {
        ("ObjectId", [id]) => doc! {"$oid": id},
        ("UUID", [id]) => doc! {"$uuid": id},
        ("BinData", [Bson::Int32(kind), bytes]) => {
            doc! {"$binary": bytes, "$type": format!("{kind:x}")}
        }
        ("ISODate" | "Date", [date]) => doc! {"$date": date},
        ("NumberInt", [number]) => doc! {"$numberInt": text(number)},
        ("NumberLong", [number]) => doc! {"$numberLong": text(number)},
        ("NumberDecimal", [number]) => doc! {"$numberDecimal": text(number)},
        ("Timestamp", [t, i]) => doc! {"$timestamp": {"t": t, "i": i}},
        _ => return Err(format!("Extended JSON in place of {function}()")),
    })
}

fn unwrap(object: Document) -> Result<Bson, String> {
    if !object.keys().next().is_some_and(|it| it.starts_with('$')) {
        return Ok(object.into());
    }
    let object = canonical(&object).unwrap_or(object);
    let first = object.keys().next();
    let Some(name) = WRAPPERS.split(' ').find(|it| first.is_some_and(|first| first == it)) else {
        return Ok(object.into());
    };
    // The library would drop a further field in silence.
    let is_alone = object.len() == 1 || (name == "$code" && object.len() == 2);
    let value = deserialize_from_bson(object.into()).ok().filter(|_| is_alone);
    value.filter(|it| !matches!(it, Bson::Document(_))).ok_or_else(|| format!("a valid {name}"))
}

/// Rewrites the forms of the first Extended JSON, which the sources print, and a date without a time.
fn canonical(object: &Document) -> Option<Document> {
    let text = |name| object.get_str(name).ok();
    match (object.len(), text("$date"), text("$binary"), text("$regex")) {
        (1, Some(day), ..) if day.len() == "2000-01-01".len() => {
            Some(doc! {"$date": format!("{day}T00:00:00Z")})
        }
        (2, _, Some(bytes), _) => {
            let kind = format!("{:0>2}", text("$type")?);
            Some(doc! {"$binary": {"base64": bytes, "subType": kind}})
        }
        (2, _, _, Some(pattern)) => {
            Some(doc! {"$regularExpression": {"pattern": pattern, "options": text("$options")?}})
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_the_shell_mean_the_same_as_extended_json() {
        let shell = r#"{z: ObjectId("0123456789abcdef01234567"), 'a"\'': [/a\/b/i, -1.5e3, null,],
            d: [ISODate('1970-01-02'), new Date(5), {$date: 6}], $n: NumberLong(7), t: Timestamp(1, 2)}"#;
        let extended = r#"{"z": {"$oid": "0123456789abcdef01234567"},
            "a\"'": [{"$regularExpression": {"pattern": "a\\/b", "options": "i"}}, -1500.0, null],
            "d": [{"$date": "1970-01-02T00:00:00Z"}, {"$date": {"$numberLong": "5"}},
            {"$date": "1970-01-01T00:00:00.006Z"}], "$n": {"$numberLong": "7"},
            "t": {"$timestamp": {"t": 1, "i": 2}}}"#;
        let read = document(shell).unwrap();
        assert_eq!(read, document(extended).unwrap());
        assert_eq!(read.keys().collect::<Vec<_>>(), ["z", "a\"'", "d", "$n", "t"]);
        assert_eq!(read.get_i64("$n").unwrap(), 7);
    }

    #[test]
    fn the_first_extended_json_keeps_its_types() {
        let first = r#"[{"$binary": "AQI=", "$type": "80"}, BinData(0, 'AQI='), {"$date": -1},
            {"$regex": "a", "$options": "i"}, 18446744073709551617, {"$type": "int"}]"#;
        let canonical = r#"[{"$binary": {"base64": "AQI=", "subType": "80"}},
            {"$binary": {"base64": "AQI=", "subType": "00"}}, {"$date": {"$numberLong": "-1"}}, /a/i,
            {"$numberDecimal": "18446744073709551617"}, {"$type": "int"}]"#;
        assert_eq!(value(first).unwrap(), value(canonical).unwrap());
        assert!(value(r#"{"$numberLong": "1", "a": 2}"#).is_err());
    }

    #[test]
    fn a_mistake_is_refused() {
        let deep = "[".repeat(100_000);
        for text in ["{}", "[1]", "[{a 1}]", "[{}] x", "[{a: 'b}]", "[{a: f(1)}]", "[{a: }]", &deep]
        {
            assert!(pipeline(text).is_err(), "{text:.20}");
        }
        assert!(pipeline("[{a: {$oid: 'x'}}]").unwrap_err().contains("a valid $oid"));
    }
}
