"""Gathers what approvals cover and rely on, and the rejections that stand."""
