"""The command line, ``lockflight`` or ``kubectl lockflight``. Every command acts with its caller's own rights."""
