---
- name: Move the tickets off the sites that leave
  sitegate.geo.standby:
    site: "{{ item }}"
    reason: removed from the inventory
    timeout: "{{ sitegate_timeout }}"
  loop: "{{ sitegate_plan.leaving | selectattr('vacate') | map(attribute='name') | list }}"
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

- name: Remove the members that the inventory lacks
  sitegate.geo.member:
    name: "{{ item }}"
    state: absent
    reason: removed from the inventory
    timeout: "{{ sitegate_timeout }}"
  loop: "{{ sitegate_plan.leaving | map(attribute='name') | list }}"
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

- name: Survey the hosts again
  ansible.builtin.import_tasks: survey.yml
