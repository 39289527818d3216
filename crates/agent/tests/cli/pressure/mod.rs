//! Agents whose output is not read, or that receive many requests.

mod crowds;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use crate::process::{Agent, DEADLINE, free, mingle, send_signal, wait};

/// An agent whose output is not read. It is killed when this is dropped.
struct Unread {
    child: Child,
    gossip: String,
    http: String,
}

impl Unread {
    fn start(configure: impl FnOnce(&mut Command)) -> Self {
        let [gossip, http] = free().map(|address| address.to_string());
        let mut command = mingle(&["agent", "--name", "a", "--bind", &gossip, "--http", &http]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        configure(&mut command);
        let agent = Self { child: command.spawn().unwrap(), gossip, http };
        wait("the agent answers", || agent.get("/healthz").is_some());
        agent
    }

    /// Returns the body of the response, or `None` unless its status is 200.
    fn get(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(&self.http).ok()?;
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        head.contains(" 200 ").then(|| body.to_owned())
    }

    fn dropped_lines(&self) -> u64 {
        let metrics = self.get("/metrics").unwrap();
        let name = "mingle_log_lines_dropped_total ";
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap().parse().unwrap()
    }

    fn ends_on_sigterm(&mut self) {
        send_signal(&self.child, "-TERM");
        wait("the agent ends", || self.child.try_wait().unwrap().is_some());
        assert_eq!(self.child.wait().unwrap().code(), Some(0));
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn an_unread_log_does_not_block_and_reports_the_dropped_lines() {
    let (reader, writer) = std::io::pipe().unwrap();
    let mut agent = Unread::start(|command| {
        command.args(["--log-level", "trace"]).stderr(writer);
    });
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    wait("lines are dropped", || {
        // Each invalid packet adds one or two lines to the log.
        for _ in 0..1000 {
            socket.send_to(&[0xff], &agent.gossip).unwrap();
        }
        agent.dropped_lines() > 0
    });
    assert_eq!(agent.get("/healthz").as_deref(), Some("ok\n"));
    let (sender, reports) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = BufReader::new(reader).lines().map_while(Result::ok);
        lines
            .filter(|line| line.contains("log lines were dropped"))
            .try_for_each(|line| sender.send(line))
    });
    let report = reports.recv_timeout(DEADLINE).unwrap();
    assert!(report.contains(" lines="), "{report}");
    agent.ends_on_sigterm();
}

#[test]
fn an_agent_with_unread_output_can_end() {
    let (_unread, mut writer) = std::io::pipe().unwrap();
    // This fills the pipe, so that any further write blocks.
    writer.write_all(&[b' '; 64 * 1024]).unwrap();
    let mut agent = Unread::start(|command| {
        let stderr = writer.try_clone().unwrap();
        command.stdout(writer).stderr(stderr);
    });
    agent.ends_on_sigterm();
}

#[test]
fn log_lines_about_one_member_are_limited() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip()]);
    let post = "POST /v1/tags HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    let mut changes = 0;
    wait("lines are left out", || {
        changes += 1;
        let answer = b.request(post, &format!("{{\"set\":{{\"changes\":\"{changes}\"}}}}"));
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        let metrics = a.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");
        !metrics.contains("mingle_log_lines_left_out_total 0\n")
    });
    a.wait_for_log("this member changes too often");
}
