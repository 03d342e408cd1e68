"""Vulnerability scans of images, and the waivers of their findings."""
