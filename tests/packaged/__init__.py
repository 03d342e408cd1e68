"""``make test-charts``: takes packaged charts to production and back, with the commands that people use."""
