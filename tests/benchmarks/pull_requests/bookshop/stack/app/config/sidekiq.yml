:concurrency: 3
:timeout: 25
:queues:
  - mailers
  - default
