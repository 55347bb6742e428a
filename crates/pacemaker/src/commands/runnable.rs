//! `sitegate-runnable`: whether the cluster could run resources, if their tickets were granted. For
//! `before-acquire`.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use clap::Parser;
use roxmltree::Node;
use sitegate_backend::program::OWN_PROGRAM;

use crate::cib::Cib;
use crate::gates::GatedState;
use crate::tools::Tools;
use crate::xml;

const AFTER_HELP: &str = "\
Changes nothing: Pacemaker simulates the grant with crm_simulate. Use it in member.toml, so that a site acquires only tickets that it can run:

  [ticket.db]
  before-acquire = { command = [\"/usr/sbin/sitegate-runnable\", \"mydb\"], within = \"10s\" }

Exit codes: 0 all resources could run; 1 a resource could not run, or the result is unknown; 2 invalid arguments.";

/// Check whether Pacemaker could run resources at this site if their tickets were granted
#[derive(Debug, Parser)]
#[command(name = "sitegate-runnable", bin_name = "sitegate-runnable", after_help = AFTER_HELP)]
struct Arguments {
    /// The id of a primitive, group, clone or bundle
    #[arg(value_name = "RESOURCE", required = true)]
    resources: Vec<String>,
}

/// The most elements, attributes and texts of a simulation.
const NODES_MAX: u32 = 20_000_000;

/// Runs the program.
#[must_use]
pub fn run() -> ExitCode {
    let wanted = Arguments::parse().resources;
    if let Err(why) = become_cluster_user() {
        println!("{why}");
        return ExitCode::FAILURE;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let asked = runtime.map_err(Box::from).and_then(|runtime| runtime.block_on(ask(&wanted)));
    match asked {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            println!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Pacemaker's user, who owns the files that lead to its daemons. A root without `CAP_DAC_OVERRIDE`, as
/// `sitegated` is, cannot open them.
const USER: &str = "hacluster";

/// If this process is root, re-executes it as [`USER`].
fn become_cluster_user() -> Result<(), String> {
    if !rustix::process::getuid().is_root() {
        return Ok(());
    }
    let users = std::fs::read_to_string("/etc/passwd")
        .map_err(|error| format!("cannot read /etc/passwd: {error}"))?;
    let Some((uid, gid)) = users.lines().find_map(ids) else {
        return Err(format!("there is no user {USER}: is Pacemaker installed?"));
    };
    let mut again = Command::new(OWN_PROGRAM);
    again.args(std::env::args_os().skip(1)).uid(uid).gid(gid);
    // `exec` returns only on failure.
    Err(format!("cannot become {USER}: {}", again.exec()))
}

fn ids(line: &str) -> Option<(u32, u32)> {
    let mut fields = line.split(':');
    let name = fields.next()?;
    let _ = fields.next()?;
    let uid = fields.next()?;
    let gid = fields.next()?;
    (name == USER).then_some((uid.parse().ok()?, gid.parse().ok()?))
}

async fn ask(wanted: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    let tools = Tools::default();
    let text = tools.stdout("cibadmin", &["-Q"]).await?;
    let cib = Cib::parse(&text)?;
    if !cib.has_quorum {
        return Err("this part of the cluster has no quorum: nothing would start".into());
    }
    // Granting all tickets does no harm: only the outcome for the requested resources matters.
    let granted = with_grants(&text, cib.gated.keys())?;
    let simulated = tools.run("crm_simulate", &["--xml-pipe", "-S", "--output-as=xml"], &granted).await?;
    let found = resources(&simulated.success("crm_simulate")?)?;
    Ok(wanted.iter().try_for_each(|id| could_run(id, &found, &cib))?)
}

/// A copy of the CIB in which `tickets` are granted and not on standby, as after a grant by sitegate.
///
/// `crm_simulate --ticket-grant` cannot do this: since Pacemaker 2.1.8, that option drops the result from the
/// XML output.
fn with_grants<'t>(cib: &str, tickets: impl Iterator<Item = &'t String>) -> Result<String, String> {
    // The status section comes last and holds no comments, and `<` is escaped in its values.
    let (configuration, status) = cib.rsplit_once("<status>").ok_or("the cluster has no status yet")?;
    let without_tickets = status.split_once("<tickets").and_then(|(before, rest)| {
        let (_, after) = rest.split_once("</tickets>").or_else(|| rest.split_once("/>"))?;
        Some((before, after))
    });
    let (before, after) = without_tickets.unwrap_or(("", status));
    let states: Vec<String> = tickets
        .map(|id| format!("<ticket_state id=\"{}\" granted=\"true\" standby=\"false\"/>", xml::escaped(id)))
        .collect();
    Ok(format!("{configuration}<status>{before}<tickets>{}</tickets>{after}", states.concat()))
}

/// The roles of each primitive, by the id of the resource and of every group, clone or bundle that contains
/// it.
type Roles = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

fn resources(text: &str) -> Result<Roles, String> {
    let document = xml::document(text, NODES_MAX)
        .map_err(|why| format!("cannot parse the output of crm_simulate: {why}"))?;
    let after = document.descendants().find(|node| node.has_tag_name("revised_cluster_status"));
    let after = after.ok_or("the output of crm_simulate has no revised_cluster_status")?;
    let mut roles = Roles::new();
    for resource in after.descendants().filter(|node| node.has_tag_name("resource")) {
        let id = name(resource);
        let role = resource.attribute("role").filter(|_| resource.attribute("active") == Some("true"));
        for around in resource.ancestors().filter(|node| node.has_attribute("id")) {
            let of_primitive = roles.entry(name(around)).or_default().entry(id.clone()).or_default();
            of_primitive.extend(role.map(str::to_owned));
        }
    }
    Ok(roles)
}

/// Instances of a clone may have `:N` at their end.
fn name(node: Node<'_, '_>) -> String {
    let id = node.attribute("id").unwrap_or_default();
    id.split_once(':').map_or(id, |(id, _)| id).to_owned()
}

fn could_run(wanted: &str, found: &Roles, cib: &Cib) -> Result<(), String> {
    let primitives = found.get(wanted).ok_or_else(|| format!("the cluster has no resource {wanted}"))?;
    for (id, roles) in primitives {
        let promoted = cib.gated.values().any(|gated| gated.gates.of(id) == Some(GatedState::Promoted));
        if roles.is_empty() {
            return Err(format!(
                "{id} could not run on any node if its ticket were granted; `crm_mon -1rf` shows what has failed, and \
                 `crm_resource --cleanup --resource {id}` makes Pacemaker try again"
            ));
        }
        if promoted && !roles.contains("Promoted") && !roles.contains("Master") {
            return Err(format!("{id} could not be promoted on any node if its ticket were granted"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::CIB;

    #[test]
    fn takes_resources_and_no_option_but_help() {
        let parsed =
            |line: &str| Arguments::try_parse_from(["exe"].into_iter().chain(line.split_whitespace()));
        assert_eq!(parsed("db web").unwrap().resources, ["db", "web"]);
        for (line, code) in [("-h", 0), ("db --help", 0), ("", 2), ("db -x", 2), ("--version", 2)] {
            assert_eq!(parsed(line).unwrap_err().exit_code(), code, "{line}");
        }
    }

    const SIMULATED: &str = "<pacemaker-result><cluster_status><resources/></cluster_status><revised_cluster_status><resources>
        <group id='g'><resource id='r_a' role='Started' active='true'/><resource id='r_b' role='Stopped' active='false'/></group>
        <clone id='cl'><resource id='r_c:0' role='Started' active='true'/><resource id='r_c:1' role='Stopped' active='false'/></clone>
        <clone id='ms_db'><resource id='r_db' role='Unpromoted' active='true'/></clone>
        </resources></revised_cluster_status></pacemaker-result>";

    #[test]
    fn grants_tickets_in_a_copy_of_the_cib() {
        let names = ["T", "a\"<&b"].map(str::to_owned);
        let revoked = CIB.replace("granted=\"true\"", "granted=\"false\" standby=\"true\"");
        let absent = CIB.replace("tickets>", "other>");
        let empty = absent.replace("<other>", "<tickets sitegate-write=\"1\"/><other>");
        for text in [revoked, absent, empty] {
            let cib = Cib::parse(&with_grants(&text, names.iter()).unwrap()).unwrap();
            assert!(cib.tickets.keys().eq(&names));
            assert!(cib.tickets.values().all(|ticket| ticket.granted && !ticket.standby));
            assert_eq!(cib.nodes.len(), 2);
        }
        assert!(with_grants("<cib><status/></cib>", names.iter()).unwrap_err().contains("no status"));
    }

    #[test]
    fn all_of_a_group_one_of_a_clone_and_its_role() {
        let found = resources(SIMULATED).unwrap();
        let cib = Cib::parse(CIB).unwrap();
        let why = |id: &str| could_run(id, &found, &cib).err().unwrap_or_default();
        assert_eq!((why("r_a"), why("cl")), (String::new(), String::new()));
        assert!(why("g").contains("r_b could not run on any node"));
        assert!(why("ms_db").contains("could not be promoted on any node"));
        assert!(why("other").contains("no resource other"));
    }
}
