apiVersion: v2
name: holdfast
description: One durable store for a Node.js application's tables, keys, queues and embeddings
type: application
version: 0.13.0
appVersion: 0.13.0
