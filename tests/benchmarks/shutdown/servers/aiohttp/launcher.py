import signal
import subprocess
import sys

workers = [subprocess.Popen([sys.executable, "app.py"]) for _ in range(2)]


def stop(signal_number, frame):
    for worker in workers:
        worker.terminate()
    sys.exit(0)


signal.signal(signal.SIGTERM, stop)
for worker in workers:
    worker.wait()
