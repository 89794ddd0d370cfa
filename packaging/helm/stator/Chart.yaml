apiVersion: v2
name: stator
description: A replicated database with DynamoDB's API
version: 0.1.3
appVersion: 0.1.3
kubeVersion: ">=1.27.0-0"
