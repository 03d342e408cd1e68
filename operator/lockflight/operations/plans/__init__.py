"""What people ask about plans before the operator has made one."""
