"""Whether what runs is ready and healthy, and why not."""
