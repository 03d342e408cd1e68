apiVersion: v2
name: smallest
description: Costs as little as possible to deploy and to test.
version: 1.0.0
