"""Where promotions stand: one of them, the board, and the pipeline."""
