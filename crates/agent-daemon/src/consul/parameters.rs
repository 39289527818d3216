//! The parameters of Consul's requests.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Query;
use axum::http::Uri;
use mingle_services::{Instance, Status};

use super::filter::Filter;
use super::filter::shapes::Shape;
use crate::error::Error;
use crate::settings::timing::time;
use crate::text::truncated;

/// The longest time for which a blocking query waits.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// The most bytes to keep of the reason for maintenance.
const MAX_REASON: usize = 1 << 10;

#[derive(Clone, Debug, Default)]
pub(super) struct Parameters {
    /// The index of the answer that the client has.
    pub(super) index: Option<u64>,
    wait: Option<Duration>,
    tags: Vec<String>,
    node_meta: Vec<(String, String)>,
    is_passing: bool,
    filter: String,
    /// `true` to sort by the round trip from this agent.
    pub(super) is_near: bool,
    enable: Option<bool>,
    reason: String,
    pub(super) note: String,
    pub(super) replaces_checks: bool,
}

impl Parameters {
    /// Returns the parameter `token` apart, so that a client without rights learns nothing from errors.
    pub(super) fn parse(uri: &Uri, datacenter: &str) -> (Option<String>, Result<Self, Error>) {
        let pairs: Vec<(String, String)> =
            Query::try_from_uri(uri).map(|it| it.0).unwrap_or_default();
        let token = pairs.iter().find(|(name, _)| name == "token").map(|(_, value)| value.clone());
        let mut parameters = Self::default();
        let result = pairs.into_iter().try_for_each(|(name, value)| {
            let why = parameters.add(&name, &value, datacenter);
            why.map_err(|why| Error::invalid(format!("the parameter {name}={value:?} {why}")))
        });
        (token, result.map(|()| parameters))
    }

    fn add(&mut self, name: &str, value: &str, datacenter: &str) -> Result<(), String> {
        match (name, value) {
            ("passing", _) => self.is_passing = truth(value)?,
            ("replace-existing-checks", _) => self.replaces_checks = truth(value)?,
            ("enable", _) => self.enable = Some(truth(value)?),
            ("consistent", _) if truth(value)? => {
                return Err(
                    "is not supported, because each agent responds from its own view; remove it"
                        .into(),
                );
            }
            // Every answer is local, and there is no central configuration.
            (
                "token" | "stale" | "cached" | "consistent" | "pretty" | "merge-central-config",
                _,
            )
            | ("ns" | "partition", "default")
            | ("segment", "_all")
            | ("wan" | "index", "0")
            | (_, "") => {}
            ("index", _) => self.index = Some(value.parse().map_err(|_| "is not a number")?),
            ("wait", _) => {
                self.wait = Some(time(value).map_err(|why| format!("is invalid: {why}"))?);
            }
            ("tag", _) => self.tags.push(value.to_owned()),
            ("node-meta", _) => {
                let (key, value) = value.split_once(':').unwrap_or((value, ""));
                self.node_meta.push((key.to_owned(), value.to_owned()));
            }
            ("near", "_agent") => self.is_near = true,
            ("filter", _) if self.filter.is_empty() => value.clone_into(&mut self.filter),
            ("filter", _) => return Err("is the second filter; join both with and".into()),
            ("reason", _) => truncated(value.trim(), MAX_REASON).clone_into(&mut self.reason),
            ("note", _) => value.clone_into(&mut self.note),
            ("dc", _) if value.eq_ignore_ascii_case(datacenter) => {}
            ("dc", _) => {
                return Err(format!(
                    "is not this cluster; use {datacenter}, or set --consul-datacenter"
                ));
            }
            _ => {
                return Err(
                    "is not supported by mingle; select with tag, node-meta, passing and filter"
                        .into(),
                );
            }
        }
        Ok(())
    }

    pub(super) fn wait(&self) -> Duration {
        self.wait.filter(|wait| !wait.is_zero()).unwrap_or(LONGEST_WAIT / 2).min(LONGEST_WAIT)
    }

    /// Returns the reason for maintenance, or `None` to end that.
    pub(super) fn maintenance(&self) -> Result<Option<&str>, Error> {
        let enable =
            self.enable.ok_or_else(|| Error::invalid("add enable=true or enable=false"))?;
        Ok(enable.then_some(if self.reason.is_empty() {
            "no reason was given"
        } else {
            &self.reason
        }))
    }

    /// Returns the filter for items of this shape.
    pub(super) fn filter(&self, shape: &'static Shape) -> Result<Filter, Error> {
        Filter::new(&self.filter, shape)
            .map_err(|why| Error::invalid(format!("the filter is invalid: {why}")))
    }

    pub(super) fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    pub(super) fn selects_all_nodes(&self) -> bool {
        self.node_meta.is_empty()
    }

    /// Returns `true` if a member has all tags of `node-meta`.
    pub(super) fn selects_node(&self, tags: &BTreeMap<String, String>) -> bool {
        self.node_meta.iter().all(|(key, value)| tags.get(key) == Some(value))
    }

    pub(super) fn selects(&self, instance: &Instance) -> bool {
        self.selects_node(&instance.member_tags)
            && self.tags.iter().all(|tag| instance.service.has_tag(tag))
            && (!self.is_passing || instance.status() == Status::Passing)
    }
}

fn truth(value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "" | "1" | "true" => Ok(true),
        "0" | "false" => Ok(false),
        _ => Err("is neither true nor false".to_owned()),
    }
}
