use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction};
use toml::{Table, Value};

use super::import::{self, Imported};
use super::{foreign, settings};
use crate::exit::Failure;
use crate::output;
use crate::settings::files;

/// The settings from files and variables.
#[derive(Debug, Default)]
pub(super) struct Values {
    values: Vec<Setting>,
    /// Errors about unknown keys and values of a wrong type.
    wrong: Vec<String>,
    /// Warnings about probable mistakes.
    warnings: Vec<String>,
}

/// One setting from a file or a variable.
#[derive(Debug)]
pub(super) struct Setting {
    /// The id of its flag in clap.
    pub(super) id: String,
    /// The place of the setting, for the beginning of errors.
    pub(super) place: String,
    /// The values, as on a command line.
    pub(super) texts: Vec<String>,
    /// The name of the file or variable.
    pub(super) from: String,
}

impl Setting {
    /// Returns the flag without its leading dashes.
    pub(super) fn flag(&self) -> String {
        self.id.replace('_', "-")
    }
}

/// The table in files that has the values of `--tag`.
const TAGS: &str = "tags";
/// The list that may have tables.
const SERVICE: &str = "service";

/// Settings that must not be in `[tags]` by mistake. All members would see the secret, and the
/// agent would run without it.
const SECRETS: [&str; 7] = [
    "serf_rpc_auth",
    "encrypt",
    "encrypt_key",
    "keyring_file",
    "passphrase_file",
    "http_token_file",
    "http_tls_key",
];

impl Values {
    /// Reads those of Serf, and then ours. The last file that has a setting determines its value.
    pub(super) fn read(of_serf: &[PathBuf], files: &[PathBuf]) -> Result<Self, Failure> {
        let mut values = Self::default();
        let known = settings();
        if let Some(first) = of_serf.first() {
            let Imported { table, notes } = import::read(of_serf)?;
            table.iter().for_each(|(key, value)| values.add(first, &known, key, value));
            // Serf's tags are in their place, whatever their names.
            values.warnings = notes;
        }
        for path in files {
            for (key, value) in table(path)? {
                values.add(path, &known, &key, &value);
            }
        }
        Ok(values)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.values.iter()
    }

    /// Adds the settings of a file, except for those that have a value already.
    pub(super) fn add_defaults(&mut self, file: PathBuf) -> Result<(), Failure> {
        let Self { mut values, wrong, warnings } = Self::read(&[], &[file])?;
        values.retain(|setting| self.from(&setting.id).is_none());
        self.values.extend(values);
        self.wrong.extend(wrong);
        self.warnings.extend(warnings);
        Ok(())
    }

    /// Adds the settings from variables, which override those from files.
    pub(super) fn add_variables(&mut self, (said, wrong): (Vec<Setting>, Vec<String>)) {
        for setting in said {
            self.set(setting);
        }
        self.wrong.extend(wrong);
    }

    pub(super) fn wrong(&self) -> &[String] {
        &self.wrong
    }

    pub(super) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the file or variable that a setting comes from.
    pub(super) fn from(&self, id: &str) -> Option<&str> {
        self.values.iter().find(|value| value.id == id).map(|value| value.from.as_str())
    }

    fn set(&mut self, setting: Setting) {
        self.values.retain(|value| value.id != setting.id);
        self.values.push(setting);
    }

    fn add(&mut self, path: &Path, known: &[Arg], key: &str, value: &Value) {
        let id = if key == TAGS { "tag" } else { key };
        let arg = known.iter().find(|arg| arg.get_id() == id && key != "tag");
        let texts = match arg {
            None => Err(foreign::instead_of(key, value).unwrap_or_else(|| nearest(key, known))),
            Some(arg) => texts(arg, key, value),
        };
        let from = output::escape(&path.display().to_string());
        let place = format!("{from}: {}", output::escape(key));
        if let (TAGS, Value::Table(tags)) = (key, value) {
            self.look_for_settings(&place, tags, known);
        }
        match texts {
            Ok(texts) => self.set(Setting { id: id.to_owned(), place, texts, from }),
            Err(reason) => self.wrong.push(format!("{place}: {reason}")),
        }
    }

