/** Tests a job's steps when its records are changed or deleted meanwhile. */
import { expect, it, vi } from "vitest";
import {
  awaitReplicas,
  registerReplicas,
} from "../../../../../src/daemon/control/templates/job-replicas.ts";
import type { JobRun } from "../../../../../src/daemon/control/templates/job-run.ts";
import { defineTemplate } from "../../../../../src/daemon/control/templates/job-template.ts";
import type { ArtifactRecord, JobRecord, TemplateRecord } from "../../../../../src/domain/index.ts";
import { artifactRecord } from "../../../../support/catalog-services.ts";
import { templateValue } from "../../../../support/storage.ts";

it("stops waiting when the job's record is gone but the template is still there", async () => {
  const unsubscribe = vi.fn();
  const run = {
    deps: { catalog: { subscribe: () => unsubscribe }, nodes: { onChange: () => unsubscribe } },
    records: { get: () => templateValue("tpl-1") },
    signal: new AbortController().signal,
    turn: { withWaiter: (work: () => Promise<void>) => work() },
  } as unknown as JobRun;
  await awaitReplicas(run, { job_id: "j1", template_id: "tpl-1" } as JobRecord, () => undefined);
  expect(unsubscribe).toHaveBeenCalledTimes(2);
});

/** Repeats the step that creates the record, and returns what it writes. */
async function defineAgain(
  current: TemplateRecord | undefined,
  distribution_scope: string[] = [],
): Promise<unknown> {
  const phases = [{ phase: "DISTRIBUTING" as const, started_at: "" }];
  const request = {
    source_image_ref: "i",
    writable_layer_size: "1Gi",
    display_name: "first",
    distribution_scope,
  };
  const job = { job_id: "j1", template_id: "tpl-1", request, phases } as unknown as JobRecord;
  let written: unknown;
  const run = {
    jobId: "j1",
    deps: { nodes: { all: () => [{ node_id: "a", healthy: true, drained: false }] } },
    now: () => "",
    enter: async () => undefined,
    records: {
      get: () => current,
      update: async (_kind: string, _id: string, change: (now: typeof current) => unknown) =>
        (written = change(current)),
    },
  } as unknown as JobRun;
  const image_config = {
    entrypoint: [],
    cmd: ["serve"],
    env: [],
    exposed_ports: [],
    labels: {},
    user: "",
    working_dir: "",
  };
  const artifact = { ...artifactRecord("rfs-1"), image_config } as unknown as ArtifactRecord;
  await defineTemplate(run, job, { artifact, fresh: true });
  return written;
}

const pending: TemplateRecord = { ...templateValue("tpl-1"), job_id: "j1", status: "PENDING" };

it.each([
  ["was deleted", undefined],
  ["is being deleted", { ...pending, status: "DELETING" } as const],
])("does not recreate a template that %s after the job had made it", async (_, current) => {
  await expect(defineAgain(current)).rejects.toMatchObject({ code: "template_not_found" });
});

it("keeps the labels, name and protection that a template got while its job ran", async () => {
  const edits = { labels: { team: "a" }, display_name: "second", protected: true };
  expect(await defineAgain({ ...pending, ...edits })).toMatchObject(edits);
});

it("keeps the named nodes when the artifact is built again because one of them is down", async () => {
  const desired_nodes = ["a", "down"];
  expect(await defineAgain({ ...pending, desired_nodes }, desired_nodes)).toMatchObject({
    desired_nodes,
  });
});

it("finishes a job whose last change is applied again to its own result", async () => {
  const job = { job_id: "j1", template_id: "tpl-1", status: "RUNNING", phases: [] };
  const replica = { node_id: "a", generation: 1, status: "READY", phase: "READY" };
  const held: Record<string, unknown> = { job, template: pending };
  const run = {
    jobId: "j1",
    deps: { catalog: { list: () => [{ value: replica }] }, records: { get: () => undefined } },
    log: () => undefined,
    now: () => "",
    enter: async () => undefined,
    records: {
      get: (kind: string) => held[kind],
      async update(kind: string, _id: string, change: (current: unknown) => unknown) {
        const first = change(held[kind]);
        held[kind] = change(first) ?? first;
      },
    },
  } as unknown as JobRun;
  await registerReplicas(run, job as unknown as JobRecord);
  expect(held).toMatchObject({ job: { status: "READY" }, template: { status: "READY" } });
});
