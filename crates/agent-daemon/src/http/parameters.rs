//! The arguments of handlers: the agent, names in the path, and query parameters.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};

use crate::agent::Agent;
use crate::error::Error;
use crate::listener::caller::Caller;

/// The agent, as handlers receive it.
pub(super) type AgentState = State<Arc<Agent>>;

/// The client, whose prefixes the handler must apply.
pub(super) type Calling = Extension<Caller>;

/// The name of a member in the path of a request.
pub(super) type Name = Result<Path<String>, PathRejection>;

/// The parameters of a query. A parameter may be repeated.
pub(super) type Pairs = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// Returns the name in the path.
pub(super) fn named(name: Name) -> Result<String, Error> {
    name.map(|Path(name)| name).map_err(|_| Error::invalid("the name in the path is not UTF-8"))
}

/// Returns all parameters in their order.
pub(super) fn pairs(query: Pairs) -> Result<Vec<(String, String)>, Error> {
    let invalid = |_| Error::invalid("the query is not a list of names and values");
    query.map(|Query(pairs)| pairs).map_err(invalid)
}

/// Returns the value of each name. Refuses other names, because a misspelt one would be ignored.
pub(super) fn read<const N: usize>(
    query: Pairs,
    names: [&str; N],
) -> Result<[Option<String>; N], Error> {
    let pairs = pairs(query)?;
    let mut values = [const { None }; N];
    for (name, value) in pairs {
        let unknown =
            || Error::invalid(format!("{name:?} is not a parameter; use {}", names.join(", ")));
        let place = names.iter().position(|known| *known == name).ok_or_else(unknown)?;
        if values[place].replace(value).is_some() {
            return Err(Error::invalid(format!("the parameter {name} is repeated; give it once")));
        }
    }
    Ok(values)
}

/// Parses a parameter such as `30s`.
pub(super) fn time(name: &str, text: Option<&str>) -> Result<Option<Duration>, Error> {
    let invalid = |why| Error::invalid(format!("{name} {:?}: {why}", text.unwrap_or_default()));
    text.map(crate::settings::timing::time).transpose().map_err(invalid)
}

/// Parses a parameter that is `false` by default, and `true` without a value.
pub(super) fn flag(name: &str, text: Option<&str>) -> Result<bool, Error> {
    match text.map(str::to_ascii_lowercase).as_deref() {
        None | Some("false" | "0") => Ok(false),
        Some("true" | "1" | "") => Ok(true),
        Some(other) => {
            Err(Error::invalid(format!("{name} {other:?} is invalid; use true or false")))
        }
    }
}
