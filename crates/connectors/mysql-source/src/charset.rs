//! Turns the texts of the log, which have their column's character set, into UTF-8.

use encoding_rs::{BIG5, EUC_JP, EUC_KR, Encoding, GB18030, GBK, SHIFT_JIS, UTF_16BE, UTF_16LE};
use headwater_connector::Error;
use headwater_mysql::Session;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The characters for which the server and the decoder differ, by their bytes.
type Exceptions = BTreeMap<Vec<u8>, char>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Charset {
    Binary,
    Utf8,
    Utf32,
    /// The character for each byte, as the server converts it.
    Narrow(Arc<[char]>),
    Wide(&'static Encoding),
    /// The decoder follows the web's tables, and the server has older ones.
    Corrected(&'static Encoding, Arc<Exceptions>),
    Unknown,
}

impl Charset {
    /// `None` means that the bytes need no change.
    pub(crate) fn decode(&self, bytes: &[u8]) -> Option<String> {
        let or_replace = |it: Option<char>| it.unwrap_or(char::REPLACEMENT_CHARACTER);
        Some(match self {
            Self::Binary | Self::Utf8 | Self::Unknown => return None,
            Self::Utf32 => {
                let units = bytes.as_chunks().0.iter().map(|it| u32::from_be_bytes(*it));
                units.map(char::from_u32).map(or_replace).collect()
            }
            Self::Narrow(table) => {
                bytes.iter().map(|it| or_replace(table.get(usize::from(*it)).copied())).collect()
            }
            Self::Wide(encoding) => encoding.decode_without_bom_handling(bytes).0.into_owned(),
            Self::Corrected(encoding, exceptions) => corrected(encoding, exceptions, bytes),
        })
    }

    pub(crate) fn text(&self, bytes: &[u8]) -> String {
        self.decode(bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned())
    }
}

fn corrected(encoding: &'static Encoding, exceptions: &Exceptions, bytes: &[u8]) -> String {
    let (mut text, mut plain, mut rest) = (String::new(), bytes, bytes);
    while let Some((code, after)) = rest.split_at_checked(width(encoding, rest)) {
        if let Some(character) = exceptions.get(code) {
            let (before, _) = plain.split_at(plain.len() - rest.len());
            text += &encoding.decode_without_bom_handling(before).0;
            text.push(*character);
            plain = after;
        }
        rest = after;
    }
    text + &encoding.decode_without_bom_handling(plain).0
}

/// The number of bytes in the first character.
fn width(encoding: &'static Encoding, bytes: &[u8]) -> usize {
    match bytes {
        [] | [..=0x80, ..] => 1,
        [0xA1..=0xDF, ..] if encoding == SHIFT_JIS => 1,
        [0x8F, ..] if encoding == EUC_JP => 3,
        [_, b'0'..=b'9', ..] if encoding == GB18030 => 4,
        _ => 2,
    }
}

/// The codes in which the server may differ from the decoder: rows of symbols, of vendors and of users.
fn doubtful_codes(encoding: &'static Encoding) -> Vec<Vec<u8>> {
    let (firsts, lasts): (Vec<u8>, Vec<u8>) = if encoding == BIG5 {
        (vec![0xA1, 0xA2, 0xA3, 0xC6, 0xC7, 0xF9], (0x40..=0x7E).chain(0xA1..=0xFE).collect())
    } else if encoding == SHIFT_JIS {
        (vec![0x81], (0x40..=0x7E).chain(0x80..=0xFC).collect())
    } else if encoding == GB18030 {
        (vec![0xA3, 0xA6, 0xFE], (0x40..=0x7E).chain(0x80..=0xFE).collect())
    } else if encoding == EUC_JP {
        ((0xA1..=0xA2).chain(0xF3..=0xFE).collect(), (0xA1..=0xFE).collect())
    } else {
        (vec![0xA1], (0xA1..=0xFE).collect())
    };
    let pairs = firsts.iter().flat_map(|first| lasts.iter().map(|last| vec![*first, *last]));
    let triples = pairs.clone().filter(|_| encoding == EUC_JP).map(|it| [vec![0x8F], it].concat());
    pairs.chain(triples).collect()
}

/// Asks the server for the characters of these bytes.
async fn convert(session: &mut Session, name: &str, bytes: &[u8]) -> Result<Vec<char>, Error> {
    let sql =
        format!("select convert(convert(x'{}' using {name}) using utf8mb4)", hex::encode(bytes));
    Ok(session.row(&sql).await?.text(0).chars().collect())
}

async fn read_exceptions(
    session: &mut Session,
    name: &str,
    encoding: &'static Encoding,
) -> Result<Charset, Error> {
    let codes = doubtful_codes(encoding);
    let characters = convert(session, name, &codes.concat()).await?;
    if characters.len() != codes.len() {
        return Ok(Charset::Unknown);
    }
    let differs = |(code, character): &(Vec<u8>, char)| {
        !encoding.decode_without_bom_handling(code).0.chars().eq([*character])
    };
    let exceptions = codes.into_iter().zip(characters).filter(differs).collect();
    Ok(Charset::Corrected(encoding, Arc::new(exceptions)))
}

/// The server's character sets.
#[derive(Default)]
pub(crate) struct Charsets {
    /// Each has the most bytes of one character.
    by_name: BTreeMap<String, (Charset, usize)>,
    collations: BTreeMap<usize, String>,
}

impl Charsets {
    pub(crate) async fn read(session: &mut Session) -> Result<Self, Error> {
        let mut all = Self::default();
        let bytes = Vec::from_iter(0..=u8::MAX);
        let sql = "select character_set_name, maxlen from information_schema.character_sets";
        for row in session.query(sql).await? {
            let name = row.text(0);
            let charset = match name {
                "binary" => Charset::Binary,
                "ascii" | "utf8" | "utf8mb3" | "utf8mb4" => Charset::Utf8,
                "utf32" => Charset::Utf32,
                "ucs2" | "utf16" => Charset::Wide(UTF_16BE),
                "utf16le" => Charset::Wide(UTF_16LE),
                "cp932" => Charset::Wide(SHIFT_JIS),
                "euckr" => Charset::Wide(EUC_KR),
                "gbk" => Charset::Wide(GBK),
                "sjis" => read_exceptions(session, name, SHIFT_JIS).await?,
                "ujis" | "eucjpms" => read_exceptions(session, name, EUC_JP).await?,
                "gb2312" => read_exceptions(session, name, GBK).await?,
                "gb18030" => read_exceptions(session, name, GB18030).await?,
                "big5" => read_exceptions(session, name, BIG5).await?,
                _ if row.number(1) == 1 && name.chars().all(char::is_alphanumeric) => {
                    let table = convert(session, name, &bytes).await?;
                    if table.len() == 256 {
                        Charset::Narrow(table.into())
                    } else {
                        Charset::Unknown
                    }
                }
                _ => Charset::Unknown,
            };
            all.by_name.insert(name.to_owned(), (charset, row.number(1) as usize));
        }
        // Since MariaDB 10.10, only the first table has all ids. Other servers have no ids in it.
        let sql = "select id, character_set_name from information_schema";
        let rows =
            match session.query(&format!("{sql}.collation_character_set_applicability")).await {
                Err(fault) if !fault.error.is_transient() => {
                    session.query(&format!("{sql}.collations")).await
                }
                outcome => outcome,
            };
        all.collations =
            rows?.iter().map(|it| (it.number(0) as usize, it.text(1).into())).collect();
        Ok(all)
    }

    fn find(&self, name: &str) -> Option<&(Charset, usize)> {
        let alias = match name {
            "utf8" => "utf8mb3",
            "utf8mb3" => "utf8",
            other => other,
        };
        self.by_name.get(name).or_else(|| self.by_name.get(alias))
    }

    pub(crate) fn named(&self, name: &str) -> Charset {
        self.find(name).map_or(Charset::Unknown, |it| it.0.clone())
    }

    /// The most bytes of one character.
    pub(crate) fn width(&self, name: &str) -> usize {
        self.find(name).map_or(1, |it| it.1)
    }

    pub(crate) fn name_of_collation(&self, id: usize) -> Option<&str> {
        self.collations.get(&id).map(String::as_str)
    }

    pub(crate) fn of_collation(&self, id: usize) -> Charset {
        self.name_of_collation(id).map_or(Charset::Unknown, |name| self.named(name))
    }
}
