"""Checks that each commit of a release was reviewed in a pull request, by what the Git server has answered.

The connector stores those answers in a Release's status as a "reading". A ``Merge`` in it is what one pull request or
one direct push has added to a branch. A ``Join`` compares the release's commit with an earlier one.
"""
