/** Callers with the role read see that there are values, but not the values themselves. */
import { beforeAll, describe, expect, it } from "vitest";
import type { HttpApp } from "../../../../../src/daemon/http/server/app.ts";
import { createServicesFor } from "../../../../../src/daemon/http/scope/views.ts";
import {
  REDACTED,
  redactValues,
  mergeRequest,
  type Entry,
  type Services,
  type SandboxRequest,
} from "../../../../../src/domain/index.ts";
import {
  artifactRecord,
  catalogServices,
  jobRecord,
} from "../../../../support/catalog-services.ts";
import { aReplica, withMethods } from "../../../../support/fake-http-service.ts";
import { READER_AND_ADMIN } from "../../../../support/http-app.ts";
import { templateValue } from "../../../../support/storage.ts";

const SECRETS = ["env-hunter2", "note-hunter2", "image-hunter2", "field-hunter2"];
const request: SandboxRequest = {
  template_id: "tpl-1",
  annotations: { "example.com/note": "note-hunter2", "cube.master.rootfs.artifact.id": "rfs-1" },
  containers: [
    {
      command: ["serve", "--password=env-hunter2"],
      envs: [
        { key: "DB_PASSWORD", value: "env-hunter2" },
        { key: "EMPTY", value: "" },
      ],
    },
  ],
  registry: { user: "me", password: "field-hunter2" },
};
const overrides = {
  container_overrides: {
    envs: [{ key: "DB_PASSWORD", value: "env-hunter2" }],
    annotations: { "example.com/note": "note-hunter2" },
  },
};
const said = "the guest wrote: connecting with env-hunter2";

let app: HttpApp;
let open: HttpApp;
/** The services for callers with the role read. */
let shown: () => Services;
let publish: () => Promise<unknown>;

