"""Real Argo CD and real Flux: they deploy what Lockflight pins, and sync stacks and releases from Git.

Run by `make test-gitops`, not by `make test`: both tools are built from their sources first. `-k flux` selects one.
"""
