//! The options for a ticket's workload and its failover time.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use sitegate_backend::drivers::systemd::{UnitName, UnitNameError, with_kind};
use sitegate_host::diagnostic::Period;

use crate::workload::{KINDS, Workload};

/// The options that set a new ticket's timers.
#[derive(Clone, Debug, Args)]
pub struct TimingArgs {
    /// The longest failover, from which the timers follow [default: the shortest that rides out an outage of 10 s]
    #[arg(long, value_name = "TIME")]
    pub(crate) failover_within: Option<Period>,
    /// Set the lease instead: how long the holder keeps a ticket without quorum
    #[arg(long, value_name = "TIME", conflicts_with = "failover_within")]
    pub(crate) expire: Option<Period>,
    /// How long fencing may take before the host is reset [default: depends on what is gated]
    #[arg(long, value_name = "TIME")]
    pub(crate) fence_within: Option<Period>,
}

const KILL_IS_ENOUGH: &str = "kill-is-enough";

fn member_unit(text: &str) -> Result<String, UnitNameError> {
    UnitName::of_member(&with_kind(text)).map(|unit| unit.to_string())
}

/// The flags of all [`KINDS`], in the order in which they were given.
#[derive(Clone, Debug)]
pub struct Workloads(pub Vec<Workload>);

impl Args for Workloads {
    fn augment_args(command: Command) -> Command {
        command.args(KINDS.map(|kind| {
            let flag = Arg::new(kind.flag).long(kind.flag).value_name(kind.value_name);
            let flag = flag.action(ArgAction::Append).value_parser(kind.parse);
            match kind.usual_subject {
                Some(usual) => {
                    let help = format!("Gate {} [default: {usual}]", kind.what);
                    flag.num_args(0..=1).default_missing_value(usual).help(help)
                }
                None => flag.help(format!("Gate {}", kind.what)),
            }
        })).arg(
            Arg::new(KILL_IS_ENOUGH).long(KILL_IS_ENOUGH).value_name("UNIT").action(ArgAction::Append).requires("unit").value_parser(member_unit)
                .help("Declare that killing this unit's processes stops it; never for a unit that holds an address, a device or a container"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Workloads {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for kind in KINDS {
            let subjects = matches.get_many::<String>(kind.flag).into_iter().flatten().cloned();
            let positions = matches.indices_of(kind.flag).into_iter().flatten();
            given.extend(positions.zip(subjects.map(|subject| Workload::new(kind, subject))));
        }
        given.sort_by_key(|(position, _)| *position);
        let mut all: Vec<Workload> = given.into_iter().map(|(_, workload)| workload).collect();
        for unit in matches.get_many::<String>(KILL_IS_ENOUGH).into_iter().flatten() {
            // The unit is either gated itself, or belongs to the only gated unit.
            let mut owners: Vec<&mut Workload> = all.iter_mut().filter(|it| it.kind.flag == "unit").collect();
            if owners.len() > 1 {
                owners.retain(|workload| workload.subject == *unit);
            }
            let Some(owner) = owners.first_mut() else {
                let text = format!(
                    "--{KILL_IS_ENOUGH} {unit} is none of the gated units; list it in fenced.toml instead\n"
                );
                return Err(clap::Error::raw(clap::error::ErrorKind::InvalidValue, text));
            };
            owner.kill_is_enough.push(unit.clone());
        }
        Ok(Self(all))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
