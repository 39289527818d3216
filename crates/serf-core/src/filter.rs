//! The filters of a query, which name members or match a part of a tag.

use std::collections::BTreeMap;

use mingle_wire::msgpack::{ReadError, Reader, Writer};

/// Returns whether a filter selects a member, or `None` if it cannot be read.
pub(crate) fn selects(filter: &[u8], name: &str, tags: &BTreeMap<String, String>) -> Option<bool> {
    match filter {
        [0, names @ ..] => {
            let mut reader = Reader::new(names);
            (0..reader.array().ok()?).try_fold(false, |is_named, _| {
                Some(reader.bytes().ok()? == name.as_bytes() || is_named)
            })
        }
        [1, fields @ ..] => {
            let (mut tag, mut expression) = ("", "");
            let read = Reader::new(fields).structure(
                &["Tag", "Expr"],
                |reader, field| -> Result<(), ReadError> {
                    match field {
                        b"Tag" => tag = reader.str()?,
                        b"Expr" => expression = reader.str()?,
                        _ => reader.skip()?,
                    }
                    Ok(())
                },
            );
            read.ok()?;
            is_match(expression, tags.get(tag).map_or("", String::as_str))
        }
        _ => None,
    }
}

#[cfg(feature = "regex")]
fn is_match(expression: &str, text: &str) -> Option<bool> {
    Some(crate::Pattern::new(expression)?.is_match(text))
}

#[cfg(not(feature = "regex"))]
const fn is_match(_expression: &str, _text: &str) -> Option<bool> {
    None
}

/// Returns the filter that selects one member.
pub(crate) fn by_name(name: &str) -> Vec<u8> {
    let mut filter = vec![0];
    Writer::new(&mut filter).array(1).str(name);
    filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_by_tag_selects_only_with_the_feature_regex() {
        let mut filter = vec![1];
        Writer::new(&mut filter).map(2).str("Tag").str("role").str("Expr").str("web");
        let tags = BTreeMap::from([("role".to_owned(), "web".to_owned())]);
        assert_eq!(selects(&filter, "a", &tags), cfg!(feature = "regex").then_some(true));
        assert_eq!(selects(&by_name("a"), "a", &tags), Some(true));
    }
}
