//! The archive for a bug report.

use std::ffi::OsStr;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use mingle::durable::Draft;
use serde_json::{Value, json};

use crate::api::findings::DoctorView;
use crate::commands::client::{Client, encode};
use crate::commands::files::draft_of;
use crate::commands::members_text;
use crate::commands::progress::Progress;
use crate::exit::Failure;
use crate::output::{self, cell};
use crate::secrets;
use crate::text::truncated;

/// A file that appears once it is complete.
pub(super) struct Bundle {
    path: PathBuf,
    draft: Draft,
}

/// The most members that are asked at once.
const AT_ONCE: usize = 8;

impl Bundle {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let is_compressed = ["gz", "tgz", "xz", "zst", "bz2", "zip"].map(OsStr::new);
        if path == Path::new("-") || is_compressed.contains(&path.extension().unwrap_or_default()) {
            let why = "a bundle is a file that is not compressed; name it report.tar, for example";
            return Err(Failure::Invalid(why.to_owned()));
        }
        let draft = match path.symlink_metadata() {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(_) => draft_of(path),
        };
        let draft = draft.map_err(|error| output::not_made(&shown(path), &error))?;
        Ok(Self { path: path.to_owned(), draft })
    }

    pub(super) fn write(self, client: &Client, view: &DoctorView) -> Result<(), Failure> {
        let Self { path, draft } = self;
        let unwritten = |error: io::Error| {
            Failure::Failed(format!("can't write {}: {}", shown(&path), output::reason(&error)))
        };
        let mut archive = tar::Builder::new(draft.file());
        let mut add = |name: &str, text: &str| append(&mut archive, name, text).map_err(unwritten);
        add("doctor.txt", &super::text(view))?;
        add("doctor.json", &output::json(view))?;
        add("members.json", &redacted(client.get("/v1/members")?))?;
        let (mut progress, mut complete) = (Progress::new("collected", "agents"), 0);
        for names in view.examined.chunks(AT_ONCE) {
            for (name, answer) in names.iter().zip(fetch(client, names)) {
                progress.add(1);
                let content = match answer {
                    Ok(diagnostics) => diagnostics,
                    // The member may have stopped since.
                    Err(Failure::Refused { status: 404 | 409, why, .. }) => json!({ "error": why }),
                    Err(failure) => return Err(failure),
                };
                complete += usize::from(content.get("error").is_none());
                // The number keeps names apart that are cut, or that differ only in their case.
                let file =
                    format!("agents/{}-{}.json", progress.count, truncated(&encode(name), 64));
                add(&file, &redacted(content))?;
            }
        }
        drop(progress);
        archive.into_inner().map_err(unwritten)?;
        draft.commit().map_err(unwritten)?;
        let all = members_text(view.examined.len() + view.unexamined.len());
        let _ =
            writeln!(io::stderr(), "wrote {}, with the state of {complete} of {all}", shown(&path));
        Ok(())
    }
}

/// Formats JSON without the keys and the URL credentials that tags may contain.
fn redacted(mut value: Value) -> String {
    redact(&mut value);
    output::json(&value)
}

fn redact(value: &mut Value) {
    match value {
        Value::String(text) => {
            let without_keys = secrets::hide(text);
            let words = without_keys.split(' ');
            let shown = words.map(|it| if it.contains("://") { secrets::hide_url(it) } else { it });
            *text = shown.collect::<Vec<_>>().join(" ");
        }
        Value::Array(values) => values.iter_mut().for_each(redact),
        Value::Object(fields) => fields.values_mut().for_each(redact),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn fetch(client: &Client, names: &[String]) -> Vec<Result<Value, Failure>> {
    let get = |name: &str| client.get(&format!("/v1/members/{}/diagnostics", encode(name)));
    thread::scope(|scope| {
        let threads: Vec<_> = names.iter().map(|name| scope.spawn(move || get(name))).collect();
        threads.into_iter().map(|it| it.join().expect("a request does not panic")).collect()
    })
}

fn append(archive: &mut tar::Builder<impl Write>, name: &str, text: &str) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    archive.append_data(&mut header, format!("mingle-report/{name}"), text.as_bytes())
}

fn shown(path: &Path) -> String {
    cell(&path.display().to_string())
}
