//! Writes the files of a setup. The configuration comes last, so a setup exists whole or not at all.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mingle::durable;

use crate::exit::Failure;
use crate::output;
use crate::settings::keys;
use crate::settings::local::{self, Layout};

/// The variables of the systemd service, which would override the new configuration.
const UNIT_VARIABLES: &str = "/etc/default/mingle";
const PUBLIC: u32 = 0o644;

pub(super) fn shown(path: &Path) -> String {
    output::escape(&path.to_string_lossy())
}

/// Returns the text of a file, or nothing if there is no such file.
fn read(path: &Path) -> Result<String, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(failed(path, &error)),
    }
}

/// The package installs a file that has only comments.
fn has_settings(path: &Path) -> Result<bool, Failure> {
    let text = read(path)?;
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    Ok(lines.any(|line| !line.is_empty() && !line.starts_with('#')))
}

/// Returns `true` if `mingle init` has completed a setup here. Fails if something else is in the way.
pub(super) fn is_set_up(layout: &Layout) -> Result<bool, Failure> {
    let (config, has_begun) = (layout.config_file(), layout.contact_file().exists());
    let in_the_way = |path: &Path, content| {
        Failure::Invalid(format!(
            "{} already has {content}, so nothing was changed; keep that setup, or stop its agent \
             and move the {content} away",
            shown(path)
        ))
    };
    if has_settings(&config)? {
        return if has_begun { Ok(true) } else { Err(in_the_way(&config, "settings")) };
    }
    if layout.is_system && has_settings(UNIT_VARIABLES.as_ref())? {
        return Err(in_the_way(UNIT_VARIABLES.as_ref(), "settings"));
    }
    // Nobody has seen the secrets of an interrupted attempt.
    let is_leftover = |path: &PathBuf| {
        let is_draft = path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        has_begun && (is_draft || [layout.keyring_file(), layout.token_file()].contains(path))
    };
    let found = match fs::read_dir(&layout.state) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        found => found.map_err(|error| failed(&layout.state, &error))?,
    };
    let mut paths = found.flatten().map(|entry| entry.path());
    if paths.all(|path| is_leftover(&path) || path.ends_with("lost+found")) {
        return Ok(false);
    }
    Err(in_the_way(&layout.state, "files"))
}

/// Writes all files, or removes the new ones again.
pub(super) fn write(layout: &Layout, keys: &[String], settings: &str) -> Result<(), Failure> {
    let token = STANDARD.encode(keys::random(32)?.as_bytes());
    let tokens = format!(
        "# API tokens, one on each line. Run \"mingle reload\" after a change. For example:\n\
         # write TOKEN name=shop kv=default/shop/ service=shop lock=shop/ event=shop-\n\
         admin {token} name=admin\n"
    );
    let mut created = Vec::new();
    let result = (|| {
        create_directory(&layout.settings, 0o755, &mut created)?;
        let lock = File::open(&layout.settings).and_then(|it| it.lock().map(|()| it));
        let _lock = lock.map_err(|error| failed(&layout.settings, &error))?;
        if is_set_up(layout)? {
            let sentence =
                "another \"mingle init\" has just set up this machine; run this one again";
            return Err(Failure::Failed(sentence.to_owned()));
        }
        let config = durable::behind_links(&layout.config_file());
        let settings = format!("{settings}\n{}", read(&config)?.trim_start_matches('\u{feff}'));
        let contact = output::json(&layout.new_contact());
        create_file(&layout.contact_file(), &contact, PUBLIC, &mut created)?;
        create_directory(&layout.state, 0o700, &mut created)?;
        create_file(&layout.keyring_file(), &output::json(&keys), durable::PRIVATE, &mut created)?;
        create_file(&layout.token_file(), &tokens, durable::PRIVATE, &mut created)?;
        create_file(&config, &settings, PUBLIC, &mut created)
    })();
    if result.is_err() && !has_settings(&layout.config_file()).unwrap_or(true) {
        for path in created.iter().rev() {
            // The first error is the one to report.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
    result
}

fn create_directory(path: &Path, mode: u32, created: &mut Vec<PathBuf>) -> Result<(), Failure> {
    let missing = Vec::from_iter(path.ancestors().take_while(|it| it.symlink_metadata().is_err()));
    created.extend(missing.iter().rev().map(|it| it.to_path_buf()));
    let made = durable::create_folder(path, mode);
    made.and_then(|()| if missing.is_empty() { Ok(()) } else { set_mode(path, mode) })
        .map_err(|error| failed(path, &error))
}

fn create_file(
    path: &Path,
    text: &str,
    mode: u32,
    created: &mut Vec<PathBuf>,
) -> Result<(), Failure> {
    let is_new = path.symlink_metadata().is_err();
    created.extend(is_new.then(|| path.to_owned()));
    let write = || {
        let draft = durable::Draft::beside(path, mode)?;
        io::Write::write_all(&mut draft.file(), text.as_bytes())?;
        if is_new {
            set_mode(draft.path(), mode)?;
            local::inherit_owner(draft.path())?;
        }
        draft.commit()
    };
    write().map_err(|error| failed(path, &error))
}

/// With a strict umask, the user of the service could not read its configuration.
#[cfg(unix)]
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode))
}

#[cfg(not(unix))]
fn set_mode(_path: &Path, _mode: u32) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    let (name, reason) = (shown(path), output::reason(error));
    Failure::Failed(format!("can't use {name}: {reason}; fix that, and run the command again"))
}
