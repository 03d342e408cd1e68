"""Targets: who may write there, what runs there, whether it is healthy or has drifted, and who deploys it."""
