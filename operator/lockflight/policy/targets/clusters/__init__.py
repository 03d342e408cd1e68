"""The clusters that Lockflight talks to: their kubeconfigs, tokens, answers, and outages."""
