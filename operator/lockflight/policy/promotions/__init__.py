"""Promotions: what they ask the gates, their order, their way through clusters, and their verification."""
