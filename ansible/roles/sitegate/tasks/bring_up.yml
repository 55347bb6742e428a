---
# These hosts need no turn in a rolling upgrade, and the formation cannot become healthy without them.
- name: Install the packages on hosts that are down
  ansible.builtin.include_tasks: packages.yml
  when: inventory_hostname in sitegate_plan.down and sitegate_host.packages | length > 0

# A later step repairs the files that keep a daemon from starting, or reports the cause.
- name: Try to start the daemons that have stopped
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: started
  loop: "{{ sitegate_host.units }}"
  when: inventory_hostname in sitegate_plan.down and sitegate_host.has_store
  failed_when: false

- name: Survey the hosts again
  ansible.builtin.import_tasks: survey.yml
