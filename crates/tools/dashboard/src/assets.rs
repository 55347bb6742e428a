//! The files of the page, embedded in the program.

macro_rules! embed {
    ($($name:literal),+ $(,)?) => { &[$(($name, include_str!(concat!("../assets/", $name)))),+] };
}

const FILES: &[(&str, &str)] = embed![
    "index.html",
    "style.css",
    "icon.svg",
    "api.js",
    "command.js",
    "details.js",
    "dom.js",
    "history.js",
    "main.js",
    "members.js",
    "runbook.js",
    "tickets.js",
    "time.js",
    "timeline.js",
    "verdict.js",
];

/// The media type and content of a file.
pub(crate) fn find(name: &str) -> Option<(&'static str, &'static str)> {
    let (_, content) = FILES.iter().find(|(known, _)| *known == name)?;
    let media_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((media_type, content))
}
