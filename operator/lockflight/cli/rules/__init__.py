"""The commands for environments, stacks, and the whole process."""
