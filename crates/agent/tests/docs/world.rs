//! Runs the commands of a page in a world of its own.
//!
//! A world has separate namespaces for ports, processes and mounts, an empty home directory, and a
//! folder that looks like a built clone of the repository.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::compare::{parse_shown, same_keys, same_output};
use crate::page::{Block, Page, root};

/// The time limit for a repeated command until its output matches the page.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The environment variable with the path of the page. It is set only inside a world.
const PAGE: &str = "DOCS_PAGE";
/// The environment variable with the folder of the world.
const WORLD: &str = "DOCS_WORLD";
/// The environment variable with [`DEFAULT_PROGRAMS`].
const CARGO_RUNS: &str = "DOCS_CARGO_RUNS";

/// The programs that `cargo run` finds at the root of the repository. It needs exactly one.
static DEFAULT_PROGRAMS: LazyLock<String> = LazyLock::new(|| {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(root());
    let metadata: Value = serde_json::from_slice(&cargo.output().unwrap().stdout).unwrap();
    let list = |value: &Value| value.as_array().unwrap().clone();
    let defaults = list(&metadata["workspace_default_members"]);
    let packages = list(&metadata["packages"]);
    let programs = packages
        .iter()
        .filter(|package| defaults.contains(&package["id"]))
        .flat_map(|package| list(&package["targets"]))
        .filter(|target| target["kind"][0] == "bin" && target["required-features"].is_null());
    let names: Vec<_> =
        programs.map(|target| target["name"].as_str().unwrap().to_owned()).collect();
    names.join(" ")
});

/// Returns the path of the page and the folder of the world, or `None` outside of a world.
pub(crate) fn inside() -> Option<(String, PathBuf)> {
    Some((env::var(PAGE).ok()?, fs::canonicalize(env::var_os(WORLD)?).unwrap()))
}

