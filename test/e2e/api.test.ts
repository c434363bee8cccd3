/**
 * A client that knows only openapi.json uses every operation of real daemons, and each response is
 * what the document says.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import createClient from "openapi-fetch";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { apiCalls, type ApiCall } from "../support/api-calls.ts";
import { document, untruths, type Received } from "../support/api-document.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

let dir = "";
let a: TestDaemon;
let b: TestDaemon;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-api-"));
  await guestAssets();
  await assembleDemoImage(join(dir, "image"));
  const flags = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--artifact-grace", "1h"];
  const make = (id: string) => guestDaemon(["--node-id", id, ...flags]);
  [a, b] = await Promise.all([make("a"), make("b")]);
  await Promise.all([a.start(), b.start()]);
});
afterAll(async () => {
  await Promise.all([a, b].map((daemon) => daemon.remove()));
  await rm(dir, { recursive: true, force: true });
});

type Send = (url: string, options: object) => Promise<{ data?: unknown; error?: unknown }>;
type ApiResponse = Received & { readonly bytes: Buffer; readonly data: unknown };

/** The first event of a process, of the event stream, and of a folder's watch. */
const FIRST_EVENT = /"started"|event: hello\n.*\n\n|^\{\}\n/s;

/** Reads a response, or the first part of one that does not end. */
async function read(response: Response, isEndless: boolean): Promise<Buffer> {
  if (!isEndless) return Buffer.from(await response.arrayBuffer());
  const reader = response.body!.getReader();
  let text = "";
  while (!FIRST_EVENT.test(text)) {
    const { done, value } = await reader.read();
    if (done) return Buffer.from(text);
    text += Buffer.from(value).toString();
  }
  await reader.cancel();
  return Buffer.from(text.slice(0, text.lastIndexOf("\n") + 1));
}

async function send(daemon: TestDaemon, call: ApiCall): Promise<ApiResponse> {
  const { method, url, path, query, headers, body, isEndless = false } = call;
  let received: Omit<ApiResponse, "data"> | undefined;
  const client = createClient({
    baseUrl: daemon.url,
    async fetch(request) {
      const response = await fetch(request);
      const bytes = await read(response, isEndless);
      const { status } = response;
      const type = response.headers.get("content-type") ?? "";
      received = { method, url, status, type, bytes, text: bytes.toString() };
      return new Response(bytes.length === 0 ? null : bytes, { status, headers: response.headers });
    },
  });
  const isUpload = typeof body === "string" || Buffer.isBuffer(body);
  const media = url === "/v1/import" ? "application/x-tar" : "application/octet-stream";
  const isJson = document.paths[url]?.[method.toLowerCase()]?.responses[call.status]?.content;
  const response = await (client as unknown as Record<string, Send>)[method]!(url, {
    params: { path, query },
    headers: { ...(isUpload && { "content-type": media }), ...headers },
    ...(body !== undefined && { body }),
    ...(isUpload && { bodySerializer: (bytes: unknown) => bytes }),
    ...(isJson?.["application/json"] === undefined && { parseAs: "text" }),
  });
  return { ...received!, data: response.data ?? response.error };
}

const values: Record<string, unknown> = {};

/** Puts earlier values in the place of their names. */
function filled<T>(value: T): T {
  if (typeof value === "string" && value.startsWith("$")) {
    const known = values[value.slice(1)];
    expect([value, known]).not.toEqual([value, undefined]);
    return known as T;
  }
  if (Array.isArray(value)) return value.map((one: unknown) => filled(one)) as T;
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, filled(one)])) as T;
}

/** Waits until the second node is a member, and notes its address. */
async function joined(): Promise<void> {
  await waitFor("both nodes", async () => {
    const nodes = await a.items("/v1/nodes");
    return nodes.filter((node) => node["healthy"]).length === 2;
  });
  const members = (await a.get("/v1/cluster"))["members"] as Row[];
  const other = members.find((one) => one["node_id"] === "b");
  values["address"] = (other?.["addresses"] as string[])[0];
}

async function sendBadInput(): Promise<void> {
  for (const [url, methods] of Object.entries(document.paths)) {
    for (const method of Object.keys(methods)) {
      const path = { id: "none", name: "none", pid: 1, node: "a" };
      const call = { method: method.toUpperCase() as "GET", url, status: 400, path };
      const body = url === "/v1/resolve" ? { body: { template_id: 7 } } : {};
      const response = await send(a, { ...call, query: { nonsense: 1 }, ...body });
      expect([url, method, response.status, untruths(response)]).toEqual([url, method, 400, []]);
    }
  }
}

/** The daemon reads names in paths as the client writes them. */
async function sendOddNames(): Promise<void> {
  for (const id of ["a/b", "100% ü", "a%2Fb", "?#"]) {
    const response = await send(a, {
      method: "GET",
      url: "/v1/jobs/{id}",
      path: { id },
      status: 404,
    });
    expect(response.data).toMatchObject({ detail: `job ${JSON.stringify(id)} not found` });
  }
}

async function sendSampleCalls(): Promise<void> {
  const calls = apiCalls(`oci:${join(dir, "image")}:demo`);
  const operations = Object.entries(document.paths).flatMap(([url, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${url}`),
  );
  expect(new Set(calls.map(({ method, url }) => `${method} ${url}`))).toEqual(new Set(operations));

  for (const call of calls) {
    // A node restarts after its join, and its new port reaches the other node a moment later.
    const isConnect = call.url === "/v1/cluster/connect";
    const daemon = call.of === "b" ? b : a;
    // An artifact is only seen to be unused some time after its template was deleted.
    const isEventual = isConnect || call.url.endsWith("/undelete");
    const response = await waitFor(`${call.method} ${call.url}`, async () => {
      if (isConnect) await joined();
      const found = await send(daemon, filled(call));
      return isEventual && found.status !== call.status ? undefined : found;
    });
    const about = [call.method, call.url, response.status === call.status ? "" : response.text];
    expect([...about, response.status, untruths(response)]).toEqual([
      ...[call.method, call.url, ""],
      ...[call.status, []],
    ]);
    for (const [name, field] of Object.entries(call.keep ?? {})) {
      const pid = /"pid":(\d+)/.exec(response.text)?.[1];
      values[name] =
        field === ""
          ? response.bytes
          : field === "pid"
            ? Number(pid)
            : (response.data as Row)[field];
    }
  }
}

it("every operation refuses and responds as the document says", async () => {
  await sendBadInput();
  await sendOddNames();
  await sendSampleCalls();
});
