---
# meta/argument_specs.yml describes these variables.
sitegate_group: sitegate
sitegate_packages: ""
sitegate_program: sitegate
sitegate_directory: ~/.local/share/sitegate/{{ sitegate_formation }}

sitegate_failover_within: ""
sitegate_expire: ""
sitegate_fence_within: ""
sitegate_formation_settings: {}
sitegate_member_settings: {}
sitegate_fenced_settings: {}
sitegate_any_host: false
sitegate_accept_reset: false
sitegate_accept_split_brain: false

sitegate_operators: [admin]
sitegate_viewers: []
sitegate_revoked_users: []
sitegate_certificate_days: 0
sitegate_renew_days: 90

sitegate_allow_removal: false
sitegate_derive_again: false
sitegate_allow_downgrade: false
sitegate_readmit: []

sitegate_timeout: 300
sitegate_stable_seconds: 10
sitegate_tolerated_problems: []
