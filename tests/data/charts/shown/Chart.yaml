apiVersion: v2
name: shown
description: Has settings, a password from values, a generated one, and a random field. Its version changes an argument.
version: 1.0.0
