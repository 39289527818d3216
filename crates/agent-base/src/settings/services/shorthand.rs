//! The short form of a service: `web:8080,http=/healthz`.

use std::collections::BTreeSet;

use crate::api::services::{CheckDefinition, ServiceDefinition};

pub(super) fn parse(text: &str) -> Result<ServiceDefinition, String> {
    let (head, mut rest) = text.split_once(',').unwrap_or((text, ""));
    let missing_port = match head.rsplit_once('.') {
        Some((_, "json" | "hcl")) => {
            "expected NAME:PORT; to load a Consul JSON file, use the agent's --service-file"
        }
        Some(_) | None => "it has no port; write it as web:8080",
    };
    let (name, port) = head.rsplit_once(':').ok_or(missing_port)?;
    let port = port.trim().parse().ok().filter(|&port| port != 0);
    let port = port.ok_or("the port is not a number from 1 to 65535; write it as web:8080")?;
    let service = ServiceDefinition { name: name.trim().to_owned(), port, ..Default::default() };
    let mut options = Options { service, ..Options::default() };
    while !rest.trim().is_empty() {
        let (key, after) = rest.split_at(rest.find(['=', ',']).unwrap_or(rest.len()));
        let (key, value) = (key.trim(), after.strip_prefix('=').unwrap_or(after));
        // A command can have commas, so it takes the rest.
        let split = value.split_once(',').filter(|_| !key.eq_ignore_ascii_case("command"));
        let (value, after) = split.unwrap_or((value, ""));
        options.add(key, value.trim())?;
        rest = after;
    }
    options.finish()
}

const OPTIONS: [&str; 13] = [
    "http", "tcp", "grpc", "ttl", "command", "check", "interval", "timeout", "tag", "meta.KEY",
    "weight", "address", "id",
];

fn is_option(text: &str) -> bool {
    let key = text.split_once('=').map(|(key, _)| key.trim().to_ascii_lowercase());
    key.is_some_and(|key| OPTIONS.contains(&key.as_str()) || key.starts_with("meta."))
}

#[derive(Default)]
struct Options {
    service: ServiceDefinition,
    checks: Vec<CheckDefinition>,
    /// The times of all checks.
    times: CheckDefinition,
    seen: BTreeSet<String>,
}

impl Options {
    fn add(&mut self, given: &str, value: &str) -> Result<(), String> {
        let (key, text) = (given.to_ascii_lowercase(), Some(value.to_owned()));
        if key != "tag" && !self.seen.insert(key.clone()) {
            return Err(format!("the option {given:?} is given twice; remove one"));
        }
        let (service, none) = (&mut self.service, CheckDefinition::default());
        match key.as_str() {
            "http" => self.checks.push(CheckDefinition { http: text, ..none }),
            "tcp" => self.checks.push(CheckDefinition { tcp: text, ..none }),
            "grpc" => self.checks.push(CheckDefinition { grpc: text, ..none }),
            "ttl" => self.checks.push(CheckDefinition { ttl: text, ..none }),
            "command" if value.split(',').skip(1).any(is_option) => {
                return Err(
                    "the command takes the rest of the text; write it after all other options"
                        .to_owned(),
                );
            }
            "command" => self.checks.push(CheckDefinition { command: text, ..none }),
            "check" if value.eq_ignore_ascii_case("none") => {}
            "check" => {
                return Err(
                    "check can only be none; write http=/healthz, tcp, ttl=30s or command=COMMAND"
                        .to_owned(),
                );
            }
            "interval" => self.times.interval = text,
            "timeout" => self.times.timeout = text,
            "id" => service.id = text,
            "tag" => service.tags.extend(text),
            "weight" => {
                let invalid = |_| format!("the weight {value:?} is not a number from 1 to 65535");
                service.weight = Some(value.parse().map_err(invalid)?);
            }
            "address" => service.address = text,
            _ if key.starts_with("meta.") => {
                service.meta.insert(given["meta.".len()..].to_owned(), value.to_owned());
            }
            _ if given.contains('@') || value.contains('@') && self.seen.contains("http") => {
                return Err("a comma ends the URL; write it as %2C in a password".to_owned());
            }
            _ => {
                return Err(format!(
                    "{given:?} is not an option of a service; use {}, or JSON with the fields of \
                     a table [[service]]",
                    OPTIONS.join(", ")
                ));
            }
        }
        Ok(())
    }

    fn finish(self) -> Result<ServiceDefinition, String> {
        let Self { service, mut checks, times, seen } = self;
        match (seen.contains("check"), checks.is_empty()) {
            (true, false) => return Err("it has check=none and a check; remove one".to_owned()),
            (false, true) => checks.push(CheckDefinition::connect()),
            (true, true) | (false, false) => {}
        }
        for check in &mut checks {
            (check.interval, check.timeout) = (times.interval.clone(), times.timeout.clone());
        }
        Ok(ServiceDefinition { checks: Some(checks), ..service })
    }
}