beforeAll(async () => {
  const { catalog, records, services, api } = await catalogServices();
  const template = { ...templateValue("tpl-1"), last_error: said, request };
  await records.update("template", "tpl-1", () => template);
  const frozen = { ...template, template_id: "snap-1", kind: "snapshot" as const };
  await records.update("template", "snap-1", () => frozen);
  const failed = { template_id: "tpl-2", error_message: said, request: overrides };
  await records.update("job", "job-2", () => jobRecord("job-2", { ...failed, status: "FAILED" }));
  const commit = { create_request: request };
  await records.update("job", "job-1", () =>
    jobRecord("job-1", { template_id: "tpl-1", operation: "COMMIT", commit }),
  );
  const image_config = {
    architecture: "amd64",
    os: "linux",
    entrypoint: [],
    cmd: [],
    working_dir: "/",
    user: "",
    env: ["TOKEN=image-hunter2"],
    exposed_ports: [],
    labels: {},
  };
  await records.update("artifact", "rfs-1", () => ({ ...artifactRecord("rfs-1"), image_config }));
  const replica = aReplica({ status: "FAILED", error_message: said });
  const fact = { owner: "node-a", kind: "replica", id: "tpl-1", version: 1, value: replica };
  await catalog.merge([fact as Entry]);
  const listeners = new Set<(event: never) => void>();
  const events: Partial<Services["events"]> = {
    subscribe(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    lastId: () => "1.1",
  };
  const jobs: Partial<Services["jobs"]> = {
    log: async () => ({
      items: [{ sequence: 1, at: "", level: "info" as const, message: said }],
      read_to: "",
      unanswered: [],
    }),
  };
  publish = async () => {
    await expect.poll(() => listeners.size).toBeGreaterThan(0);
    const event = { id: "1.2", at: "", type: "template", subject: "tpl-1", data: template };
    const data = { sequence: 1, at: "", level: "info", message: said };
    const line = { ...event, type: "job-log", subject: "job-2", data };
    for (const listener of listeners) listener(line as never);
    for (const listener of listeners) listener(event as never);
  };
  const templates = {
    resolve: (asked: SandboxRequest) => ({
      template_id: "tpl-1",
      kind: "template" as const,
      node_id: "node-a",
      replica: aReplica(),
      request: mergeRequest(asked, request),
    }),
  };
  const changed = withMethods(services, { events, jobs, templates });
  shown = () => createServicesFor(services)({ actor: "token:reader", role: "read" });
  app = api({ services: changed, auth: READER_AND_ADMIN }).app;
  open = api({ services: changed }).app;
});

async function read(from: HttpApp, path: string, token?: string, body?: unknown): Promise<string> {
  const stop = new AbortController();
  const headers: Record<string, string> = {
    host: "localhost",
    "content-type": "application/json",
  };
  if (token !== undefined) headers["authorization"] = `Bearer ${token}`;
  const method = body === undefined ? "GET" : "POST";
  const sent = body === undefined ? {} : { body: JSON.stringify(body) };
  const url = `http://localhost${path}`;
  const response = await from.fetch(
    new Request(url, { method, headers, signal: stop.signal, ...sent }),
  );
  expect(response.status).toBe(200);
  if (path !== "/v1/events") return response.text();
  const reader = response.body!.getReader();
  let text = "";
  const published = publish();
  while (!text.includes("event: template")) {
    text += Buffer.from((await reader.read()).value ?? []).toString();
  }
  await published;
  await reader.cancel();
  return text;
}

const asked = { template_id: "tpl-1" };
describe.each<[string, unknown?]>([
  ["/v1/templates"],
  ["/v1/templates/tpl-1?include_request=true"],
  ["/v1/templates/tpl-1/request"],
  ["/v1/templates/tpl-1/replicas"],
  ["/v1/templates/tpl-2"],
  ["/v1/resolve", asked],
  ["/v1/snapshots/snap-1?include_request=true"],
  ["/v1/jobs"],
  ["/v1/jobs/job-1"],
  ["/v1/jobs/job-2"],
  ["/v1/jobs/job-2/log"],
  ["/v1/artifacts"],
  ["/v1/artifacts/rfs-1"],
  ["/v1/events"],
])("%s", (path, body) => {
  const found = (text: string) => SECRETS.filter((secret) => text.includes(secret));

  it("redacts values for the role read, and keeps their names", async () => {
    const [hidden, whole] = [
      await read(app, path, "reader", body),
      await read(open, path, undefined, body),
    ];
    expect(found(hidden)).toEqual([]);
    expect(hidden).toContain(REDACTED);
    expect(found(whole)).not.toEqual([]);
    for (const name of ["DB_PASSWORD", "example.com/note", "TOKEN="]) {
      expect(hidden.includes(name)).toBe(whole.includes(name));
    }
  });

  it("shows them to an admin", async () => {
    expect(found(await read(app, path, "right", body))).not.toEqual([]);
  });
});

const own = {
  template_id: "tpl-1",
  annotations: { mine: "my-annotation" },
  containers: [{ envs: [{ key: "MINE", value: "my-value" }] }],
};

it.each<[string, () => Promise<string>]>([
  ["the resolved request", () => read(app, "/v1/resolve", "reader", own)],
  [
    "the rendered request",
    async () => JSON.stringify(shown().templates.renderRequest("tpl-1", own)),
  ],
])("%s has the values that its caller has sent", async (_what, send) => {
  const text = await send();
  expect(text).toContain("my-annotation");
  expect(text).toContain("my-value");
  expect(text).not.toContain("hunter2");
});

it("the guest in a rendered request has no values of the template", () => {
  const { host_request } = shown().templates.renderRequest("tpl-1", asked);
  expect(host_request.env).toEqual([`DB_PASSWORD=${REDACTED}`, `EMPTY=${REDACTED}`]);
});

it("errors and logs do not quote values, and names that look like one stay", () => {
  const values = () => ["nginx:1.27.3", "80"];
  const about = { template_id: "tpl-1", image_info: "nginx:1.27.3" };
  expect(redactValues({ ...about, last_error: "nginx:1.27.3 at port 80" }, values)).toEqual({
    ...about,
    last_error: `${REDACTED} at port 80`,
  });
  expect(redactValues([{ message: "nginx:1.27.3" }], values, "tpl-1")).toEqual([
    { message: REDACTED },
  ]);
});
