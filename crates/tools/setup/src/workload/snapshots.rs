//! `--snapshots`: a btrfs subvolume that the other site replicates.

use sitegate_backend::drivers::replica::SNAPSHOTS;

use super::kind::Kind;
use super::replica;

pub(super) mod adoption;

pub(super) const KIND: Kind = Kind {
    flag: SNAPSHOTS,
    what: "a directory on btrfs, whose snapshots the other site fetches",
    level: |gate| replica::lagging_level(gate, SNAPSHOTS),
    preparation: |_| "let the sites reach each other over ssh, as in docs/snapshots.md".to_owned(),
    ..replica::RECIPE
};
