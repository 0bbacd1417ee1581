"""An nginx reverse proxy that finds the sample service's tasks through DNS, and the script that packs its image."""
