//! The directories of `mingle init`, and the file in which commands find its agent.

use std::fs::{self, Metadata};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::output;
use crate::settings::secret_files::shown;

/// The socket of the systemd service.
pub const UNIT_SOCKET: &str = "/run/mingle/http.sock";

/// The places of one setup.
#[derive(Clone, Debug)]
pub struct Layout {
    pub settings: PathBuf,
    /// It also has the secrets, because the agent replaces its keyring, and rereads its tokens.
    pub state: PathBuf,
    pub socket: PathBuf,
    pub is_system: bool,
}

/// The content of `client.json`. The Python client reads it too.
#[derive(Serialize, Deserialize)]
pub struct Contact {
    pub socket: PathBuf,
    /// Its token goes only to the socket. Any local user could listen on a port while the agent is down.
    pub token_file: PathBuf,
}

impl Layout {
    /// Returns the places that `deploy/systemd/mingle.service` expects.
    pub fn system() -> Self {
        let [settings, state, socket] =
            ["/etc/mingle", "/var/lib/mingle", UNIT_SOCKET].map(PathBuf::from);
        Self { settings, state, socket, is_system: true }
    }

    /// Returns `None` if the user has no home directory.
    pub fn user() -> Option<Self> {
        let absolute =
            |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
        let home = std::env::home_dir().filter(|home| home.is_absolute());
        let base = |name, default| absolute(name).or_else(|| Some(home.as_ref()?.join(default)));
        let settings = base("XDG_CONFIG_HOME", ".config")?.join("mingle");
        let state = base("XDG_STATE_HOME", ".local/state")?.join("mingle");
        Some(Self { settings, socket: state.join("http.sock"), state, is_system: false })
    }

    /// Returns the user's own setup, or else that of the system.
    pub fn find() -> Result<Option<(Self, Contact)>, Failure> {
        for layout in Self::user().into_iter().chain([Self::system()]) {
            if let Some(contact) = layout.contact()? {
                return Ok(Some((layout, contact)));
            }
        }
        Ok(None)
    }

    pub fn config_file(&self) -> PathBuf {
        self.settings.join("mingle.toml")
    }

    pub fn contact_file(&self) -> PathBuf {
        self.settings.join("client.json")
    }

    pub fn keyring_file(&self) -> PathBuf {
        self.state.join("keys.json")
    }

    pub fn token_file(&self) -> PathBuf {
        self.state.join("tokens")
    }

    fn contact(&self) -> Result<Option<Contact>, Failure> {
        let path = self.contact_file();
        let Ok(file) = super::files::open(&path) else { return Ok(None) };
        if !file.metadata().is_ok_and(|data| is_trusted(&data)) {
            return Ok(None);
        }
        serde_json::from_reader(std::io::BufReader::new(file)).map(Some).map_err(|_| {
            Failure::Invalid(format!(
                "{} is corrupt; write it as {}",
                shown(&path),
                output::json_line(&self.new_contact()).trim_end()
            ))
        })
    }

    pub fn new_contact(&self) -> Contact {
        Contact { socket: self.socket.clone(), token_file: self.token_file() }
    }
}

impl Contact {
    /// Returns `false` if the token belongs to another user.
    pub fn is_permitted(&self) -> bool {
        !fs::File::open(&self.token_file).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
    }
}

/// Under `sudo -E`, another user's file could otherwise send root's token to that user's socket.
#[cfg(unix)]
fn is_trusted(file: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    [0, rustix::process::geteuid().as_raw()].contains(&file.uid()) && file.mode() & 0o022 == 0
}

#[cfg(not(unix))]
const fn is_trusted(_file: &Metadata) -> bool {
    false
}

#[cfg(unix)]
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(not(unix))]
pub const fn is_root() -> bool {
    false
}

/// Gives a new file to the owner of its directory, who may be the user of the systemd service.
#[cfg(unix)]
pub fn inherit_owner(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::{MetadataExt as _, fchown};
    let (directory, file) =
        (fs::metadata(mingle::durable::folder_of(path))?, fs::File::open(path)?);
    if directory.uid() == file.metadata()?.uid() {
        return Ok(());
    }
    fchown(&file, Some(directory.uid()), Some(directory.gid()))?;
    file.sync_all()
}

#[cfg(not(unix))]
pub fn inherit_owner(_path: &Path) -> std::io::Result<()> {
    Ok(())
}
