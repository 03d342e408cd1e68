apiVersion: v2
name: service
description: A service without replicas, so that hundreds of them fit on one real node.
version: 1.0.0
