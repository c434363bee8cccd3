/** Creates the CLI commands that pages show beside their actions. */
import { shellWord } from "../../domain/index.ts";
import type { JobInfo } from "../../domain/index.ts";

const line = (...argv: readonly string[]): string =>
  ["templatecenter", ...argv.map(shellWord)].join(" ");

export const commandLines = {
  of: line,
  create: (image = "", size = "1Gi"): string =>
    image === ""
      ? `templatecenter tpl create-from-image --image IMAGE --writable-layer-size ${shellWord(size)}`
      : line("tpl", "create-from-image", "--image", image, "--writable-layer-size", size),
  templates: (): string => line("tpl", "list"),
  template: (id: string): string => line("tpl", "info", id),
  jobs: (): string => line("job", "list"),
  watch: (job: Pick<JobInfo, "job_id">): string => line("tpl", "watch", job.job_id),
  runSandbox: (templateId: string): string => line("sandbox", "run", templateId),
  deleteSandbox: (id: string): string => line("sandbox", "delete", id),
  sandboxes: (node: string): string => line("sandbox", "list", "--node", node),
  allSandboxes: (all: boolean): string =>
    line("sandbox", "list", "--cluster", ...(all ? ["--all"] : [])),
  sandbox: (id: string): string => line("sandbox", "info", id),
  shell: (id: string): string => line("sandbox", "exec", "-it", id, "--", "sh"),
  sandboxLog: (id: string): string => line("sandbox", "logs", "-f", id),
  copyFrom: (id: string, path: string): string => line("sandbox", "cp", `${id}:${path}`, "."),
  copyTo: (id: string, path: string): string => line("sandbox", "cp", "FILE", `${id}:${path}`),
  cluster: (): string => line("cluster", "status"),
  storage: (): string => line("storage"),
  snapshots: (): string => line("snapshot", "list"),
  snapshot: (id: string): string => line("snapshot", "info", id),
  createSnapshot: (sandbox: string, name: string): string =>
    line("snapshot", "create", sandbox, ...(name === "" ? [] : ["--name", name])),
  rollback: (sandbox: string, id: string): string => line("snapshot", "rollback", sandbox, id),
  deliverSnapshot: (id: string): string => line("snapshot", "deliver", id, "--all"),
  deleteSnapshot: (id: string): string => line("snapshot", "delete", id),
  collectPreview: (): string => line("gc", "--dry-run"),
  whyArtifact: (id: string): string => line("why", "artifact", id),
  whyTemplate: (id: string): string => line("why", "template", id),
  nodes: (): string => line("node", "list"),
  compat: (): string => line("compat", "matrix"),
  templateCompat: (id: string): string => line("compat", "matrix", "--template", id),
  upgrade: (form: {
    guest_image: string;
    agent: string;
    kernel: string;
    extra: string;
  }): string => {
    const given = [
      ["--guest-image", form.guest_image],
      ["--agent", form.agent],
      ["--kernel", form.kernel],
      ...form.extra.split(",").map((pair) => ["--set", pair]),
    ];
    return line("compat", "preview", ...given.filter(([, value]) => value !== "").flat());
  },
} as const;
