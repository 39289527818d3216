//! Query parameters that are optional and not repeated.

use std::time::Duration;

use axum::extract::Query;

use super::Pairs;
use super::problem::{Refusal, bad_request};

/// Returns the value of each name. Refuses other names, because a misspelt one would be ignored.
pub(super) fn read<const N: usize>(
    query: Pairs,
    names: [&str; N],
) -> Result<[Option<String>; N], Refusal> {
    let Query(pairs) =
        query.map_err(|_| bad_request("the query is not a list of names and values"))?;
    let mut values = [const { None }; N];
    for (name, value) in pairs {
        let unknown =
            || bad_request(format!("{name:?} is not a parameter; use {}", names.join(", ")));
        let place = names.iter().position(|known| *known == name).ok_or_else(unknown)?;
        if values[place].replace(value).is_some() {
            return Err(bad_request(format!("the parameter {name} is repeated; give it once")));
        }
    }
    Ok(values)
}

/// Parses a parameter such as `30s`.
pub(super) fn time(name: &str, text: Option<&str>) -> Result<Option<Duration>, Refusal> {
    let invalid = |why| bad_request(format!("{name} {:?}: {why}", text.unwrap_or_default()));
    text.map(crate::settings::timing::time).transpose().map_err(invalid)
}

/// Parses a parameter that is `false` by default, and `true` without a value.
pub(super) fn flag(name: &str, text: Option<&str>) -> Result<bool, Refusal> {
    match text.map(str::to_ascii_lowercase).as_deref() {
        None | Some("false" | "0") => Ok(false),
        Some("true" | "1" | "") => Ok(true),
        Some(other) => Err(bad_request(format!("{name} {other:?} is invalid; use true or false"))),
    }
}
