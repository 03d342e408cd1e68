"""Checks the way from a commit to an image: code reviews, signatures, provenance, and vulnerability scans."""
