"""The commands that create releases and attest evidence for them."""
