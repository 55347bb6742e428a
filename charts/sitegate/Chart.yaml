apiVersion: v2
name: sitegate
description: A site of a sitegate formation. Pods that name a ticket run only while this cluster holds it.
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.30.0-0"
