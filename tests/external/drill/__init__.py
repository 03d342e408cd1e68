"""The archive in a real S3 server, and the loss of a hub: `make test-drill`."""
