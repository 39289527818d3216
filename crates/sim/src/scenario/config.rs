use std::collections::BTreeMap;

use mingle_proto::{Cidr, CidrError, Config};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::check::ScenarioError;
use crate::base::units::parse_duration;

/// A preset of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    /// For one data centre.
    #[default]
    Lan,
    /// For nodes that are far apart.
    Wan,
    /// For nodes on one machine.
    Local,
}

/// The protocol rules, where mingle and memberlist differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// The rules of mingle.
    #[default]
    Mingle,
    /// The rules of Go memberlist.
    Memberlist,
}

/// Fields of [`Config`] by name. Durations are strings, and all other values have the field's own
/// type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Overrides(pub BTreeMap<String, Value>);

impl Overrides {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the preset with these fields replaced.
    pub(crate) fn apply(&self, profile: Profile, rules: Rules) -> Result<Config, ScenarioError> {
        let preset = match profile {
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
            Profile::Local => Config::local(),
        };
        let preset = match rules {
            Rules::Mingle => preset,
            Rules::Memberlist => preset.with_memberlist_rules(),
        };
        let mut fields = serde_json::to_value(&preset).expect("a config is plain data");
        for (name, value) in self.0.iter().filter(|(name, _)| *name != NETWORKS) {
            let Some(field) = fields.get_mut(name) else {
                return Err(unknown(name, &fields));
            };
            *field = serialized(name, field, value)?;
        }
        let mut config: Config = serde_json::from_value(fields)
            .map_err(|error| ScenarioError::Config { what: error.to_string() })?;
        if let Some(value) = self.0.get(NETWORKS) {
            config.cidrs_allowed = networks(value)?;
        }
        config.check().map_err(|error| ScenarioError::Config { what: error.to_string() })?;
        Ok(config)
    }
}

/// The field that contains networks. They are strings in a scenario, but numbers in the serialized
/// configuration.
const NETWORKS: &str = "cidrs_allowed";

fn networks(value: &Value) -> Result<Vec<Cidr>, ScenarioError> {
    let wrong = |what| ScenarioError::Config { what: format!("{NETWORKS}: {what}") };
    let example = || wrong("write a list of strings, such as [\"10.0.0.0/8\"]".to_owned());
    let network = |value: &Value| {
        let text = value.as_str().ok_or_else(example)?;
        text.parse().map_err(|error: CidrError| wrong(error.to_string()))
    };
    value.as_array().ok_or_else(example)?.iter().map(network).collect()
}

fn unknown(name: &str, fields: &Value) -> ScenarioError {
    let names = fields.as_object().into_iter().flat_map(serde_json::Map::keys).cloned();
    let known = names.collect::<Vec<_>>().join(", ");
    ScenarioError::Config { what: format!("there is no field {name}; the fields are {known}") }
}

/// Converts a value to the field's serialized form. Durations are strings in a scenario, but two
/// numbers in the serialized configuration.
fn serialized(name: &str, field: &Value, value: &Value) -> Result<Value, ScenarioError> {
    // Optional durations are not set in the presets.
    if field.get("secs").is_none() && !field.is_null() {
        return Ok(value.clone());
    }
    let text = value.as_str().ok_or_else(|| ScenarioError::Config {
        what: format!("{name} is a duration; write it as \"250ms\" or \"10s\""),
    })?;
    let time = parse_duration(text)
        .map_err(|what| ScenarioError::Config { what: format!("{name}: {what}") })?;
    Ok(serde_json::to_value(time).expect("a duration is two numbers"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn with(name: &str, value: Value) -> Result<Config, ScenarioError> {
        Overrides(BTreeMap::from([(name.to_owned(), value)])).apply(Profile::Lan, Rules::Mingle)
    }

    #[test]
    fn any_field_can_differ_from_the_preset() {
        let config = with("probe_interval", "2s".into()).unwrap();
        assert_eq!(config, Config { probe_interval: Duration::from_secs(2), ..Config::lan() });
        let config = with("indirect_checks", 5.into()).unwrap();
        assert_eq!(config, Config { indirect_checks: 5, ..Config::lan() });
        let networks = ["10.0.0.0/8", "fd00::1/128"];
        let config = with("cidrs_allowed", Value::from(networks.to_vec())).unwrap();
        let cidrs_allowed = networks.map(|network| network.parse().unwrap()).to_vec();
        assert_eq!(config, Config { cidrs_allowed, ..Config::lan() });
    }

    #[test]
    fn errors_name_the_field_and_the_remedy() {
        for (name, value, expected) in [
            ("probe_intervall", Value::from("2s"), "there is no field probe_intervall"),
            ("probe_interval", Value::from(2), "probe_interval is a duration"),
            ("probe_interval", Value::from("-2s"), "write it as"),
            ("probe_interval", Value::from("0s"), "set it between"),
            ("cidrs_allowed", Value::from(vec!["10.0.0.0"]), "is not a network; write it as"),
            ("cidrs_allowed", Value::from(vec![7]), "write a list of strings"),
            ("cidrs_allowed", Value::from("10.0.0.0/8"), "write a list of strings"),
        ] {
            let text = with(name, value).unwrap_err().to_string();
            assert!(text.contains(expected), "{text}");
        }
    }
}