/// Starts this test again in a new world, where it runs the commands of one page.
///
/// # Errors
///
/// Returns the output of the test if it fails.
pub(crate) fn enter(page: &Page, test: &str, simulator: &Path) -> Result<(), String> {
    let world = tempfile::tempdir().map_err(|error| error.to_string())?;
    create_folders(world.path(), simulator).map_err(|error| error.to_string())?;
    let mut command = Command::new("timeout");
    command.args(["--signal", "KILL", PAGE_TIMEOUT, "unshare"]);
    if !is_root() {
        command.arg("--map-root-user");
    }
    command.args(["--net", "--pid", "--mount", "--fork", "--mount-proc", "--kill-child"]);
    // The first process of the namespace adopts orphans, so it is a shell and not the test.
    command.args(["bash", "-c", SET_UP]).arg(env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture", "--test-threads", "1"]);
    command.env(CARGO_RUNS, &*DEFAULT_PROGRAMS);
    command.env(PAGE, &page.path).env(WORLD, world.path()).stdin(Stdio::null());
    let output = command.output().map_err(|error| format!("can't run timeout: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(format!("{}: {}\n{}", page.path, output.status, String::from_utf8_lossy(&printed)))
}

/// The time limit of a whole page in seconds. If a command hangs, the last printed line is its line
/// in the page.
const PAGE_TIMEOUT: &str = "600";

/// Sets up the network of the world and runs the test.
///
/// The loopback interface gets a private address with the default route, because an agent that
/// binds all addresses advertises that one. No packet leaves the world.
const SET_UP: &str = "ip link set lo up && ip address add 10.0.0.1/8 dev lo \\
    && ip route add default dev lo src 10.0.0.1 && \"$0\" \"$@\"; exit $?";

fn is_root() -> bool {
    let output = Command::new("id").arg("-u").output();
    output.is_ok_and(|output| output.stdout == b"0\n")
}

fn create_folders(world: &Path, simulator: &Path) -> std::io::Result<()> {
    let programs = world.join("clone/target/release");
    for folder in [&programs, &world.join("home"), &world.join("agents"), &world.join("steps")] {
        fs::create_dir_all(folder)?;
    }
    symlink(env!("CARGO_BIN_EXE_mingle"), programs.join("mingle"))?;
    symlink(simulator, programs.join("mingle-sim"))?;
    symlink(root().join("crates"), world.join("clone/crates"))
}

/// Runs the commands of a page. This process must be inside a world.
///
/// # Errors
///
/// Returns the line and the error of the first command that does not behave as the page shows.
pub(crate) fn run_page(page: &Page, world: &Path) -> Result<(), String> {
    let world = World { page, folder: world };
    let blocks = page.blocks()?;
    for (index, block) in blocks.iter().enumerate() {
        let answer = blocks.get(index + 1).filter(|next| next.language == "json");
        match &*block.language {
            _ if block.by_hand => world.check_arguments(block)?,
            "sh" => world.script(block, answer)?,
            "console" => world.console(block)?,
            _ => {}
        }
    }
    world.check_for_panics()
}

/// The expected result of a step. A step is one command or one script.
#[derive(Clone, Copy)]
enum Mode {
    /// The step must succeed.
    Succeeds,
    /// The page shows an error.
    Fails,
    /// The step does not run. Only its arguments are checked.
    ArgumentsOnly,
}

struct World<'a> {
    page: &'a Page,
    folder: &'a Path,
}

impl World<'_> {
    fn script(&self, block: &Block, answer: Option<&Block>) -> Result<(), String> {
        let shown = answer.map(|answer| parse_shown(&answer.text)).transpose();
        let shown = shown.map_err(|error| self.at(block.line, &error))?;
        let mentioned: BTreeSet<_> =
            self.page.spans().into_iter().flat_map(|(_, span)| words(span)).collect();
        self.step(block.line, &block.text, Mode::Succeeds, |code, output| {
            if code != Some(0) {
                return Err(format!("the exit code is {code:?}"));
            }
            let Some(shown) = &shown else { return Ok(()) };
            let real = serde_json::from_str(output)
                .map_err(|error| format!("the output is not JSON: {error}"))?;
            same_keys(shown, &real, &mentioned)
        })
    }

    fn console(&self, block: &Block) -> Result<(), String> {
        block.commands().iter().try_for_each(|command| {
            let fails = command.output.iter().any(|line| line.starts_with("error: "));
            let mode = if fails { Mode::Fails } else { Mode::Succeeds };
            self.step(command.line, &command.text, mode, |code, output| {
                if (code == Some(0)) == fails {
                    return Err(format!("the exit code is {code:?}"));
                }
                same_output(&command.output, output)
            })
        })
    }

    /// Runs a step and checks its result. A step that only reads is repeated until it passes or
    /// [`TIMEOUT`] ends.
    fn step(
        &self,
        line: usize,
        text: &str,
        mode: Mode,
        check: impl Fn(Option<i32>, &str) -> Result<(), String>,
    ) -> Result<(), String> {
        println!("{}:{line}", self.page.path);
        let started = Instant::now();
        loop {
            let (code, output) = self.run(line, text, mode);
            let Err(error) = check(code, &output) else { return Ok(()) };
            if !only_reads(text) || started.elapsed() > TIMEOUT {
                return Err(self.at(line, &format!("{error}\n{text}\n{output}")));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Checks the arguments of `mingle` and `mingle-sim` without running any command.
    fn check_arguments(&self, block: &Block) -> Result<(), String> {
        let joined = block.text.replace("\\\n", " ");
        for line in joined.lines() {
            let line = line.strip_prefix("$ ").unwrap_or(line);
            let line = line.strip_prefix("time ").unwrap_or(line);
            let ours = ["mingle ", "mingle-sim ", "target/release/mingle", "cargo run -- "];
            if ours.iter().any(|program| line.starts_with(program)) {
                let (code, output) = self.run(block.line, line, Mode::ArgumentsOnly);
                if code != Some(0) {
                    return Err(self.at(block.line, &format!("{line}\n{output}")));
                }
            }
        }
        Ok(())
    }

    fn run(&self, line: usize, text: &str, mode: Mode) -> (Option<i32>, String) {
        let steps = self.folder.join("steps");
        let script = steps.join(format!("{line}.sh"));
        let printed = steps.join(format!("{line}.out"));
        fs::write(&script, format!("{}\n{text}\n", include_str!("prelude.sh"))).unwrap();
        let path = self.folder.join("clone/target/release");
        let path = format!("{}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", path.display());
        // Use a file, not a pipe. Agents in the background keep the standard output open, so
        // reading from a pipe would not end.
        let output = fs::File::create(&printed).unwrap();
        let mut command = Command::new("bash");
        command.arg(&script).current_dir(self.folder.join("clone")).env_clear();
        command.env("PATH", path).env("HOME", self.folder.join("home")).env("LC_ALL", "C.UTF-8");
        command.env("DOCS_OUTPUT", &printed).env("DOCS_AGENTS", self.folder.join("agents"));
        command.env(CARGO_RUNS, env::var_os(CARGO_RUNS).unwrap());
        match mode {
            Mode::Succeeds => &mut command,
            Mode::Fails => command.env("DOCS_FAILS", "failing"),
            Mode::ArgumentsOnly => command.env("DOCS_ONLY_PARSE", "1"),
        };
        command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        let status = command.status().unwrap();
        (status.code(), String::from_utf8_lossy(&fs::read(&printed).unwrap()).into_owned())
    }

    fn check_for_panics(&self) -> Result<(), String> {
        for entry in fs::read_dir(self.folder.join("agents")).unwrap() {
            let log =
                String::from_utf8_lossy(&fs::read(entry.unwrap().path()).unwrap()).into_owned();
            if log.contains("panicked") {
                return Err(self.at(1, &log));
            }
        }
        Ok(())
    }

    fn at(&self, line: usize, error: &str) -> String {
        format!("{}:{line}: {error}", self.page.path)
    }
}

fn words(span: &str) -> impl Iterator<Item = &str> {
    span.split(|c: char| !c.is_alphanumeric() && c != '_')
}

/// Returns `true` if a command changes nothing, so that it can be repeated.
fn only_reads(text: &str) -> bool {
    const READING: [&str; 8] = [
        "mingle members",
        "mingle info",
        "mingle why",
        "mingle keys list",
        "mingle config check",
        "mingle-sim replay",
        "grep ",
        "curl -s",
    ];
    let changes = text.contains("-X POST") || text.contains(';') || text.trim().lines().count() > 1;
    !changes && READING.iter().any(|command| text.starts_with(command))
}
