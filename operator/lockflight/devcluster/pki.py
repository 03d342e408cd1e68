"""The former location of `lockflight.adapters.pki`."""

from lockflight.adapters.pki import Authority, Pair, key_pem, new_key, public_pem, signing_request, subject

__all__ = ["Authority", "Pair", "key_pem", "new_key", "public_pem", "signing_request", "subject"]
