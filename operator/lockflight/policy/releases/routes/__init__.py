"""The route of a release to production: with a train, as a hotfix, or in the place of a candidate."""
