/** A SeaweedFS server on loopback, behind an HTTPS relay that counts requests and can be cut. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { S3mini } from "s3mini";
import { Agent } from "undici";
import { expect } from "vitest";
import { SEAWEEDFS } from "../../scripts/lib/tools.mjs";
import { fetchThrough } from "../../src/daemon/start/bucket-client.ts";
import type { BucketStatus } from "../../src/domain/index.ts";
import { makePair } from "../support/certificates.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";

export const PORT = 8333;
const LOGIN = { accessKeyId: "tester", secretAccessKey: randomBytes(16).toString("hex") };

async function startWeed(dir: string) {
  const credentials = [{ accessKey: LOGIN.accessKeyId, secretKey: LOGIN.secretAccessKey }];
  const identities = [{ name: "tester", credentials, actions: ["Admin", "Read", "Write", "List"] }];
  await writeFile(join(dir, "s3.json"), JSON.stringify({ identities }));
  const flags = {
    dir,
    ip: "127.0.0.1",
    "ip.bind": "127.0.0.1",
    "master.telemetry": false,
    "master.peers": "none",
    "master.volumeSizeLimitMB": 1_024,
    "volume.max": 100,
    "volume.minFreeSpace": "100MiB",
    "filer.localSocket": join(dir, "filer.sock"),
    s3: true,
    "s3.port": PORT,
    "s3.port.iceberg": 0,
    "s3.config": join(dir, "s3.json"),
    "s3.localSocket": join(dir, "s3.sock"),
  };
  const argv = Object.entries(flags).map(([name, value]) => `-${name}=${String(value)}`);
  const child = spawn(join(SEAWEEDFS.dir, "bin/weed"), ["server", ...argv], {
    cwd: dir,
    env: { TMPDIR: dir },
  });
  const server = { child, exited: once(child, "exit"), output: "" };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text: Buffer) => (server.output += String(text)));
  }
  return server;
}

export async function startS3() {
  const dir = await mkdtemp(join(tmpdir(), "tc-s3-"));
  const weed = await startWeed(dir);
  const state = { isCut: false, requests: [] as string[] };
  const tls = makePair("bucket");
  const relay = createServer(tls, (incoming, response) => {
    if (state.isCut) return void incoming.socket.destroy();
    const { method, url: path, headers } = incoming;
    state.requests.push(`${method ?? ""} ${path ?? ""}`);
    const outgoing = request({ host: "127.0.0.1", port: PORT, method, path, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(outgoing.on("error", () => response.destroy()));
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const url = `https://127.0.0.1:${(relay.address() as AddressInfo).port}/fleet`;
  const remove = async () => {
    relay.close().closeAllConnections();
    weed.child.kill("SIGKILL");
    await weed.exited;
    // The server has no flag for these paths.
    for (const [, socket = ""] of weed.output.matchAll(/listening on Unix socket (\S+\.sock)/g))
      await rm(socket, { force: true });
    await rm(dir, { recursive: true, force: true });
  };
  const endpoint = `http://127.0.0.1:${PORT}/fleet`;
  const client = new S3mini({
    ...LOGIN,
    endpoint,
    region: "us-east-1",
    requestAbortTimeout: 20_000,
    fetch: fetchThrough(new Agent()),
  });
  const isReady = async () => {
    await client.createBucket();
    return (await client.putObject("ready", "yes")).ok;
  };
  let cause: unknown;
  const note = (error: unknown) => void (cause = error);
  await waitFor("SeaweedFS", () => isReady().catch(note), 60_000).catch(async () => {
    await remove();
    throw new Error(weed.output.slice(-4_000), { cause });
  });
  const file = (text: string) => {
    const path = join(dir, randomBytes(6).toString("hex"));
    writeFileSync(path, text);
    return path;
  };
  const login = `AWS_ACCESS_KEY_ID=${LOGIN.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${LOGIN.secretAccessKey}\n`;
  const [credentialsFile, keyFile] = [file(login), file(randomBytes(32).toString("hex"))];
  return {
    state,
    url,
    client,
    login,
    file,
    remove,
    /** A daemon's flags. Each test has its own prefix. */
    flags(prefix: string, changed: Record<string, string> = {}): string[] {
      const own = { url, prefix, credentials_file: credentialsFile, key_file: keyFile, ...changed };
      const lines = Object.entries(own).map(([key, value]) => `bucket_${key} = "${value}"\n`);
      return ["--config", file(`${lines.join("")}registry_ca_file = "${file(tls.cert)}"\n`)];
    },
    /** The objects whose names have that folder. */
    async list(prefix: string, folder = "") {
      const all = (await client.listObjects("/", `${prefix}/`)) ?? [];
      return all.filter(({ Key }) => !Key.endsWith("/") && Key.includes(`/${folder}`));
    },
  };
}

export type S3 = Awaited<ReturnType<typeof startS3>>;

export const bucketStatus = async (node: TestDaemon) =>
  (await node.get("/v1/bucket")) as unknown as BucketStatus;

/** Runs a command that must succeed, and returns its output. */
export async function succeeds(node: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli(args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

export const uploaded = (node: TestDaemon, stored_count: number) =>
  expect.poll(() => bucketStatus(node)).toMatchObject({ stored_count, pending_count: 0 });
