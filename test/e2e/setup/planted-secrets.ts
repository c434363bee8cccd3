/** A daemon that was given every kind of secret, and whose work has failed. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect } from "vitest";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import { makePair } from "../../support/certificates.ts";
import { Collector } from "../../support/collector.ts";
import { TestDaemon, waitFor, type Job, type Row } from "../../support/daemon.ts";
import { debugBundle } from "../../support/debug-bundle.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";

export const secrets: Record<string, string> = {};
/** Returns the secret of that kind. A new one has no form by which it could be recognised. */
export const plant = (kind: string): string =>
  (secrets[kind] ??= `w${randomBytes(9).toString("hex")}`);

/** Adds a secret that was made elsewhere. */
function note(kind: string, value: unknown): string {
  expect(value, kind).toMatch(/.{16}/);
  return (secrets[kind] = value as string);
}

export let dir: string;
export let daemon: TestDaemon;
let receiver: Collector;
let registry: FakeRegistry;
let env: Record<string, string>;
export let config: string;
export let failedBoot: Job;
export let sandbox: Row;

export async function file(name: string, text: string): Promise<string> {
  await writeFile(join(dir, name), text, { mode: 0o700 });
  return join(dir, name);
}

async function post(path: string, body: Row): Promise<Job> {
  const authorization = `Bearer ${plant("API token")}`;
  const headers = { authorization, "content-type": "application/json" };
  const options = { method: "POST", headers, body: JSON.stringify(body) };
  const response = await daemon.fetch(daemon.url, path, options);
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return JSON.parse(text) as Job;
}

async function configure(dataDir: string): Promise<string> {
  const { cert, key } = makePair("debug");
  note("TLS key", key.split("\n")[1]);
  const auth = note("stored login", btoa(`user:${plant("stored registry password")}`));
  const logins = JSON.stringify({ auths: { [registry.host]: { auth } } });
  // On demand the driver fails as a guest does that prints its environment.
  const fail = `[ "$1" = boot ] && [ -e ${dir}/fail ] && { echo "printed $(cat)" >&2; exit 1; }`;
  const driver = `#!/bin/sh\n${fail}\nexec ${await referenceDriver(dir)} "$@"\n`;
  const withLogin = (kind: string) => receiver.url.replace("//", `//user:${plant(kind)}@`);
  config = Object.entries({
    data_dir: dataDir,
    p2p_listen: "/ip4/127.0.0.1/tcp/0",
    exec_driver: await file("driver", driver),
    tls_cert_file: await file("cert.pem", cert),
    tls_key_file: await file("key.pem", key),
    registry_auth_file: await file("auth.json", logins),
    insecure_registries: registry.host,
    otlp_endpoint: `${withLogin("collector password")}/${plant("collector path")}`,
  })
    .map(([name, value]) => `${name} = "${value}"\n`)
    .join("");
  await file("config.toml", config);
  // Stands in for the journal, to which a test's daemon does not write.
  await file(
    "journalctl",
    `#!/bin/sh\nsed 's/^<.>/2026-01-02T03:04:05+0000 h env[1]: /' ${dir}/log`,
  );
  env = {
    https_proxy: withLogin("proxy password"),
    OTEL_EXPORTER_OTLP_HEADERS: `x-team=${plant("OTLP header")}`,
    OF_ANOTHER_PROGRAM: plant("other variable"),
    NODE_EXTRA_CA_CERTS: join(dir, "cert.pem"),
    PATH: `${dir}:${process.env["PATH"] ?? ""}`,
  };
  return cert;
}

