//! A [`Forecast`] in words.

use sitegate_types::words::length;

use crate::postgres::size;
use crate::status::{Forecast, Loss};

impl Loss {
    /// The loss as a clause, such as "loses nothing".
    #[must_use]
    pub fn describe(self) -> String {
        match (self.at_most_ms, self.at_most_bytes) {
            (Some(ms), _) => format!("loses at most {} of writes", at_most(ms)),
            (None, Some(bytes)) => format!("loses at most about {} of WAL", size(bytes)),
            (None, None) => "loses nothing".to_owned(),
        }
    }
}

impl Forecast {
    /// The forecast for a ticket that `holder` holds, without a capital or a full stop.
    #[must_use]
    pub fn describe(&self, holder: &str) -> String {
        let obstacle = self.obstacle.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        if self.running_alone {
            let attest = format!("failover needs `sitegate attest-dead {holder}`");
            return match self.holder_unreachable_ms {
                None => format!("running alone{obstacle}; if {holder} fails now, {attest}"),
                Some(ms) => {
                    format!("{holder} unreachable for {}, and may be running alone; {attest}", length(ms))
                }
            };
        }
        let awaits = self.awaits.as_ref().map(|it| format!(", plus the start of {it}")).unwrap_or_default();
        let loss = self.loss.map(|loss| format!(" and {}", loss.describe())).unwrap_or_default();
        let unknown = if self.loss_unknown { "; the data loss is unknown" } else { "" };
        let Some(silent_ms) = self.holder_unreachable_ms else {
            let within = self.within_ms.map(|ms| format!(" within {}", at_most(ms))).unwrap_or_default();
            return match (&self.successor, &self.last_resort) {
                (Some(site), _) => {
                    format!("if {holder} fails now, {site} takes over{within}{loss}{awaits}{unknown}")
                }
                (None, Some(site)) => {
                    format!("if {holder} fails now, {site} tries to take over, and may fail{obstacle}")
                }
                (None, None) => format!("if {holder} fails now, no site takes over{obstacle}"),
            };
        };
        let failover = match (&self.successor, self.within_ms) {
            (Some(site), Some(ms @ 1..)) => format!("failover to {site} in {}{awaits}", at_most(ms)),
            (Some(site), _) => format!("failover to {site} is due"),
            (None, _) => match &self.last_resort {
                Some(site) => format!("failover to {site} may fail{obstacle}"),
                None => format!("NO FAILOVER{obstacle}"),
            },
        };
        format!("{holder} unreachable for {}; {failover}", length(silent_ms))
    }
}

/// An upper bound for people: rounded up, and in seconds however long it is.
#[must_use]
pub fn at_most(ms: u64) -> String {
    match ms.div_ceil(100) {
        tenths @ 0..100 => format!("{}.{} s", tenths / 10, tenths % 10),
        _ => format!("{} s", ms.div_ceil(1000)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecast_distinguishes_healthy_holder_from_outage() {
        for (holder_unreachable_ms, successor, within_ms, expected) in [
            (None, Some("lyon"), Some(90_200), "if paris fails now, lyon takes over within 91 s"),
            (None, None, None, "if paris fails now, no site takes over: lyon is on standby"),
            (
                Some(62_400),
                Some("lyon"),
                Some(27_000),
                "paris unreachable for 62 s; failover to lyon in 27 s",
            ),
            (Some(95_000), Some("lyon"), Some(0), "paris unreachable for 95 s; failover to lyon is due"),
            (Some(3000), None, None, "paris unreachable for 3.0 s; NO FAILOVER: lyon is on standby"),
        ] {
            let obstacle = successor.is_none().then(|| "lyon is on standby".to_owned());
            let successor = successor.map(str::to_owned);
            let forecast =
                Forecast { holder_unreachable_ms, successor, within_ms, obstacle, ..Forecast::default() };
            assert_eq!(forecast.describe("paris"), expected);
        }
    }

    #[test]
    fn a_forecast_states_the_loss() {
        let describe = |at_most_ms, at_most_bytes| {
            let loss = Some(Loss { at_most_ms, at_most_bytes });
            Forecast { successor: Some("lyon".into()), within_ms: Some(30_000), loss, ..Forecast::default() }
                .describe("paris")
        };
        assert_eq!(describe(None, None), "if paris fails now, lyon takes over within 30 s and loses nothing");
        assert!(describe(Some(40_000), None).ends_with("and loses at most 40 s of writes"));
        assert!(describe(None, Some(16 << 20)).ends_with("and loses at most about 16 MB of WAL"));
        let unknown = Forecast { successor: Some("lyon".into()), loss_unknown: true, ..Forecast::default() };
        assert!(unknown.describe("paris").ends_with("lyon takes over; the data loss is unknown"));
    }

    #[test]
    fn a_bound_is_never_rounded_down() {
        assert_eq!([1, 9901, 150_001].map(at_most), ["0.1 s", "10 s", "151 s"]);
    }
}
