//! Settings from environment variables. An empty variable counts as unset.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};

use super::file::Setting;
use super::settings;

/// Reads the variables of these arguments, except for those with a flag on the command line. Also
/// returns an error for each invalid variable.
pub(super) fn read(args: &[Arg], given: &ArgMatches) -> (Vec<Setting>, Vec<String>) {
    let (mut said, mut wrong) = (Vec::new(), Vec::new());
    for arg in args {
        let id = arg.get_id().as_str();
        let Some(name) = arg.get_env() else { continue };
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        let is_flag = given.value_source(id) == Some(ValueSource::CommandLine);
        let Some(value) = value.filter(|_| !is_flag) else { continue };
        let name = name.to_string_lossy().into_owned();
        match texts(arg, value) {
            Ok(texts) => said.push(Setting {
                id: id.to_owned(),
                place: format!("the variable {name}"),
                texts,
                from: name,
            }),
            Err(reason) => wrong.push(format!("the variable {name} {reason}")),
        }
    }
    (said, wrong)
}

/// Converts a value to arguments, as on a command line. Errors do not repeat it, because it may be
/// a secret.
fn texts(arg: &Arg, value: OsString) -> Result<Vec<String>, String> {
    let text =
        value.into_string().map_err(|_| "is not valid UTF-8; correct its encoding".to_owned())?;
    // Released versions kept spaces and line breaks in these values, so never trim them silently.
    let is_free = ["name", "label", "tag"].contains(&arg.get_id().as_str());
    if is_free && text.ends_with(['\r', '\n']) {
        return Err(format!(
            "ends with a line break; remove it, or use --{} if you need it",
            arg.get_long().unwrap_or_default()
        ));
    }
    // Values often come from files that end with a line break, such as secrets in Kubernetes.
    let text = if is_free { &text } else { text.trim() };
    if ['"', '\'']
        .iter()
        .any(|quote| text.len() > 1 && text.starts_with(*quote) && text.ends_with(*quote))
    {
        return Err(format!(
            "has quotes around its value, which \"docker run --env-file\" keeps; remove them, or use --{} \
             if you need them",
            arg.get_long().unwrap_or_default()
        ));
    }
    Ok(match arg.get_value_delimiter() {
        Some(delimiter) if matches!(arg.get_action(), ArgAction::Append) => {
            let texts = text.split(delimiter).map(str::trim).filter(|text| !text.is_empty());
            texts.map(str::to_owned).collect()
        }
        Some(_) | None => vec![text.to_owned()],
    })
}

/// Returns a warning for each variable whose name is similar to that of a setting. It is not an
/// error, because Kubernetes sets such variables for a service with the name `mingle`.
pub(super) fn strange(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<String> {
    let args = settings();
    let known: Vec<_> = args.iter().filter_map(|arg| arg.get_env()?.to_str()).collect();
    let names = variables.filter_map(|(name, _)| name.into_string().ok());
    let strange = names.filter(|name| name.starts_with(PREFIX) && !known.contains(&name.as_str()));
    let sentence = |name: String| {
        let distance = |other: &&&str| strsim::damerau_levenshtein(&name, other);
        // Secrets such as a passphrase only come from files.
        let of_file = known.iter().find(|known| known.strip_suffix("_FILE") == Some(&name));
        let nearest =
            known.iter().min_by_key(distance).filter(|known| distance(known) <= MISSPELLED);
        let of_alias = args.iter().find_map(|arg| {
            let flag = name.strip_prefix(PREFIX)?.to_lowercase().replace('_', "-");
            arg.get_all_aliases()?.contains(&flag.as_str()).then(|| arg.get_env()?.to_str())?
        });
        let nearest = of_alias.as_ref().or(nearest).or(of_file)?;
        Some(format!("the variable {name} is not a setting; did you mean {nearest}?"))
    };
    strange.filter_map(sentence).collect()
}

/// The prefix of all variables.
const PREFIX: &str = "MINGLE_";
/// The most typing errors in a misspelled name: wrong, missing, extra or swapped letters.
const MISSPELLED: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_misspelled_variables_get_a_warning() {
        let told = |names: &[&str]| strange(names.iter().map(|name| ((*name).into(), "1".into())));
        assert!(told(&["MINGLE_DATA_DIR"])[0].ends_with("did you mean MINGLE_STATE?"));
        let fine = [
            "MINGLE_PROFILE",
            "MINGLE_PORT",
            "MINGLE_PORT_7946_TCP_ADDR",
            "MINGLE_SERVICE_HOST",
            "MINGLE_SERVICE_PORT_HTTP",
            "MINGLE_HTTP_PORT",
            "MINGLE_HTTP_SERVICE_HOST",
            "MINGLE_HTTP_CA",
            "HOME",
        ];
        assert!(told(&fine).is_empty());
        let expected = [
            "the variable MINGLE_PROFLE is not a setting; did you mean MINGLE_PROFILE?",
            "the variable MINGLE_TAGS is not a setting; did you mean MINGLE_TAG?",
            "the variable MINGLE_PASSPHRASE is not a setting; did you mean MINGLE_PASSPHRASE_FILE?",
        ];
        assert_eq!(told(&["MINGLE_PROFLE", "MINGLE_TAGS", "MINGLE_PASSPHRASE"]), expected);
    }

    #[test]
    fn quotes_and_line_breaks_are_refused_and_lists_may_end_with_a_comma() {
        let known = settings();
        let of = |id: &str, value: &str| {
            texts(known.iter().find(|arg| arg.get_id() == id).unwrap(), value.into())
        };
        let fine = |texts: &[&str]| Ok(texts.iter().map(|text| (*text).to_owned()).collect());
        assert_eq!(of("retry_join", "10.0.0.1,"), fine(&["10.0.0.1"]));
        assert_eq!(of("join", "10.0.0.1, web-1 ,"), fine(&["10.0.0.1", "web-1"]));
        assert_eq!(of("tag", "role=a,b"), fine(&["role=a,b"]));
        assert_eq!(of("encrypt", " secret\r\n"), fine(&["secret"]));
        assert_eq!(of("label", "it's \"blue\""), fine(&["it's \"blue\""]));
        for arg in &known {
            for value in ["\"secret\"", "'secret'"] {
                let reason = texts(arg, value.into()).unwrap_err();
                assert!(reason.contains("quotes") && !reason.contains("secret"), "{reason}");
            }
            let is_free = ["name", "label", "tag"].contains(&arg.get_id().as_str());
            assert_eq!(texts(arg, "secret\r\n".into()).is_err(), is_free);
        }
    }
}
