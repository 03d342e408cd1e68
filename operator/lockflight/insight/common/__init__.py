"""The form of documents, and the words for times, digests, and other people's texts."""
