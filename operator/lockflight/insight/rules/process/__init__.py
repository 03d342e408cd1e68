"""The rules of all stacks as one process: where they contradict each other, and how to rehearse them."""
