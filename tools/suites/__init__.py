"""What `make test-all` and the workflows run. Needs only the standard library."""
