//! Fuzzes the journal of `sitegate-fenced`: any file must be read as intact, torn or corrupt.

use sitegate_fence::journal::{Loaded, parse};
use sitegate_fence_client::wire::{Name, Token};

/// How many truncations are tried: all of a short journal, and a sample of a long one.
const CUTS: usize = 64;

/// A valid journal must stay valid wherever it is truncated, and must then contain nothing new.
pub fn run(input: &[u8]) {
    let whole = parse(input);
    assert!(!whole.missing);
    if whole.corrupt.is_some() || whole.torn {
        return;
    }
    let Some(heading) = input.iter().position(|byte| *byte == b'\n') else { return };
    for cut in (heading + 1..input.len()).step_by(input.len() / CUTS + 1) {
        let part = parse(&input[..cut]);
        assert!(part.corrupt.is_none(), "cut after {cut} bytes: {:?}", part.corrupt);
        assert!(part.torn || input[cut - 1] == b'\n', "cut after {cut} bytes, and nobody notices");
        assert!(newest_tokens(&part).all(|(name, _)| whole.records.contains_key(name)));
    }
}

fn newest_tokens(loaded: &Loaded) -> impl Iterator<Item = (&Name, Option<Token>)> {
    loaded.records.iter().map(|(name, record)| (name, record.open))
}

/// Journals as the daemon writes them.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let header = "sitegate-fenced journal 2 0b4e2d0a-boot\n";
    // The daemon's own checksums, of the lines below.
    let empty = "7f9c8a3e []\n";
    let batch = |json: &str| format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes()));
    let open = batch(r#"[{"resource":"db","open":7,"boot":"0b4e2d0a-boot","receipt":null}]"#);
    let closed = batch(
        r#"[{"resource":"db","open":null,"receipt":{"resource":"db","token":7,"reason":"deadline","level":1,"proof":{"what":"killed","unix_ms":1},"began":{"boot_ns":1,"raw_ns":2},"ended":{"boot_ns":3,"raw_ns":4}}}]"#,
    );
    let two = batch(
        r#"[{"resource":"db","open":8,"boot":"b","receipt":null},{"resource":"web","open":null,"receipt":null}]"#,
    );
    vec![
        ("header".into(), header.into()),
        ("armed".into(), [header, &open].concat().into()),
        ("fenced".into(), [header, &open, &closed].concat().into()),
        ("two".into(), [header, &batch("[]"), &two, &closed].concat().into()),
        ("torn".into(), [header, &open, &closed[..20]].concat().into()),
        ("corrupt".into(), [header, empty, &open].concat().into()),
    ]
}
