"""The programs that watch a broker on its node, so that no payload leaves it. They use only the standard library."""
