//! The mode and the owner that a mirror gives its files.

use std::fs::{File, Metadata};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use clap::Args;

#[derive(Args, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rights {
    /// File mode, such as 640; by default, existing files keep their mode and new files follow the
    /// umask
    #[arg(long, value_parser = mode)]
    mode: Option<u32>,
    /// File owner, as USER, USER:GROUP or :GROUP; by default a file keeps its owner and group
    #[arg(long, value_parser = owner)]
    owner: Option<Owner>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Owner {
    user: Option<u32>,
    group: Option<u32>,
}

impl Rights {
    /// Returns the mode for creating a file, which no other user may open before it has its rights.
    pub const fn first_mode(self) -> u32 {
        if self.mode.is_some() { mingle::durable::PRIVATE } else { mingle::durable::SHARED }
    }
}

#[cfg(unix)]
impl Rights {
    pub fn are_those_of(self, file: &Metadata) -> bool {
        let Owner { user, group } = self.owner.unwrap_or_default();
        let pairs = [(self.mode, file.mode() & 0o777), (user, file.uid()), (group, file.gid())];
        pairs.into_iter().all(|(wanted, found)| wanted.is_none_or(|wanted| wanted == found))
    }

    pub fn give_to(self, file: &File) -> io::Result<()> {
        if let Some(Owner { user, group }) = self.owner {
            let explain = |error: io::Error| {
                io::Error::other(format!(
                    "--owner: {}; run the mirror as root, or name only a group of its user",
                    error.kind()
                ))
            };
            fchown(file, user, group).map_err(explain)?;
        }
        self.mode.map_or(Ok(()), |mode| file.set_permissions(std::fs::Permissions::from_mode(mode)))
    }

    /// Lets other users into a new folder if the files are meant for them, whatever the umask is.
    pub fn open_up(self, folder: &Path) -> io::Result<()> {
        if self.owner.is_none() && self.mode.is_none_or(|mode| mode & 0o044 == 0) {
            return Ok(());
        }
        std::fs::set_permissions(
            folder,
            std::fs::Permissions::from_mode(folder.metadata()?.mode() | 0o055),
        )
    }
}

#[cfg(not(unix))]
impl Rights {
    pub fn are_those_of(self, _: &Metadata) -> bool {
        true
    }

    pub fn give_to(self, _: &File) -> io::Result<()> {
        if self == Self::default() {
            Ok(())
        } else {
            Err(io::Error::other("only Unix has --mode; leave it out"))
        }
    }

    pub fn open_up(self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

fn mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text.trim().trim_start_matches("0o"), 8).ok();
    mode.filter(|mode| (0o400..=0o777).contains(mode))
        .ok_or("write three octal digits from 400 to 777, such as 640")
}

#[cfg(unix)]
fn owner(text: &str) -> Result<Owner, String> {
    use nix::unistd::{Group, User};
    let id = |name: &str, kind, find: fn(&str) -> Option<u32>| {
        let found = || find(name).or_else(|| name.parse().ok().filter(|&id| id != u32::MAX));
        let unknown =
            || format!("this machine has no {kind} {name:?}; check the name, or give its number");
        (!name.is_empty()).then(|| found().ok_or_else(unknown)).transpose()
    };
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let owner = Owner {
        user: id(user.trim(), "user", |name| Some(User::from_name(name).ok()??.uid.as_raw()))?,
        group: id(group.trim(), "group", |name| Some(Group::from_name(name).ok()??.gid.as_raw()))?,
    };
    if owner == Owner::default() {
        Err("write it as USER, USER:GROUP or :GROUP".to_owned())
    } else {
        Ok(owner)
    }
}

#[cfg(not(unix))]
fn owner(_: &str) -> Result<Owner, &'static str> {
    Err("only Unix has --owner; leave it out")
}
