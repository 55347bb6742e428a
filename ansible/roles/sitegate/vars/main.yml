---
# What the steps on the control node need.
sitegate_options:
  formation: "{{ sitegate_formation }}"
  tickets: "{{ sitegate_tickets }}"
  group: "{{ sitegate_group }}"
  program: "{{ sitegate_program | expanduser }}"
  directory: "{{ sitegate_path }}"
  failover_within: "{{ sitegate_failover_within }}"
  expire: "{{ sitegate_expire }}"
  fence_within: "{{ sitegate_fence_within }}"
  formation_settings: "{{ sitegate_formation_settings }}"
  operators: "{{ sitegate_operators }}"
  viewers: "{{ sitegate_viewers }}"
  revoked_users: "{{ sitegate_revoked_users }}"
  certificate_days: "{{ sitegate_certificate_days }}"
  renew_days: "{{ sitegate_renew_days }}"
  allow_removal: "{{ sitegate_allow_removal }}"
  derive_again: "{{ sitegate_derive_again }}"
  readmit: "{{ sitegate_readmit }}"

sitegate_path: "{{ [playbook_dir, sitegate_directory | expanduser] | path_join }}"
sitegate_host: "{{ sitegate_plan.hosts[inventory_hostname] }}"
sitegate_package_cache: /var/cache/sitegate
sitegate_package_files: "{{ sitegate_host.packages | map('basename') | map('regex_replace', '^', sitegate_package_cache ~ '/') | list }}"

# These problems do not make a restart riskier, or are what the run is about to fix.
sitegate_harmless_problems: >-
  {{ ['certificate-expiring', 'config-file-outdated', 'config-unused', 'reload-refused', 'shared-key', 'version-differs']
     + (sitegate_tolerated_problems.split(',') if sitegate_tolerated_problems is string else sitegate_tolerated_problems) }}
