"""Deploying with Argo CD or Flux, which this package calls the "tool", instead of Helm.

Lockflight renders the chart itself and pushes the objects to a registry as an OCI "artifact". It then "pins" the tool:
it writes the artifact's digest into the Application or the OCIRepository, and waits until the tool has applied it.
"""
