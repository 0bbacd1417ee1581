const DELAYS: Record<string, number> = { "/": 20, "/instant": 0, "/slow": 4000, "/health": 0 };
const sleep = (milliseconds: number) => new Promise((resolve) => setTimeout(resolve, milliseconds));
let stopping = false;

const server = Deno.serve({ hostname: "0.0.0.0", port: 8080 }, async (request) => {
  const path = new URL(request.url).pathname;
  if (stopping) return new Response("unavailable\n", { status: 503 });
  if (!(path in DELAYS)) return new Response("not found\n", { status: 404 });
  if (DELAYS[path]) await sleep(DELAYS[path]);
  return new Response("ok\n");
});

Deno.addSignalListener("SIGTERM", async () => {
  stopping = true;
  await sleep(3000);
  await server.shutdown();
  Deno.exit(0);
});
