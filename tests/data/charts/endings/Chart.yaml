apiVersion: v2
name: app
description: Objects, hooks, and a test that differ in each edition, and fail where the values say.
version: 1.0.0
