"""The history that approvers see with a change: the tests of its releases, people's objections, and failures."""
