"""What a chart needs in a stack, for ``lockflight stack rights``."""
