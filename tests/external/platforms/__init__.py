"""Lockflight on what companies run: older API servers, simulated clouds, real injectors and identity providers."""
