---
- name: Gate the cluster's resources
  sitegate.geo.role_pacemaker:
    gates: "{{ sitegate_host.gates }}"
    timeout: "{{ sitegate_timeout }}"
  when: sitegate_host.gates | length > 0

- name: Install the bundle
  sitegate.geo.role_join:
    directory: "{{ sitegate_path }}"
    member: "{{ sitegate_host.member }}"
    until: "{{ 'files' if sitegate_host.clustered else 'started' }}"
    any_host: "{{ sitegate_any_host }}"
    accept_reset: "{{ sitegate_accept_reset }}"
    accept_split_brain: "{{ sitegate_accept_split_brain }}"
    expected: "{{ sitegate_bundles.expected[sitegate_host.member] | default({}) }}"

- name: Set up the sites that have several nodes
  ansible.builtin.include_tasks: cluster.yml
  when: sitegate_host.clustered and (sitegate_host.has_store or not ansible_check_mode)
