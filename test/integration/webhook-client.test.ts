/** The requests of webhooks, against servers on loopback. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import {
  createWebhookClient,
  type WebhookClientDeps,
} from "../../src/daemon/start/webhook-client.ts";
import { makePair } from "../support/certificates.ts";
import { manualClock, recordedLog, withFolder } from "../support/storage.ts";
import { startReceiver } from "../support/webhook-receiver.ts";

const config = { proxy: "", no_proxy: [], ca_file: "", registry_ca_file: "" };

function post(url: string, over: Partial<WebhookClientDeps> = {}) {
  const deps = { config, environment: {}, version: "1", clock: manualClock() };
  const client = createWebhookClient({ ...deps, log: recordedLog(), ...over });
  onTestFinished(() => client.close());
  return client.post({ url, headers: {}, body: "{}" });
}

async function serve(tls?: Parameters<typeof startReceiver>[0]) {
  const receiver = await startReceiver(tls);
  onTestFinished(() => receiver.close());
  return receiver;
}

describe("the request of a webhook", () => {
  it("follows no redirect", async () => {
    const receiver = await serve();
    receiver.respond = (_event, response) => {
      response.setHeader("location", "/other");
      return 307;
    };
    expect((await post(receiver.url)).error).toContain("307, and redirects are not followed");
    expect(receiver.requests).toHaveLength(1);
  });

  it("ends when no response comes, and does not wait for the end of a body", async () => {
    const [receiver, clock] = [await serve(), manualClock()];
    receiver.respond = () => void clock.fire();
    expect(await post(receiver.url, { clock })).toEqual({ error: "no response within 10 s" });
    receiver.respond = (_event, response) => void response.writeHead(202).write("and so on");
    expect(await post(receiver.url)).toEqual({});
  });

  it("trusts the CAs of the system and of the operator, and no other", async () => {
    const pair = makePair("receiver");
    const { url } = await serve(pair);
    expect((await post(url)).error).toMatch(/certificate is not trusted.* ca_file/);
    await withFolder(async (dir) => {
      const caFile = join(dir, "ca.pem");
      await writeFile(caFile, pair.cert);
      for (const key of ["ca_file", "registry_ca_file"])
        expect(await post(url, { config: { ...config, [key]: caFile } })).toEqual({});
      expect(await post(url, { environment: { SSL_CERT_FILE: caFile } })).toEqual({});
    });
    const plain = (await serve()).url.replace("http:", "https:");
    expect((await post(plain)).error).toContain("does not use TLS");
  });

  it("goes through the proxy, except to this host", async () => {
    const [proxy, receiver] = [await serve(), await serve()];
    const environment = { http_proxy: proxy.url };
    // The receiver by an address that the rule for this host does not cover.
    const far = `${receiver.url.replace("127.0.0.1", "[::ffff:7f00:1]")}/in`;
    await post(far, { environment });
    await post(receiver.url, { environment });
    expect(proxy.requests.map(({ path }) => path)).toEqual([far]);
    expect(receiver.requests).toHaveLength(1);
  });
});
