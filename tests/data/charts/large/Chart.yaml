apiVersion: v2
name: large
description: 5 MB of output.
version: 1.0.0
