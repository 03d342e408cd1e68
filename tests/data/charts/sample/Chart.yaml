apiVersion: v2
name: sample
description: One of each object that most charts have
version: 1.0.0
appVersion: 1.0.0
