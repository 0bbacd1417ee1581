"""The faults that a run may have had. Each definition derives its candidates from what is known of one service."""
