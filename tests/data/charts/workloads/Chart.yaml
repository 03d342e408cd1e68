apiVersion: v2
name: workloads
description: A StatefulSet with a volume claim, a DaemonSet with a host port, a subchart and a library chart.
version: 1.0.0