async function work(): Promise<void> {
  const entries = [{ path: "data", type: "file" as const, content: randomBytes(100) }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  const image = `oci:${join(dir, "image")}:demo`;
  const make = async (more: Row) => {
    const request = { source_image_ref: image, writable_layer_size: "64Mi", ...more };
    return daemon.ended((await post("/v1/templates/from-image", request)).job_id);
  };
  const envs = [{ key: "A", value: plant("template variable") }];
  const container_overrides = { envs, resources: { mem: "128Mi" } };
  const labels = { status: plant("label") };
  const { template_id } = await make({ container_overrides, labels });
  sandbox = await post("/v1/sandboxes", {
    template_id,
    labels,
    env: { B: plant("sandbox value") },
  });
  const info = await daemon.cli(["sandbox", "info", String(sandbox["sandbox_id"]), "--json"]);
  for (const kind of ["envd_token", "traffic_token"]) note(kind, JSON.parse(info.stdout)[kind]);
  await post(`/v1/sandboxes/${String(sandbox["sandbox_id"])}/snapshots`, {});
  await file("fail", "");
  failedBoot = await make({ container_overrides });
  const pulled = { source_image_ref: `${registry.host}/app:1` };
  await make(pulled);
  await make({
    ...pulled,
    registry_username: plant("registry user"),
    registry_password: plant("registry password"),
  });
  note("registry login", btoa(`${plant("registry user")}:${plant("registry password")}`));
  const steps = [{ type: "arguments", values: [["C", plant("build argument")]] }];
  const build = { stages: [{ image, steps }], start: { command: `login ${plant("start word")}` } };
  await daemon.ended((await post("/v1/templates/build", build)).job_id);
  // This driver cannot run commands, so the request is refused before it becomes a job.
  const run = { type: "run", words: ["login", plant("word of a command")] };
  const refused = post("/v1/templates/build", { stages: [{ image, steps: [run] }] });
  await expect(refused).rejects.toThrow("driver_unsupported");
}

/** Registers this setup's hooks in the calling test file. */
export function usePlantedSecrets(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-debug-"));
    [receiver, registry] = await Promise.all([Collector.start(), startFakeRegistry()]);
    receiver.manner = 403;
    registry.misbehave = ({ headers }, response) => {
      const errors = [{ code: "DENIED", message: `wrong: ${headers.authorization ?? ""}` }];
      response.writeHead(401, { "www-authenticate": 'Basic realm="r"' });
      response.end(JSON.stringify({ errors }));
      return true;
    };
    const dataDir = join(dir, "data");
    const ca = await configure(dataDir);
    const flags = ["--config", join(dir, "config.toml"), "--log-level", "debug"];
    flags.push("--api-token-file", await file("token", plant("API token")));
    daemon = await TestDaemon.make("exec", [...flags, "--log-format=journal"], {
      env,
      ca,
      dataDir,
    });
    await daemon.start();
    const url = `${receiver.url}/${plant("webhook path")}?k=${plant("webhook query")}`;
    const { secret } = await post("/v1/webhooks", { name: "ci", url, attempts: 1 });
    note("webhook secret", String(secret).replace("whsec_", ""));
    await work();
    config += `join = "${note("join token", (await post("/v1/cluster/join-tokens", {}))["token"])}"`;
    await file("config.toml", config);
    const cluster = JSON.parse(await readFile(join(dataDir, "cluster.json"), "utf8")) as Row;
    note("cluster key", cluster["preshared_key"]);
    const identity = await readFile(join(dataDir, "identity.key"));
    for (const form of ["hex", "base64", "utf8"] as const) {
      secrets[`identity as ${form}`] = identity.toString(form);
    }
    note("access token", (await post("/v1/tokens", { role: "write" }))["token"]);
    note("E2B key", (await post("/v1/tokens", { role: "use", e2b: true }))["token"]);
    await daemon.says("spans are dropped");
    await daemon.says("an event for a webhook was dropped");
    await waitFor("a secret in the log", () => daemon.output.includes(plant("template variable")));
    await file("log", daemon.output);
  });

  afterAll(async () => {
    await daemon.remove();
    receiver.stop();
    await registry.stop();
    await rm(dir, { recursive: true, force: true });
  });
}

export const bundle = (...flags: string[]) =>
  debugBundle(["--config", join(dir, "config.toml"), ...flags], env);
