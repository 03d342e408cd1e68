"""From a commit to an image: reviews, signatures, provenance, scans, and the chain of custody."""
