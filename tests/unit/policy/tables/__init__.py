"""The rules of gates and approvals as tables: each case differs in one fact from a case that goes the other way."""
