"""The rules in sentences: for the document of the release process, and for those who approve a rule."""
