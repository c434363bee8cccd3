/** A bucket client, and a local server whose responses a test chooses. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { onTestFinished } from "vitest";
import { createBucketClient, type BucketClientDeps } from "../../src/daemon/start/bucket-client.ts";
import { fakeClock, recordingLog, steadyRandom } from "../support/source-ports.ts";

export const accept: RequestListener = (_request, response) => response.end();

/** Opens a bucket that has responded once. `server.respond` then decides about each request. */
export async function openStore(settings: Partial<BucketClientDeps["config"]> = {}) {
  const server = { respond: accept };
  const listener = createServer((request, response) => server.respond(request, response));
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const closing = new AbortController();
  onTestFinished(() => {
    closing.abort();
    listener.close().closeAllConnections();
  });
  const clock = fakeClock();
  const store = await createBucketClient({
    config: {
      bucket_url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}/fleet`,
      bucket_prefix: "test",
      bucket_region: "us-east-1",
      bucket_credentials_file: "",
      registry_ca_file: "",
      ca_file: "",
      proxy: "",
      no_proxy: [],
      ...settings,
    },
    environment: { AWS_ACCESS_KEY_ID: "tester", AWS_SECRET_ACCESS_KEY: "secret" },
    signal: closing.signal,
    clock,
    random: steadyRandom,
    log: recordingLog(),
  })();
  await store.remove("first");
  return { server, store, clock };
}
