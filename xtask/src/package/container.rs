//! Tests the Containerfile without a container engine: builds the last stage as a folder and runs
//! its entry point there.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use super::agent::Agent;
use super::room::{Room, in_network_of};
use super::{BUILD, LINK, container_file, fresh, static_binary};
use crate::notices;
use crate::shell::{output, root, run as shell};

/// Builds the folder and runs the agent in it as the Containerfile specifies.
///
/// # Errors
///
/// Fails if the file has an unsupported instruction, or if the agent does not work in the folder.
pub(super) fn check() -> Result<()> {
    let text = fs::read_to_string(container_file())?;
    let image = Image::parse(&text)?;
    ensure!(
        text.contains(&format!("cargo {} ", BUILD.join(" "))) && text.contains(&LINK.join(" ")),
        "the Containerfile does not compile the agent as `cargo xtask package` does"
    );
    ensure!(
        text.contains("cargo run --locked -p xtask -- notices /out "),
        "the Containerfile does not create the licence notices"
    );
    let folder = self::image()?;
    let size = output(Command::new("du").args(["--summarize", "--bytes"]).arg(&folder))?;
    println!("the image has {} bytes", size.split_whitespace().next().unwrap_or_default());
    let state = image.command.last().context("CMD is empty")?;
    let room = Room::locked(&folder, &image.user, state);
    let words = image.entry.iter().chain(&image.command).map(String::as_str).chain(["--json"]);
    let agent = Agent::start(room.command(words))?;
    shell(&mut room.beside(agent.id(), image.health.iter().map(String::as_str)))
        .context("HEALTHCHECK")?;
    let open = open_ports(&agent)?;
    ensure!(
        open == image.ports,
        "the agent listens on {open:?}, but EXPOSE lists {:?}",
        image.ports
    );
    agent.leave(image.signal.trim_start_matches("SIG")).context("STOPSIGNAL")?;
    let files = fs::read_dir(folder.join(&state[1..]))?.collect::<Result<Vec<_>, _>>()?;
    let is_state = |file: &fs::DirEntry| file.path().extension().is_some_and(|e| e == "state");
    ensure!(files.iter().any(is_state), "the agent left no state file in {state}");
    println!("the image's entry point runs as {}, listens on {open:?} and leaves", image.user);
    Ok(())
}

/// Returns a folder with the files of the image.
pub(super) fn image() -> Result<PathBuf> {
    let (image, folder) = (Image::parse(&fs::read_to_string(container_file())?)?, fresh("image")?);
    image.lay_out(&folder, &static_binary::built(static_binary::TARGET)?)?;
    Ok(folder)
}

/// Returns the ids of the image's user and group, with a colon between them.
pub(super) fn user() -> Result<String> {
    Ok(Image::parse(&fs::read_to_string(container_file())?)?.user)
}

/// Returns all open ports in the agent's network namespace, for example `7946/tcp`.
fn open_ports(agent: &Agent) -> Result<BTreeSet<String>> {
    let sockets = ["ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp"];
    let text = output(&mut in_network_of(agent.id(), sockets))?;
    let port = |line: &str| {
        let words: Vec<_> = line.split_whitespace().collect();
        let (_, port) = words.get(4)?.rsplit_once(':')?;
        Some(format!("{port}/{}", words[0]))
    };
    Ok(text.lines().filter_map(port).collect())
}

/// The last stage of a Containerfile. Only the instructions that ours uses are supported.
#[derive(Debug, Default)]
struct Image {
    copies: Vec<Copied>,
    user: String,
    ports: BTreeSet<String>,
    signal: String,
    health: Vec<String>,
    entry: Vec<String>,
    command: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
struct Copied {
    is_built: bool,
    owner: Option<(u32, u32)>,
    sources: Vec<String>,
    to: String,
}

impl Image {
    fn parse(text: &str) -> Result<Self> {
        let lines: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let text = lines.join("\n").replace("\\\n", " ");
        let (_, stage) =
            text.rsplit_once("FROM scratch\n").context("no last stage from scratch")?;
        let mut image = Self::default();
        for line in stage.lines().filter(|line| !line.is_empty()) {
            let (instruction, rest) = line.split_once(' ').unwrap_or((line, ""));
            match instruction {
                "LABEL" => {}
                "COPY" => image.copies.push(Copied::parse(rest)?),
                "USER" => rest.clone_into(&mut image.user),
                "EXPOSE" => image.ports = rest.split_whitespace().map(str::to_owned).collect(),
                "STOPSIGNAL" => rest.clone_into(&mut image.signal),
                "HEALTHCHECK" => {
                    let (_, command) =
                        rest.split_once("CMD ").context("HEALTHCHECK without CMD")?;
                    image.health = serde_json::from_str(command)?;
                }
                "ENTRYPOINT" => image.entry = serde_json::from_str(rest)?,
                "CMD" => image.command = serde_json::from_str(rest)?,
                _ => bail!("{line:?} is not supported without a container engine"),
            }
        }
        let (user, group) = image.user.split_once(':').context("USER has no group")?;
        let (user, group): (u32, u32) = (user.parse()?, group.parse()?);
        ensure!(user > 0 && group > 0, "USER is root");
        Ok(image)
    }

