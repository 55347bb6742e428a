---
- name: Set up a sitegate formation
  hosts: "{{ sitegate_group | default('sitegate') }}"
  become: true
  gather_facts: false
  roles:
    - sitegate.geo.sitegate
