---
- name: Add one member at a time
  ansible.builtin.include_tasks: add_member.yml
  loop: "{{ sitegate_plan.new }}"
  loop_control:
    loop_var: sitegate_newcomer

- name: Remove the members that have waited for their successors
  ansible.builtin.include_tasks: remove_members.yml
  when: sitegate_plan.leaving | length > 0 and not ansible_check_mode

- name: Configure the members again, because the takeover order and the revocation list name members
  ansible.builtin.include_tasks: configure.yml
  when: not ansible_check_mode
