"""The route of a release to production: its train, or a faster one, such as for a hotfix or an emergency."""
