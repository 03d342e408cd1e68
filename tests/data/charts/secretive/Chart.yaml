apiVersion: v2
name: secretive
description: Random values, certificates, lookup, and hooks with every delete policy.
version: 1.0.0
