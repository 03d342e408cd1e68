"""What ran: one history of deployments for each target. See ADR 0406."""
