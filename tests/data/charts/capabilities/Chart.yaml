apiVersion: v2
name: capabilities
description: Writes down all API versions that it sees.
version: 1.0.0
