//! The order of the steps of `ticket remove`.

use sitegate_terminal::failure::Failure;

/// The formation from which one ticket is removed. Each step can be repeated.
#[allow(async_fn_in_trait, reason = "a command runs on one thread")]
pub trait Removal {
    /// Revokes the ticket, and fails unless `heir` then has all its data.
    async fn revoke(&self, heir: &str) -> Result<(), Failure>;
    /// Takes the ticket out of the formation.
    async fn unlist(&self) -> Result<(), Failure>;
    /// Takes its plan from the `selected` sites. The heir then starts the service, and any other keeps it from starting.
    async fn edit_sites(&self, selected: impl Fn(&str) -> bool) -> Result<(), Failure>;
}

/// Removes the ticket. Its service runs on at `heir`, which has to give its lease up first if it `may_hold` one.
///
/// # Errors
/// A step fails. The service may be down until the command is repeated.
pub async fn remove(formation: &impl Removal, heir: Option<&str>, may_hold: bool) -> Result<(), Failure> {
    if let Some(heir) = heir.filter(|_| may_hold) {
        formation.revoke(heir).await?;
    }
    formation.unlist().await?;
    // The service starts once no other site can run it.
    formation.edit_sites(|site| Some(site) != heir).await?;
    formation.edit_sites(|site| Some(site) == heir).await
}
