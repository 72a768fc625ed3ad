apiVersion: v2
name: oncegate
description: An HTTP reverse proxy that makes retries safe
type: application
version: 1.6.0
appVersion: 1.6.0
kubeVersion: ">=1.30.0-0"
