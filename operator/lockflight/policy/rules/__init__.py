"""Rules: what an Environment and its baseline require, and how an edit of any rule comes into force."""
