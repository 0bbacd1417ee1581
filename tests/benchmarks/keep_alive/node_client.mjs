// One user of Node.js: `node_client.mjs http|fetch URL BURST PAUSE`. `users.py` describes the arguments.
import http from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const [library, url, burst, pause] = process.argv.slice(2);
const options = () => ({ method: "POST", signal: AbortSignal.timeout(30_000) });

const senders = {
  http: () =>
    new Promise((resolve, reject) => {
      const request = http.request(url, options(), (response) => {
        response.on("end", () => resolve(response.statusCode));
        response.on("error", reject);
        response.resume();
      });
      request.on("error", reject);
      request.end("x");
    }),
  fetch: async () => {
    const response = await fetch(url, { ...options(), body: "x" });
    await response.text();
    return response.status;
  },
};

for (;;) {
  for (let sent = 0; sent < Number(burst); sent++) {
    const outcome = await senders[library]().catch((error) => error.cause ?? error);
    console.log(String(outcome));
  }
  if (Number(pause)) await sleep(Math.random() * Number(pause) * 1000);
}
