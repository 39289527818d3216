//! `cargo xtask clients`: real, unchanged clients find and register the services of agents.

use std::env;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::shell::{root, run as shell};
use crate::{agent, tools};

/// Options of `cargo xtask clients`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The number of random sequences of requests that Consul and mingle must answer alike.
    #[arg(long, default_value_t = 16)]
    sequences: u32,
    /// The tests to run, such as `test_differences`. By default all run.
    tests: Vec<String>,
}

const DEBIAN: [(&str, &str); 9] = [
    ("dbus-daemon", "dbus-daemon"),
    ("dig", "bind9-dnsutils"),
    ("dnsmasq", "dnsmasq-base"),
    ("haproxy", "haproxy"),
    ("ip", "iproute2"),
    ("nginx", "nginx"),
    ("npm", "npm"),
    ("openssl", "openssl"),
    ("unshare", "util-linux"),
];
/// Debian has no Consul and no Traefik, and its Prometheus lacks `consul_sd`. This Consul is under the
/// Mozilla Public License.
const CONDA: [&str; 5] = ["consul=1.7.3", "prometheus=2.34", "traefik=3.7", "python=3.12", "pip"];
const PY_CONSUL: &str = "py-consul==1.8.0";
const PYPI: [&str; 5] = [
    PY_CONSUL,
    "ansible==12.3.0",
    "dnspython==2.8.0",
    "grpcio-health-checking==1.76.0",
    "pytest==8.4.2",
];
/// Unpacks the tests of py-consul, which only its source package has, and node-consul into the folder `$0`.
/// Ansible's module `consul` works only with an older py-consul.
const UNPACK_LIBRARIES: &str = r#"test -d "$0" && exit
rm -rf "$0.new"; mkdir "$0.new"; cd "$0.new"
"$1" -m pip -q download --no-deps --no-binary py-consul "$2"
tar --extract --strip-components=1 --wildcards --file py_consul-*.tar.gz '*/tests'
"$1" -m pip -q install --root-user-action=ignore --target for-ansible py-consul==1.2.4
npm install --silent --prefix . consul@2.0.1
mv "$0.new" "$0""#;
/// Unpacks systemd-resolved into the folder `$0`. Installing it would replace `/etc/resolv.conf`.
const UNPACK_RESOLVED: &str = r#"test -d "$0" && exit
rm -rf "$0.new"; mkdir "$0.new"; cd "$0.new"
apt-get -qq update; apt-get -qq download systemd-resolved libsystemd-shared
for package in *.deb; do dpkg --extract "$package" .; done
mv "$0.new" "$0""#;

/// Installs the clients, and runs the tests of `interop/clients` in a network without a route.
///
/// # Errors
///
/// Fails if a client can't be installed, or if a test fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    tools::install(&DEBIAN);
    let folder = tools::conda("clients", &CONDA)?;
    let python = folder.join("bin/python");
    let install = ["-m", "pip", "-q", "install", "--no-compile", "--root-user-action=ignore"];
    shell(Command::new(&python).args(install).args(PYPI))?;
    let (libraries, mut unpack) = (folder.join("libraries"), Command::new("sh"));
    shell(unpack.args(["-ec", UNPACK_LIBRARIES]).args([&libraries, &python]).arg(PY_CONSUL))?;
    let resolved = folder.join("resolved");
    let mut unpack = Command::new("sh");
    tools::apt_lock()
        .and_then(|_lock| shell(unpack.args(["-ec", UNPACK_RESOLVED]).arg(&resolved)))?;
    let others = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([folder.join("bin")].into_iter().chain(env::split_paths(&others)))?;
    let mut tests = Command::new("unshare");
    tests
        .args(["--net", "sh", "-c", "ip link set lo up && exec \"$0\" -B -m unittest -v \"$@\""])
        .arg(python)
        .args(&options.tests);
    tests.env("PATH", path).env("MINGLE_AGENT", agent::for_tests(&[])?);
    tests.env("RESOLVED_ROOT", resolved).env("LIBRARIES", libraries);
    tests.env("SEQUENCES", options.sequences.to_string());
    shell(tests.current_dir(root().join("interop/clients")))
}
