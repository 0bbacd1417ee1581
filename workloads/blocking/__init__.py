"""The sample service and the script that packs its image. Both modules also run as standalone programs."""
