//! The groups in which `sitegate --help` lists the commands. clap has headings only for options.

use clap::Command;

/// Each heading with its commands. Every visible command is in exactly one group.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Monitoring commands", &["status", "health", "explain", "history", "dashboard", "report", "notify"]),
    (
        "Ticket commands",
        &[
            "grant", "move", "revoke", "pause", "resume", "drill", "attr", "run", "holds", "ticket",
            "postgres", "replica",
        ],
    ),
    ("Site commands", &["standby", "online", "attest-dead", "fence", "site"]),
    ("Formation commands", &["config", "member", "tune", "recover"]),
    ("Setup commands", &["create", "join", "bundle", "init", "pki", "check", "reload", "import", "export"]),
    ("Other commands", &["playground", "recipe", "simulate", "verify", "completions", HELP]),
];

/// The commands that `-h` lists.
const EVERYDAY: [(&str, &[&str]); 1] = [(
    "Everyday commands",
    &[
        "status",
        "explain",
        "history",
        "dashboard",
        "grant",
        "move",
        "revoke",
        "standby",
        "online",
        "create",
        "ticket",
        "member",
    ],
)];

/// The command that clap adds by itself.
const HELP: &str = "help";

/// `program`, with its commands listed in groups, or with only the everyday ones.
pub(super) fn grouped(program: Command, is_brief: bool) -> Command {
    let groups = if is_brief { &EVERYDAY[..] } else { &GROUPS };
    let header = *program.get_styles().get_header();
    let literal = *program.get_styles().get_literal();
    let width = groups.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let mut listing = String::new();
    for (heading, names) in groups {
        listing += &format!("{header}{heading}:{header:#}\n");
        for name in *names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_else(|| "Print the help of a command".to_owned(), ToString::to_string);
            listing +=
                &format!("  {literal}{name}{literal:#}{:pad$}  {about}\n", "", pad = width - name.len());
        }
        listing.push('\n');
    }
    program.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{listing}{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}

/// Every command that some group lists.
#[cfg(test)]
pub(super) fn listed() -> Vec<&'static str> {
    GROUPS.iter().flat_map(|(_, names)| *names).copied().collect()
}
