//! `cargo xtask systems`: checks the code for other systems than Linux on amd64.

mod loopback;

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::shell::{cargo, run as shell, target_folder};
use crate::tools;

/// Options of `cargo xtask systems`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run the library's tests on an emulated arm64 instead, which needs root.
    #[arg(long)]
    arm64: bool,
}

pub(crate) const ARM64: &str = "aarch64-unknown-linux-gnu";
/// The variable that shows qemu the C library of the cross compiler.
pub(crate) const ARM64_LIBRARIES: (&str, &str) = ("QEMU_LD_PREFIX", "/usr/aarch64-linux-gnu");
const ARM64_COMPILER: &str = "aarch64-linux-gnu-gcc";
/// The target of the Windows agent that a Linux machine can link.
pub(crate) const WINDOWS: &str = "x86_64-pc-windows-gnu";
/// Its C compiler, which Cargo finds by itself, and the Debian package that contains it.
pub(crate) const MINGW: (&str, &str) = ("x86_64-w64-mingw32-gcc", "gcc-mingw-w64-x86-64-win32");
const MACOS: &str = "aarch64-apple-darwin";
const LINTED: [&str; 2] = [MACOS, "x86_64-pc-windows-msvc"];
/// The `links` key of ring, which has its version.
const RING: &str = "ring_core_0_17_14_";

/// Lints the agent and the simulator, which contain all other published packages. Then checks
/// that everything in `cargo test --workspace` compiles.
///
/// # Errors
///
/// Returns the first command that fails.
pub(crate) fn check(options: &Options) -> Result<()> {
    if options.arm64 {
        return test_on_arm64();
    }
    loopback::check()?;
    for target in LINTED {
        let lint = ["clippy", "-p", "mingle-agent", "-p", "mingle-sim"];
        shell(without_linking(&lint, target)?.args(["--", "-D", "warnings"]))?;
    }
    // Warnings pass here, because the helpers of tests for Linux are unused on other systems.
    let tests = ["check", "--workspace", "--tests", "--examples", "--keep-going"];
    // The benchmarks depend on some C. Nothing is linked, so this machine's compiler can stand in.
    let compiler = [(format!("CC_{MACOS}"), "cc"), ("CRATE_CC_NO_DEFAULTS".to_owned(), "1")];
    shell(without_linking(&tests, MACOS)?.envs(compiler))?;
    shell(&mut without_linking(&tests, WINDOWS)?)
}

/// Returns a command of Cargo that only checks the code for a target.
fn without_linking(arguments: &[&str], target: &str) -> Result<Command> {
    let mut command = cargo(arguments.iter().copied());
    aim(&mut command, target)?;
    // This replaces ring's build script, whose C needs the headers of that system.
    command.arg("--config").arg(format!("target.{target}.{RING}.rustc-link-lib=[]"));
    command.arg("--target-dir").arg(target_folder().join("lint"));
    Ok(command)
}

fn test_on_arm64() -> Result<()> {
    let _emulation = Emulation::start()?;
    // Only this crate has sockets and system calls, and emulation makes each test several times slower.
    let mut test = cargo(["test", "--no-fail-fast", "-p=mingle"]);
    aim(&mut test, ARM64)?;
    shell(test.envs([ARM64_LIBRARIES]).env("RUST_TEST_THREADS", "2"))
}

/// Makes a command of Cargo or maturin compile for a target, and installs what that needs.
pub(crate) fn aim(command: &mut Command, target: &str) -> Result<()> {
    tools::rust_target(target)?;
    command.args(["--target", target]);
    if target == WINDOWS {
        tools::require(&[MINGW])?;
    }
    if target.starts_with("aarch64-unknown-linux") {
        tools::require(&[
            (ARM64_COMPILER, "gcc-aarch64-linux-gnu"),
            ("/usr/aarch64-linux-gnu/include/stdlib.h", "libc6-dev-arm64-cross"),
        ])?;
        let name = target.replace('-', "_");
        command.env(format!("CARGO_TARGET_{}_LINKER", name.to_uppercase()), ARM64_COMPILER);
        command.env(format!("CC_{name}"), ARM64_COMPILER);
    }
    Ok(())
}

/// Lets the kernel start programs for arm64 with qemu, until it is dropped.
pub(crate) struct Emulation(Child);

impl Emulation {
    pub(crate) fn start() -> Result<Self> {
        tools::require(&[("qemu-aarch64-static", "qemu-user-static")])?;
        let mut holder = Command::new("unshare");
        holder
            .args(["--mount", "sh", "-ec", REGISTER])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let (mut emulation, mut line) = (Self(holder.spawn()?), String::new());
        BufReader::new(emulation.0.stdout.take().context("no output")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "the kernel takes no emulator; run this as root");
        Ok(emulation)
    }
}

impl Drop for Emulation {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

/// Registers qemu until the end of the input, unless the machine has done so.
const REGISTER: &str = "
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
cd /proc/sys/fs/binfmt_misc
if [ ! -e qemu-aarch64 ]; then
    cat /usr/lib/binfmt.d/qemu-aarch64.conf > register
    trap 'echo -1 > qemu-aarch64' EXIT
fi
echo ready
cat
";
