//! Notices that an operator has replaced the holder's data while its group was unmanaged, as by a restore. The standby
//! must then not take over, because it has the data that the operator wanted to be rid of.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use sitegate_api::postgres::{DATA_ASKED, DATA_CHECK, DATA_REPLACED, InSync, ServerRole};
use sitegate_host::durable;
use tokio::time::sleep;
use tracing::debug;

use crate::error::Result;
use crate::files;
use crate::marks::Marks;
use crate::store::value;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The inode and the time of birth of each of [`Product::anchors`](crate::product::Product::anchors).
type Identity = Vec<(u64, Option<SystemTime>)>;

/// The data that was primary under a lease.
#[derive(Serialize, Deserialize)]
struct Promoted {
    token: u64,
    identity: Identity,
}

/// Never ends.
pub(crate) async fn watch(anchors: &[PathBuf], marks: &Marks) {
    loop {
        sleep(LOOK_EVERY).await;
        if let Err(error) = look(anchors, marks).await {
            debug!("cannot check whether the data was replaced: {error}");
        }
    }
}

async fn look(anchors: &[PathBuf], marks: &Marks) -> Result<()> {
    let (view, store) = (marks.view().await?, &marks.store);
    let ticket = &view.ticket;
    let has_role = |site, role: ServerRole| value(ticket, site, marks.names.role) == Some(role.as_str());
    let answer = value(ticket, &marks.site, DATA_CHECK);
    let is_holder = ticket.holder.as_ref() == Some(&marks.site);
    let is_open = (is_holder && ticket.unmanaged) || answer == Some(DATA_ASKED);
    let was_replaced = store.is_replaced.get();
    // The standby is getting the new data, or an operator has preferred the standby's.
    let is_settled = has_role(&marks.peer, ServerRole::Cloning)
        || view.peer == Some(InSync::Diverged)
        || (ticket.holder.as_ref() == Some(&marks.peer) && has_role(&marks.peer, ServerRole::Primary))
        || view.own == Some(InSync::Diverged);
    let promoted =
        files::read::<Promoted>(&store.promoted)?.filter(|it| was_replaced || it.token == ticket.token);
    let is_replaced = match promoted {
        Some(_) if was_replaced && is_settled => files::set_flag(&store.promoted, false).map(|()| false)?,
        Some(promoted) => (was_replaced || is_open) && identify(anchors).await != Some(promoted.identity),
        None => {
            if is_holder
                && has_role(&marks.site, ServerRole::Primary)
                && let Some(identity) = identify(anchors).await
            {
                let text = serde_json::json!(Promoted { token: ticket.token, identity }).to_string();
                durable::write(&store.promoted, text.as_bytes())?;
            }
            false
        }
    };
    // A restore may have filled the disk, so the flag comes last.
    store.is_replaced.set(is_replaced);
    if is_replaced && (!was_replaced || view.peer == Some(InSync::Yes)) {
        marks.disqualify_peer(ticket.token, None).await?;
    }
    let wanted = is_replaced.then_some(DATA_REPLACED);
    if answer != wanted {
        marks.report(DATA_CHECK, wanted.map(str::to_owned)).await?;
    }
    if store.replaced.exists() == is_replaced {
        Ok(())
    } else {
        files::set_flag(&store.replaced, is_replaced)
    }
}

/// `None` if one of `anchors` is missing. Their disk may hang.
async fn identify(anchors: &[PathBuf]) -> Option<Identity> {
    let anchors = anchors.to_vec();
    let of = |path: &PathBuf| path.metadata().ok().map(|it| (it.ino(), it.created().ok()));
    tokio::task::spawn_blocking(move || anchors.iter().map(of).collect()).await.ok()?
}
