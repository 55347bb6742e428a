//! The real daemon, as an ordinary user, in temporary directories. Every test that kills or keeps processes
//! runs twice: with process trees, and, as root with `--include-ignored`, with control groups.

mod adoption;
mod agents;
mod bad_input;
mod cohorts;
mod disk;
mod dns;
mod fencing;
mod findings;
mod joins;
mod programs;
mod reload;
mod restart;
mod site;
mod socket;
mod steps;
mod strays;
mod trial;
mod units;
mod unstarted;
mod users;
mod watchdog;

/// Makes two tests of an async function: `tree`, which gets its attributes, and `cgroup`.
macro_rules! contained {
    ($($(#[$attribute:meta])* async fn $name:ident($site:ident) $body:block)*) => {$(
        mod $name {
            #[allow(unused_imports, reason = "not every test uses all of its parent's imports")]
            use super::*;

            async fn run(containment: &str) {
                let $site = crate::site::Site::with(containment);
                $body
            }

            $(#[$attribute])*
            #[tokio::test]
            async fn tree() {
                run("tree").await;
            }

            #[tokio::test]
            #[ignore = "needs root: a writable control group"]
            async fn cgroup() {
                run("cgroup").await;
            }
        }
    )*};
}
pub(crate) use contained;
