//! Remembers the hashes of a config in its offsets, because another hash gives each row another key. It does no I/O.

use crate::filter::Patterns;
use crate::gaps::load_field;
use crate::hiding::Names;
use crate::mask::Mask;
use crate::settings::Common;
use headwater_connector::{Error, Json, json};

/// The offset's field. It is JSON in a text: the version, and then `[columns, fingerprint]` for each hash. Without it,
/// no key has a hash, which also holds for the offsets of Debezium.
pub(crate) const FIELD: &str = "headwater_key_hashes";
const VERSION: u64 = 1;
const FINGERPRINT_CHARS: usize = 8;

/// The source passes each offset through this function.
pub fn store(common: &Common, offset: &mut Json) {
    let mut list = vec![Json::from(VERSION)];
    for rule in &common.masks.0 {
        list.extend(fingerprint(&rule.mask).map(|it| json!([rule.list, it])));
    }
    if list.len() > 1
        && let Some(fields) = offset.as_object_mut()
    {
        fields.insert(FIELD.to_owned(), Json::from(list).to_string().into());
    }
}

/// The hashes with which a stored offset's records were written.
#[derive(Default)]
pub(crate) struct KeyHashes(Vec<(Patterns, String)>);

impl KeyHashes {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let hash = |entry: &Json| {
            let [columns, fingerprint] = entry.as_array()?.as_slice() else { return None };
            Some((
                Patterns::parse(FIELD, columns.as_str()?).ok()?,
                fingerprint.as_str()?.to_owned(),
            ))
        };
        let parse = |text: &str| {
            let list: Json = text.parse().ok()?;
            let (_, hashes) = list.as_array()?.split_first().filter(|it| *it.0 == VERSION)?;
            hashes.iter().map(hash).collect::<Option<_>>().map(Self)
        };
        load_field(offset, FIELD, parse).map(Option::unwrap_or_default)
    }

    /// Whether the config gives the table's rows other keys.
    pub(crate) fn has_changed(&self, common: &Common, names: &Names) -> bool {
        names.key.iter().any(|column| {
            let column = format!("{}.{column}", names.table.join("."));
            let then = self.0.iter().find(|it| it.0.may_match(&column)).map(|it| &it.1);
            then != common.masks.find(&column).and_then(fingerprint).as_ref()
        })
    }
}

/// The start of the hash of a fixed text.
fn fingerprint(mask: &Mask) -> Option<String> {
    let Mask::Hash { .. } = mask else { return None };
    mask.apply(FIELD.into(), Some(FINGERPRINT_CHARS), "").as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::COMMON;
    use headwater_connector::Settings;

    fn common(hash: &str, columns: &str) -> Common {
        let given =
            [("topic.prefix".to_owned(), "shop"), (format!("column.mask.hash.{hash}"), columns)];
        let given = given.map(|(name, value)| (name, value.to_owned())).into();
        Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap()
    }

    #[test]
    fn only_another_hash_of_the_key_is_a_change() {
        let names = Names {
            table: ["s", "t"].map(str::to_owned),
            columns: Vec::new(),
            key: vec!["id".to_owned()],
        };
        let (first, mut offset) = (common("v2.MD5.with.salt.a", "s.t.id"), json!({}));
        assert!(KeyHashes::load(Some(&offset)).unwrap().has_changed(&first, &names));
        store(&first, &mut offset);
        assert_eq!(offset[FIELD], r#"[1,["s.t.id","5c088acd"]]"#);
        let stored = KeyHashes::load(Some(&offset)).unwrap();
        for (hash, columns, expected) in [
            ("v2.MD5.with.salt.a", "s.t.(id|name)", false),
            ("v2.MD5.with.salt.b", "s.t.id", true),
            ("MD5.with.salt.a", "s.t.id", true),
            ("v2.MD5.with.salt.a", "s.t.name", true),
        ] {
            assert_eq!(
                stored.has_changed(&common(hash, columns), &names),
                expected,
                "{hash} {columns}"
            );
        }
        assert!(KeyHashes::load(Some(&json!({FIELD: "[2]"}))).is_err());
    }
}
