---
# The order keeps the plans and the timers consistent at each step: a configuration that fits the old and the new plans, then the
# hosts' files, then the final configuration.
- name: Write the configuration, certificates and bundles on the control node
  sitegate.geo.role_bundles:
    options: "{{ sitegate_options }}"
  register: sitegate_bundles
  run_once: true

- name: Prepare the formation for the hosts' new files
  when: sitegate_bundles.transition is string
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true
  block:
    - name: Revoke the tickets that the inventory lacks
      sitegate.geo.ticket:
        name: "{{ sitegate_plan.dropped_tickets }}"
        state: revoked
        reason: removed from the inventory
        timeout: "{{ sitegate_timeout }}"
      when: sitegate_plan.dropped_tickets | length > 0

    - name: Commit a configuration that fits the old and the new plans
      sitegate.geo.config:
        content: "{{ sitegate_bundles.transition }}"
        replaces: "{{ sitegate_bundles.replaces }}"
        reason: Ansible prepares for new fence plans
        timeout: "{{ sitegate_timeout }}"
      register: sitegate_prepared

    - name: Forget the revoked tickets
      ansible.builtin.command:
        argv: "{{ ['sitegate', 'ticket', 'forget', '--timeout=' ~ sitegate_timeout ~ 's', '--'] + item }}"
      loop: "{{ sitegate_plan.dropped_tickets | batch(500) | list }}"
      changed_when: true

- name: Join the hosts
  ansible.builtin.import_tasks: join.yml
  when: sitegate_host.voter

- name: Reload the daemons
  sitegate.geo.role_reload:
  register: sitegate_reloaded
  when: sitegate_host.voter and sitegate_host.has_store

- name: Restart the daemons whose new settings need that
  ansible.builtin.include_tasks: rolling.yml
  vars:
    sitegate_turns: >-
      {{ sitegate_plan.order | map('extract', hostvars) | selectattr('sitegate_reloaded.restart', 'defined')
         | selectattr('sitegate_reloaded.restart') | map(attribute='inventory_hostname') | list }}
    sitegate_also_restart: "{{ sitegate_reloaded.restart }}"
  when: sitegate_turns | length > 0

- name: Commit formation.toml
  sitegate.geo.config:
    content: "{{ sitegate_bundles.formation }}"
    replaces: "{{ sitegate_prepared.version | default(sitegate_bundles.replaces) }}"
    timeout: "{{ sitegate_timeout }}"
  when: sitegate_bundles.formation is string
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

- name: Reload the daemons again, with the committed formation.toml
  sitegate.geo.role_reload:
  when: sitegate_host.voter and (sitegate_bundles.formation is string or sitegate_reloaded.restart | default([]) | length > 0)

# The command is refused until the member has connected with its new identity.
- name: Readmit the reinstalled members
  ansible.builtin.command:
    argv: [sitegate, member, readmit, --reason=Ansible, "--timeout={{ sitegate_timeout }}s", --, "{{ item }}"]
  loop: "{{ sitegate_plan.readmit }}"
  register: sitegate_readmitted
  until: sitegate_readmitted.rc | default(0) != 1
  retries: "{{ sitegate_timeout | int // 2 }}"
  delay: 2
  changed_when: true
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

- name: Wait until the members vote
  when: sitegate_host.voter and not ansible_check_mode
  block:
    # Unlike the module `health`, `join` diagnoses DNS and firewalls.
    - name: Wait for the members that have one host
      sitegate.geo.role_join:
        directory: "{{ sitegate_path }}"
        member: "{{ sitegate_host.member }}"
        until: voting
        timeout: "{{ sitegate_timeout }}"
      when: not sitegate_host.clustered and (sitegate_survey.view or {}).standing | default('') != 'voting'

    - name: Wait for the sites that have several nodes
      sitegate.geo.health:
        scope: member
        timeout: "{{ sitegate_timeout }}"
      when: sitegate_host.clustered

- name: Survey the hosts again
  ansible.builtin.include_tasks: survey.yml
  when: sitegate_bundles.formation is string or sitegate_plan.readmit | length > 0
