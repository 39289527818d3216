//! Settings of Serf and Consul, and their equivalents in mingle.

use toml::Value;

use crate::output;

/// The way to convert the value of a setting.
#[derive(Clone, Copy)]
enum Conversion {
    /// The same value.
    Same,
    /// The opposite value, for booleans.
    Opposite,
    /// This value, because theirs has no equivalent.
    This(&'static str),
}

use Conversion::{Opposite, Same, This};

/// The name in Serf or Consul, the name in mingle, and the value to suggest.
const EQUAL: [(&str, &str, Conversion); 24] = [
    ("node_name", "name", Same),
    ("bind_addr", "bind", Same),
    ("advertise_addr", "advertise", Same),
    ("interface", "bind", This("\"the IP of that interface\"")),
    ("client_addr", "http", Same),
    ("rpc_addr", "serf_rpc", Same),
    ("rpc_auth", "serf_rpc_auth", This("\"the key\"")),
    ("start_join", "join", Same),
    ("encrypt_key", "encrypt", This("\"the key\"")),
    ("snapshot_path", "state", This("\"a directory\"")),
    ("data_dir", "state", Same),
    ("tls_ca", "tls_authority", Same),
    ("ca_file", "tls_authority", Same),
    ("datacenter", "consul_datacenter", Same),
    ("node_meta", "tags", Same),
    ("role", "tags", This("{ role = \"web\" }")),
    ("enable_compression", "compress", Same),
    ("disable_compression", "compress", Opposite),
    ("skip_leave_on_interrupt", "leave_on_interrupt", Opposite),
    ("skip_leave_on_terminate", "leave_on_terminate", Opposite),
    ("reconnect_timeout", "reap_time", Same),
    ("tombstone_timeout", "reap_time", Same),
    ("event_handlers", "on", Same),
    ("log_json", "log_format", This("\"json\"")),
];

/// Settings without an equivalent in mingle.
const NOTHING: [&str; 12] = [
    "bootstrap_expect",
    "broadcast_timeout",
    "enable_syslog",
    "protocol",
    "reconnect_interval",
    "rejoin_after_leave",
    "replay_on_join",
    "retry_interval",
    "retry_max",
    "retry_max_attempts",
    "server",
    "statsite_addr",
];

/// Returns the line to write for a setting of Serf or Consul.
pub(super) fn instead_of(key: &str, value: &Value) -> Option<String> {
    if NOTHING.contains(&key) {
        return Some(
            "this Serf or Consul setting has no equivalent in mingle; remove it".to_owned(),
        );
    }
    let (_, ours, conversion) = EQUAL.iter().find(|(theirs, ..)| *theirs == key)?;
    let value = match (conversion, value) {
        (This(value), _) => (*value).to_owned(),
        (Opposite, Value::Boolean(truth)) => (!truth).to_string(),
        (Same | Opposite, value) => output::printable(&value.to_string()),
    };
    Some(format!("mingle has another name for this setting; write {ours} = {value}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::config::settings;

    #[test]
    fn the_equivalent_setting_is_suggested_with_its_value() {
        let table = [
            ("skip_leave_on_interrupt = true", "write leave_on_interrupt = false"),
            ("skip_leave_on_interrupt = false", "write leave_on_interrupt = true"),
            ("start_join = [\"10.77.0.1\"]", "write join = [\"10.77.0.1\"]"),
            ("node_name = \"web-1\"", "write name = \"web-1\""),
            ("encrypt_key = \"secret\"", "write encrypt = \"the key\""),
            ("tls_ca = \"ca.pem\"", "write tls_authority = \"ca.pem\""),
            ("retry_interval = \"30s\"", "remove it"),
        ];
        for (line, expected) in table {
            let table: toml::Table = line.parse().unwrap();
            let (key, value) = table.iter().next().unwrap();
            let error = instead_of(key, value).unwrap();
            assert!(error.ends_with(expected), "{line}: {error}");
        }
    }

    #[test]
    fn foreign_names_are_not_settings_but_their_equivalents_are() {
        let known: Vec<_> = settings().iter().map(|arg| arg.get_id().to_string()).collect();
        let is_known = |id: &str| known.iter().any(|known| known == id);
        for (theirs, ours, _) in EQUAL {
            assert!(!is_known(theirs) && (is_known(ours) || ours == "tags"), "{theirs}: {ours}");
        }
        assert!(!NOTHING.into_iter().any(is_known));
    }
}
