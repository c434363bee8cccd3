/** The host port that leads to a sandbox's web server. */
import { get } from "node:http";
import { expect } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";

export const hostPort = async (daemon: TestDaemon, id: string): Promise<number> =>
  ((await daemon.get(`/v1/sandboxes/${id}`))["ports"] as Record<string, { port: number }>)["8080"]!
    .port;

export async function expectBurstAnswered(
  daemon: TestDaemon,
  id: string,
  count: number,
): Promise<void> {
  const port = await hostPort(daemon, id);
  const request = () =>
    new Promise((resolve) => {
      get({ host: "127.0.0.1", port, path: "/health", agent: false }, (response) =>
        resolve(response.resume().statusCode),
      ).on("error", (error) => resolve(error.message));
    });
  const statuses = await Promise.all(Array.from({ length: count }, request));
  expect(statuses.filter((status) => status !== 200)).toEqual([]);
}
