apiVersion: v2
name: objects
description: Renders the objects in its values.
version: 1.0.0
