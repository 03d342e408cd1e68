"""Mail through a real Postfix, which holds all that it accepts: `make test-mail`."""
