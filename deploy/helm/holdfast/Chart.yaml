apiVersion: v2
name: holdfast
description: A replicated key-value and vector store for Redis and Milvus clients
type: application
version: 0.9.0
appVersion: 0.9.0
