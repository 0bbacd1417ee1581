"""Turns the results of the skew check into the problems and notes of a verdict, and applies accepted ones. Pure."""
