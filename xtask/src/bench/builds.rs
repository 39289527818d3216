//! `cargo xtask bench builds`: what a program that only needs membership pays for each library.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::UdpSocket;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};

use crate::shell::{cargo, command, output, root};

const TOKIO: &str = r#"tokio = { version = "1", features = ["macros", "net", "rt", "time"] }"#;

/// The name of each row, its program in `bench/peers/minimal`, and its dependencies besides tokio.
const PROGRAMS: [(&str, &str, &str); 5] = [
    (
        "foca 2.0",
        "foca",
        r#"foca = { version = "=2.0.0", features = ["postcard-codec", "std"] }
           rand = "0.10""#,
    ),
    ("chitchat 0.13", "chitchat", r#"chitchat = "=0.13.0""#),
    (
        "memberlist 0.8",
        "memberlist",
        r#"[dependencies.memberlist]
           version = "=0.8.5"
           default-features = false
           features = ["tokio", "tcp", "crc32", "encryption"]"#,
    ),
    ("mingle-core", "mingle", r#"mingle = { package = "mingle-core", path = "ROOT/crates/core" }"#),
    ("mingle", "mingle", r#"mingle = { path = "ROOT/crates/mingle" }"#),
];

/// # Errors
///
/// Fails if a program does not build, or if two copies of it do not find each other.
pub(super) fn run() -> Result<()> {
    println!("| Library | Packages | Cold build, CPU seconds | Stripped binary, MB |");
    println!("|---|---:|---:|---:|");
    for (name, program, dependencies) in PROGRAMS {
        let folder = tempfile::tempdir()?;
        let row = measure(folder.path(), program, dependencies).context(name)?;
        println!("| {name} | {row} |");
    }
    Ok(())
}

fn measure(folder: &Path, program: &str, dependencies: &str) -> Result<String> {
    let dependencies = dependencies.replace("ROOT", &root().to_string_lossy());
    let package = "[package]\nname = \"minimal\"\nedition = \"2024\"";
    let manifest = format!("{package}\n[dependencies]\n{TOKIO}\n{dependencies}\n");
    fs::write(folder.join("Cargo.toml"), manifest)?;
    fs::create_dir(folder.join("src"))?;
    fs::copy(root().join(format!("bench/peers/minimal/{program}.rs")), folder.join("src/main.rs"))?;
    let tree = ["tree", "--edges=no-dev", "--prefix=none", "--no-dedupe"];
    let tree = output(cargo(tree).current_dir(folder))?;
    let packages = BTreeSet::from_iter(tree.lines().skip(1)).len();
    let build = "TIMEFORMAT='%U %S'
                 { time cargo build --release --target-dir target 2>&3; } 3>&2 2>&1";
    let times = output(command("bash").args(["-c", build]).env("LC_ALL", "C").current_dir(folder))?;
    let seconds: f64 = times.split_whitespace().map(str::parse::<f64>).sum::<Result<_, _>>()?;
    let binary = folder.join("target/release/minimal");
    output(command("strip").arg(&binary))?;
    check_join(&binary)?;
    Ok(format!("{packages} | {seconds:.0} | {:.1}", fs::metadata(binary)?.len() as f64 / 1e6))
}

/// Checks that a program prints the address of a second one that joins it.
fn check_join(binary: &Path) -> Result<()> {
    let sockets = [UdpSocket::bind("127.0.0.1:0")?, UdpSocket::bind("127.0.0.1:0")?];
    let [first, second] = sockets.map(|it| it.local_addr().map(|address| address.to_string()));
    let (first, second) = (first?, second?);
    let start = |addresses: &[&str]| {
        command("timeout").arg("20").arg(binary).args(addresses).stdout(Stdio::piped()).spawn()
    };
    let mut seed = start(&[&first])?;
    let mut lines = BufReader::new(seed.stdout.take().context("no output")?).lines();
    lines.next().context("the program has not started")??;
    let joiner = start(&[&second, &first])?;
    let has_joined = lines.by_ref().map_while(Result::ok).any(|line| line.contains(&second));
    for mut child in [seed, joiner] {
        // `timeout` passes this signal on, unlike that of `Child::kill`.
        command("kill").arg(child.id().to_string()).output()?;
        child.wait()?;
    }
    ensure!(has_joined, "two copies of the program do not find each other");
    Ok(())
}
