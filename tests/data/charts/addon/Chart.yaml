apiVersion: v2
name: addon
description: A cluster add-on with wildcards, objects in kube-system, and a hook that writes.
version: 1.0.0
