"""The fixes that production has, and what a release would undo of them."""
