/** Creates the CLI commands that pages show beside their actions. */
import { shellWord } from "../../domain/index.ts";
import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import type { RedoForm } from "./redo.ts";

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
  deleteTemplate: (id: string, hasTags = false): string =>
    line("tpl", "delete", ...(hasTags ? ["--force"] : []), id),
  redo: (id: string, form: RedoForm): string =>
    line(
      "tpl",
      "redo",
      id,
      ...form.nodes.flatMap((node) => ["--node", node]),
      ...(form.mode.startsWith("FAILED") ? ["--failed-only"] : []),
      ...(form.memoryOnly ? ["--memory-only"] : []),
    ),
  tags: (): string => line("tag", "list"),
  tag: (name: string): string => line("tag", "info", name),
  /**
   * @param from template that the tag must point to now; null if the tag must not exist; undefined
   * for any
   */
  promote: (name: string, id: string, from?: string | null): string =>
    line(
      "tag",
      "promote",
      name,
      id,
      ...(from === undefined ? [] : from === null ? ["--new"] : ["--from", from]),
    ),
  rollbackTag: (name: string, from: string): string =>
    line("tag", "rollback", name, "--from", from),
  deleteTag: (name: string): string => line("tag", "delete", name),
  rename: (id: string, name: string): string =>
    line("tpl", "rename", id, ...(name === "" ? [] : [name])),
  label: (id: string, labels: Readonly<Record<string, string>>): string => {
    const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    return line("tpl", "label", id, ...(pairs.length === 0 ? ["KEY=VALUE"] : pairs));
  },
  protect: (of: Pick<TemplateInfo, "template_id" | "kind">, isProtected: boolean): string =>
    line(
      of.kind === "snapshot" ? "snapshot" : "tpl",
      isProtected ? "protect" : "unprotect",
      of.template_id,
    ),
  jobs: (): string => line("job", "list"),
  watch: (job: Pick<JobInfo, "job_id">): string => line("tpl", "watch", job.job_id),
  cancelJob: (id: string): string => line("job", "cancel", id),
  runSandbox: (templateId: string): string => line("sandbox", "run", templateId),
  deleteSandbox: (id: string): string => line("sandbox", "delete", id),
  sandboxes: (node: string): string => line("sandbox", "list", "--node", node),
  allSandboxes: (all: boolean): string =>
    line("sandbox", "list", "--cluster", ...(all ? ["--all"] : [])),
  sandbox: (id: string): string => line("sandbox", "info", id),
  sandboxAction: (...argv: readonly string[]): string => line("sandbox", ...argv),
  shell: (id: string): string => line("sandbox", "exec", "-it", id, "--", "sh"),
  sandboxLog: (id: string): string => line("sandbox", "logs", "-f", id),
  copyFrom: (id: string, path: string): string => line("sandbox", "cp", `${id}:${path}`, "."),
  copyTo: (id: string, path: string): string => line("sandbox", "cp", "FILE", `${id}:${path}`),
  cluster: (): string => line("cluster", "status"),
  storage: (): string => line("storage"),
  usage: (): string => line("usage"),
  snapshots: (): string => line("snapshot", "list"),
  snapshot: (id: string): string => line("snapshot", "info", id),
  createSnapshot: (sandbox: string, name: string): string =>
    line("snapshot", "create", sandbox, ...(name === "" ? [] : ["--name", name])),
  rollback: (sandbox: string, id: string): string => line("snapshot", "rollback", sandbox, id),
  deliverSnapshot: (id: string): string => line("snapshot", "deliver", id, "--all"),
  exportBundle: ({ kind, id }: { readonly kind: string; readonly id: string }): string =>
    line(kind === "snapshot" ? "snapshot" : "tpl", "export", id, "-o", `${id}.bundle`),
  importBundle: (file: string): string => line("import", file),
  deleteSnapshot: (id: string): string => line("snapshot", "delete", id),
  collectPreview: (): string => line("gc", "--dry-run"),
  whyArtifact: (id: string): string => line("why", "artifact", id),
  whyTemplate: (id: string): string => line("why", "template", id),
  nodes: (): string => line("node", "list"),
  compat: (): string => line("compat", "matrix"),
  templateCompat: (id: string): string => line("compat", "matrix", "--template", id),
  rescan: (): string => line("compat", "rescan", "--all"),
  adopt: (id: string): string => line("compat", "adopt", id),
  resume: (): string => line("compat", "resnapshot", "--resume"),
  resnapshot: (id: string, nodes: readonly string[]): string =>
    line("tpl", "redo", id, ...nodes.flatMap((node) => ["--node", node]), "--memory-only"),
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
