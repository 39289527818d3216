//! Kills a virtual machine while an agent works, and compares its state with all that it had acknowledged.
//!
//! A cut loses what the kernel of the machine had not written. It keeps what the disk had got, even
//! without a flush; the simulated disks of `mingle-test` lose that too.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use super::{folder, fresh, static_binary};
use crate::shell::{output, run as shell};
use crate::tools;

const CUTS: usize = 20;
/// The kinds of data that `power_cuts.sh` writes with mingle.
const KINDS: [&str; 5] = ["entry", "service", "tag", "fence", "job"];
/// The file that it writes without a sync.
const CONTROL: &str = "control";
const TOOLS: [(&str, &str); 4] = [
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("busybox", "busybox-static"),
    ("cpio", "cpio"),
    ("mkfs.ext4", "e2fsprogs"),
];

/// A rising number for each kind of data.
type Numbers = BTreeMap<String, u64>;

/// Boots the machine once more than it is cut.
///
/// # Errors
///
/// Fails if the agent loses anything, or if the control file loses nothing.
pub(super) fn check() -> Result<()> {
    tools::require(&TOOLS)?;
    let place = fresh("power-cuts")?;
    let kernel = kernel()?;
    pack_root(&place)?;
    File::create(place.join("disk"))?.set_len(512 << 20)?;
    shell(Command::new("mkfs.ext4").arg("-q").arg(place.join("disk")))?;
    let (mut acknowledged, mut writes, mut control_lost) = (Numbers::new(), 0, 0);
    for cut in 0..=CUTS {
        // A kind also works alone, because the syncs of the others could hide that it lacks one.
        let busy = KINDS.chunks(1).nth(cut % (KINDS.len() + 2)).unwrap_or(&KINDS);
        let run = Run::until_cut(&kernel, &place, busy, busy.len() * (2 + cut * 5 % 11))?;
        let is_lost = |kind: &str| run.found.get(kind) < acknowledged.get(kind);
        if let Some(kind) = KINDS.into_iter().find(|kind| is_lost(kind)) {
            bail!("cut {cut} lost a {kind}: it had {acknowledged:?}, and found {:?}", run.found);
        }
        control_lost += usize::from(is_lost(CONTROL));
        println!("after {cut} cuts: {:?}", run.found);
        writes += if cut < CUTS { run.writes } else { 0 };
        acknowledged.extend(run.acknowledged);
    }
    println!(
        "{CUTS} cuts lost none of {writes} writes; {control_lost} lost a part of the control file"
    );
    ensure!(2 * control_lost > CUTS, "most cuts kept a file without a sync, so they prove nothing");
    Ok(())
}

/// The reports of the machine between its boot and the cut.
#[derive(Default)]
struct Run {
    found: Numbers,
    acknowledged: Numbers,
    writes: usize,
}

impl Run {
    /// Cuts the power once each busy kind was written, and there were at least so many writes.
    fn until_cut(kernel: &Path, place: &Path, busy: &[&str], writes: usize) -> Result<Self> {
        let mut qemu = Command::new("timeout");
        qemu.args([
            "--foreground",
            "300",
            "qemu-system-x86_64",
            "-pidfile",
            "pid",
            "-m",
            "512",
            "-no-reboot",
        ]);
        qemu.args(["-nodefaults", "-display", "none", "-serial", "stdio", "-initrd", "root.cpio"]);
        qemu.args([
            "-drive",
            "file=disk,format=raw,if=none,id=disk",
            "-device",
            "nvme,serial=1,drive=disk",
        ]);
        let line = format!("console=ttyS0 quiet panic=-1 busy={}", busy.join(","));
        qemu.args(["-append", &line, "-kernel"]).arg(kernel);
        let mut machine =
            qemu.current_dir(place).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let (mut run, mut log, mut is_cut) = (Self::default(), String::new(), false);
        // Lines that were on their way at the cut count too.
        for line in BufReader::new(machine.stdout.take().context("no output")?).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            run.note(&line);
            log += &(line + "\n");
            if !is_cut && run.writes >= writes && run.acknowledged.len() > busy.len() {
                let id = fs::read_to_string(place.join("pid"))?;
                shell(Command::new("kill").args(["-KILL", id.trim()]))?;
                is_cut = true;
            }
        }
        machine.wait()?;
        ensure!(is_cut, "the machine has stopped by itself:\n{log}");
        Ok(run)
    }

    /// The full stop shows that a line is whole.
    fn note(&mut self, line: &str) {
        let [verb, kind, number, "."] = Vec::from_iter(line.split_whitespace())[..] else { return };
        match (verb, number.parse()) {
            ("found", Ok(number)) => drop(self.found.insert(kind.to_owned(), number)),
            ("wrote", Ok(number)) => {
                self.acknowledged.insert(kind.to_owned(), number);
                self.writes += usize::from(kind != CONTROL);
            }
            _ => {}
        }
    }
}

/// Returns Debian's kernel for clouds, which needs no modules for NVMe and ext4.
fn kernel() -> Result<PathBuf> {
    let kernel = folder().join("vmlinuz");
    if !kernel.is_file() {
        let needs = output(Command::new("apt-cache").args(["depends", "linux-image-cloud-amd64"]))?;
        let package = needs.split_whitespace().skip_while(|word| *word != "Depends:").nth(1);
        let mut fetch = Command::new("sh");
        fetch.args([
            "-ec",
            r#"apt-get -qq download "$0"; dpkg-deb --extract ./*.deb .; mv boot/vmlinuz-* "$1""#,
        ]);
        let scratch = tempfile::tempdir()?;
        shell(
            fetch
                .arg(package.context("apt knows no cloud kernel")?)
                .arg(&kernel)
                .current_dir(&scratch),
        )?;
    }
    Ok(kernel)
}

/// Writes `root.cpio`, which has the agent, a shell and the script.
fn pack_root(place: &Path) -> Result<()> {
    let root = place.join("root");
    fs::create_dir_all(root.join("bin"))?;
    fs::copy(static_binary::built(static_binary::TARGET)?, root.join("bin/mingle"))?;
    fs::copy("/bin/busybox", root.join("bin/busybox"))?;
    fs::write(root.join("init"), include_str!("power_cuts.sh"))?;
    fs::set_permissions(root.join("init"), fs::Permissions::from_mode(0o755))?;
    shell(
        Command::new("sh")
            .args(["-c", "find . | cpio --quiet -o -H newc > ../root.cpio"])
            .current_dir(root),
    )
}