    /// Copies the contents of the image to a folder.
    fn lay_out(&self, folder: &Path, binary: &Path) -> Result<()> {
        for copied in &self.copies {
            for source in &copied.sources {
                let to = copied.place_of(source, folder);
                fs::create_dir_all(to.parent().unwrap_or(folder))?;
                match (copied.is_built, source.as_str()) {
                    (true, "/out/mingle") => drop(fs::copy(binary, &to)?),
                    (true, "/out/state") => fs::create_dir(&to)?,
                    (true, file) => {
                        let name =
                            file.strip_prefix("/out/").filter(|n| notices::FILES.contains(n));
                        let name = name
                            .with_context(|| format!("the first stage does not create {file}"))?;
                        fs::copy(super::folder().join(name), &to)?;
                    }
                    (false, _) => drop(fs::copy(root().join(source), &to)?),
                }
                let (user, group) = copied.owner.unwrap_or((0, 0));
                chown(&to, Some(user), Some(group))?;
                ensure!(fs::metadata(&to)?.uid() == user, "{} has another owner", to.display());
            }
        }
        Ok(())
    }
}

impl Copied {
    fn parse(rest: &str) -> Result<Self> {
        let (options, words): (Vec<_>, Vec<_>) =
            rest.split_whitespace().partition(|word| word.starts_with("--"));
        let (to, sources) = words.split_last().context("COPY without words")?;
        let mut copied = Self {
            is_built: false,
            owner: None,
            sources: sources.iter().map(|&source| source.to_owned()).collect(),
            to: (*to).to_owned(),
        };
        for option in options {
            match option.split_once('=').context("an option without a value")? {
                ("--from", "build") => copied.is_built = true,
                ("--chown", owner) => {
                    let (user, group) = owner.split_once(':').context("--chown has no group")?;
                    copied.owner = Some((user.parse()?, group.parse()?));
                }
                _ => bail!("{option} is not supported without a container engine"),
            }
        }
        Ok(copied)
    }

    fn place_of(&self, source: &str, folder: &Path) -> PathBuf {
        let to = folder.join(self.to.trim_start_matches('/'));
        let name = Path::new(source).file_name().filter(|_| self.to.ends_with('/'));
        name.map_or(to.clone(), |name| to.join(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: &str = "USER 5:6\nEXPOSE 1/tcp 2/udp\nCMD [\"a\", \\\n \"b\"]\n";

    #[test]
    fn the_last_stage_is_read() {
        let text = format!(
            "FROM x AS build\nRUN y\nFROM scratch\n# why\nCOPY --from=build --chown=5:6 /out/a /b/\n{REST}"
        );
        let image = Image::parse(&text).unwrap();
        let [copied] = &image.copies[..] else { panic!("{image:?}") };
        assert!(copied.is_built && copied.owner == Some((5, 6)));
        assert_eq!(copied.place_of("/out/a", Path::new("x")), Path::new("x/b/a"));
        assert_eq!((image.user.as_str(), image.ports.len()), ("5:6", 2));
        assert_eq!(image.command, ["a", "b"]);
    }

    #[test]
    fn unsupported_instructions_are_refused() {
        for line in ["RUN x", "COPY --from=other a b", "USER 0:0", "USER name", "ADD a b"] {
            let text = format!("FROM scratch\n{REST}{line}\n");
            assert!(Image::parse(&text).is_err(), "{line}");
        }
    }
}
