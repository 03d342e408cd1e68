apiVersion: v2
name: passwords
description: Generates a password, and refuses an upgrade unless lookup finds it again.
version: 1.0.0
