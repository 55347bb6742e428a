//! Maintenance of a healthy formation during the calm phase. It must neither cost a ticket nor run one twice.

use std::sync::Arc;

use sitegate_protocol::{MemberId, Settings, Span};

use crate::clock::SECOND;
use crate::node::Node;
use crate::world::World;

impl World {
    /// Every member gets a heartbeat period that is longer than any lease was, with leases to match, and then
    /// its old timers again.
    pub(crate) fn change_timers(&mut self) {
        let before: Vec<Settings> = self.nodes.iter().map(|node| node.settings.clone()).collect();
        let longest = before.iter().flat_map(|settings| settings.tickets.values()).map(|t| t.expire).max();
        let heartbeat = longest.unwrap_or_default().plus(Span::from_secs(1));
        let expire = heartbeat.times(5);
        for (i, mut slow) in before.iter().cloned().enumerate() {
            slow.timing.heartbeat = heartbeat;
            slow.tickets.values_mut().map(Arc::make_mut).for_each(|ticket| ticket.expire = expire);
            self.reload_after_a_while(i, slow);
        }
        self.wait(heartbeat.as_nanos());
        for (i, settings) in before.into_iter().enumerate() {
            self.reload_after_a_while(i, settings);
        }
        self.wait(expire.as_nanos() * 5 / 4 + self.longest_lease());
    }

    fn reload_after_a_while(&mut self, i: usize, settings: Settings) {
        let pause = self.rng.range(0, 2 * SECOND);
        self.wait(pause);
        self.reload_with(i, settings);
    }

    /// `init` everywhere while the tickets are held, and new grants as soon as all members vote, or a little
    /// later.
    pub(crate) fn set_up_again(&mut self) {
        let within = self.aftermath_within();
        self.init_everywhere();
        self.until(within, |world| world.nodes.iter().all(Node::votes));
        if self.rng.percent(50) {
            self.checks.excuse_tokens();
        } else {
            self.wait(within / 2);
        }
        for ticket in self.plan.tickets.clone() {
            let settings = &self.plan.settings;
            let able: Vec<MemberId> =
                settings.sites().filter(|site| !settings.excludes(&ticket, *site)).collect();
            let via = self.rng.index(self.nodes.len());
            let site = *self.rng.pick(&able);
            self.grant(via, &ticket, site);
        }
        self.expect_all_held(within);
    }
}
