"""The two promises: what earlier releases stored still opens, and what their manual shows still works."""
