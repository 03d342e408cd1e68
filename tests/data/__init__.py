"""Charts, the objects of ordinary clusters and programs, and the claims of the manual."""
