---
galaxy_info:
  author: The sitegate contributors
  description: Creates a sitegate formation from the inventory, and keeps it up to date.
  license: MIT OR Apache-2.0
  min_ansible_version: "2.15"
dependencies: []
