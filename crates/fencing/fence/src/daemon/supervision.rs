//! Checks of services, plans and the host, and the announcements of started services.

pub(super) mod announcer;
pub(super) mod catch_up;
pub(super) mod facts;
pub(super) mod failed_starts;
pub(super) mod failed_tests;
pub(super) mod maintenance;
pub(super) mod monitor;
pub(super) mod plan_test;
pub(super) mod plan_try;
pub(super) mod readiness;
pub(super) mod room;
mod saved;
pub(super) mod site_checks;
pub(super) mod status_checks;
