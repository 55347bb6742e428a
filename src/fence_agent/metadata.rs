//! The agent's description for Pacemaker and its tools, from the options of its command line.

use clap::{Arg, CommandFactory, ValueEnum};

use super::args::{Action, Args, NAME};

pub(super) fn xml() -> String {
    let command = Args::command();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let details = command.get_long_about().map(ToString::to_string).unwrap_or_default();
    let parameters: String = command.get_arguments().map(parameter).collect();
    let actions = Action::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    let actions: Vec<_> = actions.map(|it| format!("  <action name=\"{}\"/>", it.get_name())).collect();
    format!(
        "<?xml version=\"1.0\"?>\n<resource-agent name=\"{NAME}\" shortdesc=\"{about}\">\n<longdesc>{}</longdesc>\n\
         <parameters>\n{parameters}</parameters>\n<actions>\n{}\n</actions>\n</resource-agent>\n",
        details.trim_start_matches(&about).trim(),
        actions.join("\n")
    )
}

fn parameter(option: &Arg) -> String {
    let name = option.get_long().unwrap_or_default();
    let kind = match option.get_value_names().unwrap_or_default().first().map(clap::builder::Str::as_str) {
        Some("SECONDS") => "second",
        Some("ID") => "integer",
        _ => "string",
    };
    let default = option.get_default_values().first().map(|it| format!(" default=\"{}\"", it.display()));
    format!(
        "  <parameter name=\"{name}\" unique=\"0\" required=\"0\">\n    <getopt mixed=\"--{name}=[{name}]\"/>\n    \
         <content type=\"{kind}\"{}/>\n    <shortdesc lang=\"en\">{}</shortdesc>\n  </parameter>\n",
        default.unwrap_or_default(),
        option.get_help().map(ToString::to_string).unwrap_or_default()
    )
}
