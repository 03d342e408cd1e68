metricsPort: 9153
