//! `GET /logs/…`: the files in the node's `/var/log`, and the logs of its services. Unlike with the kubelet, links cannot lead
//! out of that directory: pods that collect logs can often write there.

use std::{
    fmt::Write,
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use axum::{
    body::Body,
    extract::{self, RawQuery, State},
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use http::{StatusCode, header};
use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio_util::io::ReaderStream;
use trireme_containers::files::{blocking, descriptor};

use super::{
    journal,
    log_query::{self, LogQuery},
};
use crate::{capacity::machine::Machine, context::AgentContext, log::dirs::LogDirs};

const ESCAPED_IN_LINKS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

enum Entry {
    Listing(String),
    File(File),
}

pub(super) async fn root(state: State<Arc<AgentContext>>, query: RawQuery) -> Response {
    entry(state, extract::Path(String::new()), query).await
}

pub(super) async fn entry(
    State(agent): State<Arc<AgentContext>>,
    extract::Path(path): extract::Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let response = match log_query::parse(&query.unwrap_or_default()) {
        Ok(None) => file_or_listing(agent, path).await,
        Ok(Some(LogQuery::File(path))) => file_or_listing(agent, path).await,
        Ok(Some(LogQuery::Services { names, filters })) => logs_of_services(agent, names, &filters).await,
        Err(refusal) => Ok(refusal.into_response()),
    };
    match response {
        Ok(response) => response,
        Err(error) => match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                (StatusCode::NOT_FOUND, "404 page not found").into_response()
            }
            io::ErrorKind::PermissionDenied => (StatusCode::FORBIDDEN, error.to_string()).into_response(),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
        },
    }
}

async fn file_or_listing(agent: Arc<AgentContext>, path: String) -> io::Result<Response> {
    match blocking(move || open(agent.logs.as_ref().ok_or(io::ErrorKind::NotFound)?, &path)).await? {
        Entry::Listing(text) => Ok(([(header::CONTENT_TYPE, "text/html; charset=utf-8")], text).into_response()),
        Entry::File(file) => Ok(plain_text(content_of(vec![file]))),
    }
}

/// The journal of a shared machine does not belong to the node.
async fn logs_of_services(agent: Arc<AgentContext>, names: Vec<String>, filters: &[String]) -> io::Result<Response> {
    if agent.config.machine == Machine::Own && journal::has_services(&names).await {
        return journal::entries(&names, filters).map(plain_text);
    }
    if !filters.is_empty() {
        let text = format!("the journal does not have all of {names:?}, and log files cannot be filtered; try without options\n");
        return Ok((StatusCode::NOT_ACCEPTABLE, text).into_response());
    }
    let files = blocking(move || {
        let dirs = agent.logs.as_ref().ok_or(io::ErrorKind::NotFound)?;
        names.iter().map(|name| file_of_service(dirs, name)).collect()
    });
    Ok(plain_text(content_of(files.await?)))
}

/// The kubelet tries these paths for a service that does not log to the journal.
fn file_of_service(dirs: &LogDirs, name: &str) -> io::Result<File> {
    for path in [name.to_owned(), format!("{name}.log"), format!("{name}/{name}.log")] {
        match open(dirs, &path) {
            Ok(Entry::File(file)) => return Ok(file),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(Entry::Listing(_)) | Err(_) => {}
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

fn content_of(files: Vec<File>) -> Body {
    Body::from_stream(stream::iter(files).flat_map(|file| ReaderStream::new(tokio::fs::File::from_std(file))))
}

fn plain_text(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; charset=utf-8"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")], body).into_response()
}

fn open(dirs: &LogDirs, path: &str) -> io::Result<Entry> {
    let root = dirs.root();
    // The links in `containers` are absolute. The kernel checks their targets like any other path.
    let target = fs::read_link(root.join(path)).map(|target| dirs.host_path(&target)).unwrap_or_default();
    let relative = Path::new(".").join(target.strip_prefix(root).unwrap_or(Path::new(path)));
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_BENEATH);
    let found = match openat2(File::open(root)?, &relative, how) {
        Err(Errno::EXDEV) => return forbidden("the path points outside /var/log"),
        found => File::from(found?),
    };
    match found.metadata()? {
        metadata if metadata.is_dir() => listing(&descriptor(&found)).map(Entry::Listing),
        metadata if metadata.is_file() => File::open(descriptor(&found)).map(Entry::File),
        _ => forbidden("the path is not a regular file"),
    }
}

fn forbidden(why: &str) -> io::Result<Entry> {
    Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
}

fn listing(dir: &Path) -> io::Result<String> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        entries.push((entry.file_name().to_string_lossy().into_owned(), if entry.file_type()?.is_dir() { "/" } else { "" }));
    }
    entries.sort();
    let mut page = String::from("<!doctype html>\n<meta name=\"viewport\" content=\"width=device-width\">\n<pre>\n");
    for (name, slash) in entries {
        let shown = name.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        // Writing to a String cannot fail.
        let _ = writeln!(page, "<a href=\"{}{slash}\">{shown}{slash}</a>", utf8_percent_encode(&name, ESCAPED_IN_LINKS));
    }
    Ok(page + "</pre>\n")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_service_without_a_journal_has_a_file_of_its_name() {
        let data = tempfile::tempdir().unwrap();
        let dirs = LogDirs::new(data.path(), Machine::Shared);
        fs::create_dir_all(dirs.root().join("audit")).unwrap();
        for (name, path) in [("syslog", "syslog"), ("dpkg", "dpkg.log"), ("audit", "audit/audit.log")] {
            fs::write(dirs.root().join(path), path).unwrap();
            assert_eq!(io::read_to_string(file_of_service(&dirs, name).unwrap()).unwrap(), path);
        }
        assert_eq!(file_of_service(&dirs, "none").unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn only_files_in_the_directory_are_served() {
        let data = tempfile::tempdir().unwrap();
        let dirs = LogDirs::new(data.path(), Machine::Shared);
        let root = dirs.root();
        fs::create_dir_all(root.join("pods")).unwrap();
        fs::write(root.join("pods/<a>.log"), "line").unwrap();
        fs::write(data.path().join("key"), "secret").unwrap();
        symlink("/var/log/pods/<a>.log", root.join("link")).unwrap();
        symlink(data.path().join("key"), root.join("out")).unwrap();
        symlink("/var/log/../key", root.join("around")).unwrap();
        let read = |path: &str| match open(&dirs, path) {
            Ok(Entry::Listing(text)) => Ok(text),
            Ok(Entry::File(file)) => Ok(io::read_to_string(file).unwrap()),
            Err(error) => Err(error.kind()),
        };
        assert!(read("").unwrap().contains("<a href=\"pods/\">pods/</a>\n"));
        assert!(read("pods/").unwrap().contains("<a href=\"%3Ca%3E.log\">&lt;a&gt;.log</a>\n"));
        assert_eq!(read("link").as_deref(), Ok("line"));
        assert_eq!(read("none"), Err(io::ErrorKind::NotFound));
        for path in ["out", "around", "../key", data.path().join("key").to_str().unwrap()] {
            assert_eq!(read(path), Err(io::ErrorKind::PermissionDenied), "{path}");
        }
    }
}
