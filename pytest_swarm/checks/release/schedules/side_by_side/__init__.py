"""Plans the combinations of versions, runs the tests or a replay in each, and judges them, on any back end."""
