services:
  worker:
    environment: {ACKS_LATE: "1"}
    stop_grace_period: 30s
