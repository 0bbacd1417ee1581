"""The replicated state machine: its objects, the actions that change them, and the function that applies them."""
