"""The leader's side: sessions with all agents, the loop that runs the controllers, the certificate authority."""
