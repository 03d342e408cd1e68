apiVersion: v2
name: defaults
description: Fields that the API server drops, fills in or writes in another way.
version: 1.0.0
