apiVersion: v2
name: oncegate
description: An HTTP reverse proxy that makes retries safe
type: application
version: 1.7.0
appVersion: 1.7.0
kubeVersion: ">=1.30.0-0"
