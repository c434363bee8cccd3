/** A daemon whose real sandboxes sleep after a second, and are deleted after each test. */
import { get as httpGet } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";

export let daemon: TestDaemon;
export let template_id: string;

/** Registers this setup's hooks in the calling test file. */
export function useSleepNode(): void {
  beforeAll(async () => {
    ({ daemon, templateId: template_id } = await startWebDaemon());
  });
  afterEach(async () => {
    for (const { sandbox_id } of await daemon.items("/v1/sandboxes")) {
      await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
    }
  });
  afterAll(() => daemon.remove());
}

export const cli = async (...args: string[]) => {
  const done = await daemon.cli(args);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
};
export const sh = (id: string, script: string) =>
  cli("sandbox", "exec", id, "--", "sh", "-c", script);
export const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
export const post = async (path: string, body: Row = {}) => {
  const response = await daemon.request("POST", `/v1/sandboxes${path}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
};
export const run = (sandbox_id: string, more: Row = {}) =>
  post("", { template_id, sandbox_id, sleep_after_s: 1, ...more });
export const isAsleep = async (id: string) => (await get(id))["asleep_since"] !== undefined;
export const asleep = (id: string) => waitFor(`${id} to sleep`, () => isAsleep(id));
export const hostPort = (sandbox: Row) =>
  (sandbox["ports"] as Record<string, { host: string; port: number }>)["8080"]!;
/** One attempt, on a connection of its own. */
export const getStatus = (sandbox: Row) =>
  new Promise<number | undefined>((resolve, reject) => {
    const request = httpGet({ ...hostPort(sandbox), path: "/health", agent: false }, (response) => {
      text(response).then(() => resolve(response.statusCode), reject);
    });
    request.once("error", reject);
  });
