"""`make test-upgrade`: what a released commit stored is used with this checkout, after the documented upgrade."""
