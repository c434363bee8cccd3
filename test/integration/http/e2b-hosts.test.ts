/** Host names of E2B's clients: the API's own, and those that only sandboxes have. */
import { request, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { AppDeps } from "../../../src/daemon/http/kit/ports.ts";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { httpFixture, realClock } from "../../support/http-app.ts";

const guests = { log: async () => ({ position: 0, bytes: new Uint8Array() }) };
const fixture = httpFixture({
  guests: guests as unknown as NonNullable<AppDeps["guests"]>,
  allowedHosts: ["node.example.org", "*.boxes.example"],
});
let server: Listening;
beforeAll(async () => {
  const { log } = fixture.deps;
  server = await listen({ app: fixture.app, host: "127.0.0.1", port: 0, log, clock: realClock });
});
afterAll(() => server.close(0));

async function get(host: string, path: string): Promise<{ status: number; body: string }> {
  const requested = request({ host: "127.0.0.1", port: server.port, path, headers: { host } });
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    requested.once("response", resolve).once("error", reject).end(),
  );
  return { status: response.statusCode ?? 0, body: await text(response) };
}

it("api.DOMAIN has E2B's API at its root, with or without a version, and nothing else", async () => {
  const list = await get("127.0.0.1", "/e2b/templates");
  expect(list.status).toBe(200);
  for (const host of ["api.boxes.example", "api.boxes.example:7330", "api.sandbox.localhost"]) {
    expect(await get(host, "/templates")).toEqual(list);
    expect((await get(host, "/v2/templates")).status).toBe(200);
    for (const path of ["/ui/", "/v1/nodes", "/metrics"]) {
      const { status, body } = await get(host, path);
      expect([host, path, status, JSON.parse(body)]).toMatchObject([
        host,
        path,
        501,
        { code: 501 },
      ]);
    }
  }
});

it("a volume has a token only by domain, where its clients do not turn to E2B's service", async () => {
  const getToken = async (host: string, path: string) =>
    (JSON.parse((await get(host, path)).body) as { token: string }).token;
  // Python's SDK cannot send an empty token.
  expect(await getToken("api.boxes.example", "/volumes/data")).toMatch(/^\w+$/);
  for (const host of ["127.0.0.1", "node.example.org", "api.boxes.example"]) {
    expect([host, await getToken(host, "/e2b/volumes/data")]).toEqual([host, ""]);
  }
});

it.each(["boxes.example", "other.boxes.example", "sandbox.localhost", "a.sandbox.localhost"])(
  "%s belongs to sandboxes, so the status page and the API are not there",
  async (host) => {
    for (const path of ["/ui/", "/v1/nodes", "/e2b/templates"]) {
      expect([path, (await get(host, path)).status]).toEqual([path, 421]);
    }
  },
);

it("a name that is not allowed is refused with what to allow, in the client's form", async () => {
  const { status, body } = await get("api.evil.example", "/sandboxes");
  expect(status).toBe(421);
  expect(body).toContain('add \\"*.evil.example\\" to allowed_hosts');
  expect((await get("node.example.org", "/v1/nodes")).status).toBe(200);
  expect((await get("localhost", "/v1/nodes")).status).toBe(200);
});
