"""Long checks that run only by their target in the Makefile."""
