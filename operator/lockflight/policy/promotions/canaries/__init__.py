"""Follows and steers the canaries of Argo Rollouts and Flagger, from their live objects."""
