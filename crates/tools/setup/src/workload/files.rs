//! `--files`: a directory that the other site copies.

use sitegate_backend::drivers::replica::FILES;

use super::kind::Kind;
use super::replica;

pub(super) mod adoption;

pub(super) const KIND: Kind = Kind {
    flag: FILES,
    what: "a directory, which the other site copies with rsync",
    level: |gate| replica::lagging_level(gate, FILES),
    preparation: |_| {
        "let the sites reach each other with /etc/sitegate/files.key, as in docs/files.md".to_owned()
    },
    ..replica::RECIPE
};
