apiVersion: v2
name: clusterwide
description: "Objects that belong to the cluster, and an enum with a plain equals sign."
version: 1.0.0
