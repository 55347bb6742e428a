---
namespace: sitegate
name: geo
version: 0.7.0
readme: README.md
description: Sets up and operates sitegate, a ticket arbiter for geo clusters.
authors: [The sitegate contributors]
license: [MIT, Apache-2.0]
tags: [infrastructure, linux, cluster, pacemaker, systemd]
build_ignore: [.ansible, .ansible-lint, ruff.toml, tests]
