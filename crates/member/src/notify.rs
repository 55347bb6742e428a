//! Notifications: `[notify]` of `member.toml`.
