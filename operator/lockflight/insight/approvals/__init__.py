"""The agenda and minutes of the CAB, and who may decide."""
