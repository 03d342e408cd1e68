apiVersion: v2
name: hooked
description: Hooks for every event, and the other objects that stay out of an artifact
version: 1.0.0