    /// Reports settings inside `[tags]`. In TOML every line below that header is a tag, which users
    /// easily forget.
    fn look_for_settings(&mut self, place: &str, tags: &Table, known: &[Arg]) {
        // The tag `zone` has the same effect as the setting.
        for key in tags.keys().map(String::as_str).filter(|&key| key != mingle::placement::ZONE) {
            if SECRETS.contains(&key) {
                self.wrong.push(format!(
                    "{place}: {key} is inside [tags], which all members see; move it above [tags]"
                ));
            } else if known.iter().any(|arg| arg.get_id() == key) {
                self.warnings.push(format!(
                    "{place}: {key} is inside [tags], so it is a tag and not the setting with that name; \
                     to change the setting, move it above [tags]"
                ));
            }
        }
    }
}

fn table(path: &Path) -> Result<Table, Failure> {
    let name = output::escape(&path.display().to_string());
    let mut content = Vec::new();
    let read = files::open(path).and_then(|mut file| file.read_to_end(&mut content));
    read.map_err(|error| {
        let reason = output::reason(&error);
        Failure::Invalid(format!("{name} can't be read: {reason}; check its path"))
    })?;
    let text = mingle::decode_text(&content)
        .map_err(|error| Failure::Invalid(format!("{name} {error}")))?;
    text.parse().map_err(|error: toml::de::Error| {
        let line = error.span().map_or(1, |span| text[..span.start].matches('\n').count() + 1);
        Failure::Invalid(format!("{name}, line {line}: {}", output::printable(error.message())))
    })
}

/// Converts a value from a file to arguments, as on a command line.
fn texts(arg: &Arg, key: &str, value: &Value) -> Result<Vec<String>, String> {
    let is_list = matches!(arg.get_action(), ArgAction::Append);
    match value {
        Value::Table(tags) if key == TAGS => tags.iter().map(tag).collect(),
        _ if key == TAGS => Err("expected a table of strings, such as role = \"web\"".to_owned()),
        Value::Array(values) if key == SERVICE => values.iter().map(service).collect(),
        Value::Table(_) if key == SERVICE => Err("write [[service]], with two brackets".to_owned()),
        Value::Array(values) if is_list => values.iter().map(text).collect(),
        Value::Array(_) => Err("expected one value, not a list".to_owned()),
        Value::String(_) if is_list => Err(format!(
            "expected a list of strings; write {key} = [{}]",
            output::printable(&value.to_string())
        )),
        _ if is_list => Err("expected a list of strings, such as [\"10.0.0.1\"]".to_owned()),
        value => Ok(vec![text(value)?]),
    }
}

fn service(value: &Value) -> Result<String, String> {
    if value.is_table() {
        serde_json::to_string(value).map_err(|it| it.to_string())
    } else {
        text(value)
    }
}

fn tag((key, value): (&String, &Value)) -> Result<String, String> {
    let value = value.as_str().ok_or("expected a table of strings, such as role = \"web\"")?;
    Ok(format!("{key}={value}"))
}

fn text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Boolean(truth) => Ok(truth.to_string()),
        Value::Table(_) => Err("expected one value, not a table".to_owned()),
        Value::Float(_) => Err("a decimal number must be in quotes".to_owned()),
        Value::Datetime(_) | Value::Array(_) => {
            Err("expected a string, a whole number, true or false".to_owned())
        }
    }
}

/// Returns the error for an unknown key, with the setting that was probably meant.
fn nearest(key: &str, known: &[Arg]) -> String {
    let names = known.iter().map(|arg| arg.get_id().as_str()).filter(|id| *id != "tag");
    let names: Vec<_> = names.chain([TAGS]).collect();
    let similar = |name: &&&str| strsim::jaro_winkler(name, key);
    let best = names.iter().max_by(|one, other| similar(one).total_cmp(&similar(other)));
    match best.filter(|best| similar(best) > 0.8) {
        Some(best) => format!("there is no such setting; did you mean {best}?"),
        None => format!("there is no such setting; the settings are {}", names.join(", ")),
    }
}
