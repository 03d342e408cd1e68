"""What scripts and programs rely on, compared with the latest release. See "Compatibility" in CONTRIBUTING.md."""
