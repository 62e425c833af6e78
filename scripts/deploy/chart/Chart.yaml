apiVersion: v2
name: quorate
description: A secure cluster of Quorate, a sharded SQL database that speaks the Postgres protocol
type: application
version: 0.1.0
appVersion: 0.17.0
kubeVersion: ">=1.25.0-0"
