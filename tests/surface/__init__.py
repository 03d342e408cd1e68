"""The public surface: what scripts and programs rely on. CONTRIBUTING.md says how it is checked."""
