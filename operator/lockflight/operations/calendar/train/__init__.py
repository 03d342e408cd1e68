"""One step for a whole release train, for the commands and the pages."""
