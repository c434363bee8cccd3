/** A daemon with a template, and the webhook `all` with its receiver. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import type { WebhookInfo } from "../../../src/domain/index.ts";
import { TestDaemon, type Row } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { startReceiver, tinyTemplate, type Receiver } from "../../support/webhook-receiver.ts";

export const P2P = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
export const PATH = "/in/private-path?key=private-query";
export let dir: string;
export let daemon: TestDaemon;
export let all: Receiver;
export let secret: string;
let request: Row;
/** A template that is older than every webhook. */
export let base: string;

export const build = async (more: Row = {}) =>
  (await daemon.ended((await daemon.submit({ ...request, ...more })).job_id)).template_id;
export const info = async (name: string) =>
  (await daemon.get(`/v1/webhooks/${name}`)) as WebhookInfo;
export const readText = async (path: string) => (await daemon.fetch(daemon.url, path)).text();

export async function must(method: string, path: string, body?: Row): Promise<Row> {
  const response = await daemon.request(method, path, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}

/** Creates a webhook with a receiver of its own, for one test. */
export async function another(name: string, settings: Row = {}): Promise<Receiver> {
  const receiver = await startReceiver();
  await must("POST", "/v1/webhooks", { name, url: receiver.url + PATH, ...settings });
  onTestFinished(async () => {
    receiver.close();
    await must("DELETE", `/v1/webhooks/${name}`);
  });
  return receiver;
}

/** Registers this setup's hooks in the calling test file. */
export function useWebhookNode(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-hooks-"));
    const envs = [{ key: "B", value: "private-value" }];
    request = { ...(await tinyTemplate(dir)), container_overrides: { envs } };
    all = await startReceiver();
    const flags = [...P2P, "--exec-driver", await referenceDriver(dir), "--log-level", "debug"];
    daemon = await TestDaemon.make("exec", flags);
    await daemon.start();
    base = await build();
    const made = await daemon.cli(["webhook", "create", "all", all.url + PATH]);
    expect(made.stderr).toContain(`all sends all events to ${all.url}\n`);
    secret = made.stdout.trim();
  });
  afterAll(async () => {
    await daemon.remove();
    all.close();
    await rm(dir, { recursive: true, force: true });
  });
}
