"""RBAC: levels of access, the access ladder, temporary access and guarded namespaces."""
