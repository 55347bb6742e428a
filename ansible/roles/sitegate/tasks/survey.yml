---
- name: Find out what is installed and running
  sitegate.geo.role_survey:
    directory: "{{ sitegate_path }}"
  register: sitegate_survey

- name: Compare the formation with the inventory
  sitegate.geo.role_plan:
    options: "{{ sitegate_options }}"
  register: sitegate_plan
  run_once: true
