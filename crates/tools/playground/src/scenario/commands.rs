//! Scenarios of commands in a healthy formation.

use std::time::Duration;

use crate::harness::{Harness, SETTLED, ScenarioError, ScenarioResult};

/// Long enough to see that a writer keeps writing.
pub(super) const A_WHILE: Duration = Duration::from_secs(1);

/// Grants the ticket to paris, which must then be the only writer.
pub(super) async fn grant(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    // Writing for longer than `expire` shows that the lease was renewed.
    harness.steady("paris", SETTLED).await
}

/// Revokes the ticket. When the command returns, nothing runs, and nothing starts again.
pub(super) async fn revoke(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    harness.command("lyon", &["revoke", "db"]).await?;
    harness.quiet(SETTLED).await
}

/// Moves to lyon and back: the old process is gone before the new one writes.
pub(super) async fn move_away(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    for (through, to) in [("tiebreak", "lyon"), ("lyon", "paris")] {
        let before = harness.newest_token();
        harness.command(through, &["move", "db", "--to", to]).await?;
        harness.first_write(to, before, SETTLED).await?;
        harness.steady(to, A_WHILE).await?;
    }
    match harness.tenures().len() {
        3 => Ok(()),
        n => Err(ScenarioError(format!(
            "expected one token for the grant and one for each move, but writes had {n}"
        ))),
    }
}

/// Grants, revokes and grants elsewhere by booth's command line, with an attribute for the other site.
pub(super) async fn as_booth(harness: &mut Harness) -> ScenarioResult {
    harness.booth("lyon", &["booth", "grant", "-w", "-s", "paris", "db"]).await?;
    harness.first_write("paris", 0, SETTLED).await?;
    harness.booth("lyon", &["booth", "revoke", "db"]).await?;
    harness.quiet(SETTLED).await?;
    harness.booth("paris", &["geostore", "set", "-s", "other", "replica", "ok"]).await?;
    harness.booth("lyon", &["geostore", "get", "replica"]).await?;
    let before = harness.newest_token();
    harness.booth("paris", &["booth", "grant", "-s", "other"]).await?;
    harness.first_write("lyon", before, SETTLED).await?;
    for shown in ["list", "peers", "status"] {
        harness.booth("lyon", &["booth", shown]).await?;
    }
    harness.steady("lyon", A_WHILE).await
}
