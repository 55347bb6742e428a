---
- name: Require a healthy formation before the first restart
  sitegate.geo.health:
    tolerate: "{{ sitegate_harmless_problems }}"
    timeout: "{{ sitegate_timeout }}"
  register: sitegate_before
  when: not ansible_check_mode
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

# All hosts include each turn, so that none can run ahead.
- name: Take one host at a time
  ansible.builtin.include_tasks: turn.yml
  loop: "{{ sitegate_turns }}"
  loop_control:
    loop_var: sitegate_turn

- name: Survey the hosts again
  ansible.builtin.import_tasks: survey.yml
