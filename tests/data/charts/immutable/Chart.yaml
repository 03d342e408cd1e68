apiVersion: v2
name: immutable
description: Objects with immutable fields, each of which a value changes.
version: 1.0.0
