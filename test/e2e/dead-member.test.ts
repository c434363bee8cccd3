/** Every API beside a member that hangs, with real daemons, guests and clients. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { countFailedRequests } from "../support/failed-requests.ts";
import { FOREIGN_ROUTES, fillPath, type Placeholder } from "../support/foreign-routes.ts";
import { Customer } from "../support/projects.ts";
import { scaled } from "../support/time-scale.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const HEX = "0f".repeat(12);
const UUID = "0f0f0f0f-0f0f-4f0f-8f0f-0f0f0f0f0f0f";
const UNKNOWN: Partial<Record<Placeholder, string>> = {
  template: `tpl-${HEX}`,
  snapshot: `snap-${HEX}`,
  artifact: `rfs-${HEX}`,
  upload: "0f".repeat(32),
  job: UUID,
  operation: UUID,
};
/** The operator's requests that would change the members or lock the test out. */
const DISRUPTIVE = /^(POST|DELETE) \/v1\/(nodes|cluster|tokens)/;
const PAGES = ["", "/sandboxes", "/sandboxes/unknown", "/volumes", "/volumes/unknown", "/audit"];
const STACK = `services:
  app: { image: "${BOX}", pull_policy: never, volumes: ["data:/data", "/cache"] }
volumes: { data: {} }
`;

const user = new DockerUser();
const { docker } = user;
let a: TestDaemon, b: TestDaemon, c: TestDaemon;
let operator: Customer, operatorAtB: Customer;
let healthyOutcomes: Record<string, string>;

const toUnknown = (text: string): string =>
  text.replaceAll(/\$([a-z]+)/g, (_all, kind: Placeholder) => UNKNOWN[kind] ?? "unknown");

/** Sends every route's requests with unknown ids, as a new project with a quota. */
async function walkRoutes(project: string): Promise<Record<string, string>> {
  await cli(a, `project create ${project} --max-sandboxes 5`);
  const customer = await operator.issue({ role: "write", project });
  const outcomes: Record<string, string> = {};
  const send = async (key: string, caller: Customer, ...request: Parameters<Customer["send"]>) => {
    const { status, text } = await caller.send(...request);
    // CubeMaster's routes report most errors in the body of a 200.
    const code = (status < 300 ? /"ret_code":(\d+)/ : /code":"(\w+)"/).exec(text)?.[1] ?? "";
    outcomes[key] = `${status} ${code}`.trim();
  };
  for (const [route, { outcome, requests }] of Object.entries(FOREIGN_ROUTES)) {
    const caller = outcome === "refused" && !DISRUPTIVE.test(route) ? operator : customer;
    const [method = "", pattern = ""] = route.split(" ");
    for (const [index, { path, query = {}, body }] of requests.entries()) {
      const pairs = Object.entries(query).map((pair) => pair.join("="));
      const url = toUnknown(`${fillPath(pattern, path)}?${pairs.join("&")}`);
      const isText = typeof body === "string";
      const filled: unknown = body && JSON.parse(toUnknown(JSON.stringify(body)));
      const type = /uploads|import/.test(url) ? "application/x-tar" : "application/octet-stream";
      const headers = isText ? { "content-type": type } : undefined;
      await send(`${route} ${index}`, caller, method, url, filled, headers);
    }
  }
  for (const page of PAGES)
    await send(`page ${page}`, operator, "GET", `/ui${page}`, undefined, { accept: "text/html" });
  for (const port of ["8080", "49983"]) {
    const headers = {
      "x-sandbox-id": "unknown",
      "x-sandbox-port": port,
      "x-sandbox-token": customer.token,
    };
    await send(`port ${port}`, customer, "GET", "/files?path=/a", undefined, headers);
  }
  return outcomes;
}

const waitForHealth = (healthy: boolean) =>
  waitFor(`c to be ${healthy ? "up" : "down"}`, async () => {
    const views = await Promise.all(
      [operator, operatorAtB].map((one) => one.json("GET", "/v1/nodes/c")),
    );
    return views.every((view) => view["healthy"] === healthy);
  });

beforeAll(async () => {
  user.program = join(CURRENT_CLIENTS, "docker");
  mkdirSync(join(user.dir, "cli-plugins"));
  symlinkSync(
    join(CURRENT_CLIENTS, "docker-compose"),
    join(user.dir, "cli-plugins/docker-compose"),
  );
  writeFileSync(join(user.dir, "compose.yaml"), STACK);
  [a, b, c] = await startWebCluster();
  operator = await Customer.operator(a);
  operatorAtB = await operator.at(b);
  await user.open(a);
  await cli(a, "volume create lost --size 32MiB --node c");
  healthyOutcomes = await walkRoutes("healthy");
}, scaled(300_000));
afterAll(async () => {
  await user.close();
  await Promise.all([a, b, c].map((node) => node.remove()));
});

let failedBefore: unknown;
const countFailed = () => Promise.all([operator, operatorAtB].map(countFailedRequests));

/** An unknown name is not found even before the member counts as dead. */
async function suspendMember(): Promise<void> {
  c.signal("SIGSTOP");
  expect(await operator.code("GET", "/v1/sandboxes/unknown")).toBe("sandbox_not_found");
  await waitForHealth(false);
  failedBefore = await countFailed();
  expect(failedBefore).toMatchObject([{ sandboxes: expect.any(Number) }, {}]);
}

/** The routes respond as in a healthy cluster, except for the member's own volume. */
async function useRoutes(): Promise<void> {
  expect(healthyOutcomes["GET /v1/sandboxes/{id} 0"]).toBe("404 sandbox_not_found");
  expect(await walkRoutes("hanging")).toEqual(healthyOutcomes);
  await cli(a, "project create empty");
  await operator.json("DELETE", "/v1/projects/empty");
  expect(await operator.code("POST", "/v1/volumes/lost/snapshots", {})).toBe("peer_unreachable");
}

/** docker inspects, removes and prunes. */
async function useDocker(): Promise<void> {
  await docker("rm -f job");
  for (const name of ["one", "two"]) await docker(`volume create ${name}`);
  await docker(`inspect ${BOX} one bridge`);
  await docker("volume rm one");
  expect(await docker("volume prune -af")).toContain("two");
  await docker("compose -p stack up -d");
  await user.expectFailure("volume rm stack_data", 1, "volume is in use");
  await docker("compose -p stack down -v -t 0");
  expect(await docker("volume ls -q")).toBe("");
  expect(await docker("network ls")).not.toContain("stack");
  await docker(`rmi ${BOX}`);
  await docker("system prune -af");
  await docker("load -i box.tar");
}

/** The command line and mcp say that a sandbox is not found. */
async function useCliAndMcp(): Promise<void> {
  expect((await a.cli(["sandbox", "delete", "unknown"])).stderr).toContain("not found");
  const mcp = await connectMcp(a);
  await expect(mcp.run({ sandbox_id: "unknown" }, "true")).rejects.toThrow("not found");
}

/** No request was sent to the member, which is asked again when it returns. */
async function resumeMember(): Promise<void> {
  const failed = await countFailed();
  c.signal("SIGCONT");
  await waitForHealth(true);
  await waitFor(
    "c",
    async () => !("unanswered" in (await operator.json("GET", "/v1/sandboxes?cluster=1"))),
  );
  expect(failed).toEqual(failedBefore);
}

test("a hanging member fails only the requests for its own objects", async () => {
  await suspendMember();
  await useRoutes();
  await useDocker();
  await useCliAndMcp();
  await resumeMember();
});
