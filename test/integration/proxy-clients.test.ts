/** The daemon's own clients with the key `proxy`: pulls, webhooks, the bucket and traces. */
import { expect, onTestFinished, test } from "vitest";
import { loadConfig } from "../../src/daemon/host/config.ts";
import { HttpClient } from "../../src/images/source/http.ts";
import { sourceOptions } from "../../src/daemon/start/secrets.ts";
import { openTracer } from "../../src/daemon/start/tracing.ts";
import { createWebhookClient } from "../../src/daemon/start/webhook-client.ts";
import { errorText } from "../../src/domain/index.ts";
import { realClock as clock } from "../../src/system/clock.ts";
import { startCompanyProxy } from "../support/company-proxy.ts";
import { recordedLog } from "../support/storage.ts";
import { openStore } from "./bucket-server.ts";

function toDeps(flags: Record<string, string>) {
  const { config } = loadConfig({ flags, environment: {}, hostname: "host" });
  return { config, environment: {}, version: "1", clock, log: recordedLog() };
}

/** Each sends one request, and fails with the error that a user would read. */
const CLIENTS: Record<string, (proxy: string, url: string) => Promise<unknown>> = {
  async "a pull"(proxy, url) {
    const { proxies } = await sourceOptions(toDeps({ proxy }).config, {});
    const client = new HttpClient({ insecureHosts: [], proxies });
    onTestFinished(() => client.close());
    await client.get({ url: new URL(url), signal: new AbortController().signal });
  },
  async "a webhook"(proxy, url) {
    const client = createWebhookClient(toDeps({ proxy }));
    onTestFinished(() => client.close());
    const { error } = await client.post({ url, headers: {}, body: "{}" });
    if (error !== undefined) throw new Error(error);
  },
  "the bucket": (proxy, url) => openStore({ proxy, bucket_url: url }),
};

test.each(Object.entries(CLIENTS))("%s logs in, and explains a refusal", async (_name, send) => {
  const proxy = await startCompanyProxy();
  await send(proxy.url, "http://far.test/path");
  expect(proxy.requests).toEqual([expect.stringMatching(/^\w+ http:..far.test.path/)]);
  for (const url of ["http://far.test/path", "https://far.test/path"]) {
    const error = await send(`http://me:wrong-word@${proxy.host}`, url).catch(errorText);
    expect(error).toContain(`the proxy ${proxy.host} has refused the login in its URL`);
    expect(error).not.toContain("wrong-word");
  }
});

test("traces use the key, and not the variables alone", async () => {
  const proxy = await startCompanyProxy();
  const send = async (flags: Record<string, string>) => {
    const tracer = await openTracer(toDeps(flags), { HTTP_PROXY: proxy.url });
    tracer?.record(tracer.begin(undefined), { name: "work", startMs: 0, attributes: {} });
    await tracer?.close();
  };
  // The proxy itself, by an address that the exception for this host does not cover.
  await send({ otlp_endpoint: `http://${proxy.host.replace("127.0.0.1", "[::ffff:7f00:1]")}` });
  await send({ otlp_endpoint: "http://far.test:4318", proxy: proxy.url });
  await expect
    .poll(() => proxy.requests)
    .toEqual(["POST /v1/traces", "POST http://far.test:4318/v1/traces"]);
});

test("a credential helper gets the proxy in its variables", async () => {
  const { config } = toDeps({ proxy: "socks5://proxy:1", no_proxy: "near.test" });
  expect((await sourceOptions(config, {})).logins?.helperVariables).toMatchObject({
    HTTPS_PROXY: "socks5h://proxy:1",
    no_proxy: expect.stringContaining("near.test,") as string,
  });
});
