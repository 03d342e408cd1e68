"""What every subject needs: digests, YAML, verdicts, steps, and the commands that messages print."""
