apiVersion: v2
name: large
description: A cluster add-on for the benchmark that renders to 5 MB, most of it CustomResourceDefinitions
version: 1.0.0
appVersion: 1.0.0
