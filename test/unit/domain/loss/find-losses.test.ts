import { describe, expect, test } from "vitest";
import {
  assertNoOnlyCopies,
  findLosses,
  promoteTag,
  toLostItem,
  type ArtifactRecord,
  type ReplicaStatus,
  type TagRecord,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";
import { aReplica } from "../../../support/fake-http-service.ts";
import { templateValue } from "../../../support/storage.ts";

const template = (id: string, more: Partial<TemplateRecord> = {}): TemplateRecord => ({
  ...templateValue(id),
  display_name: "",
  artifact_id: `rfs-${id}`,
  ...more,
});
const snapshot = { kind: "snapshot" } as const;

const BUILD_KEYS: Record<string, string> = { "rfs-committed": "commit:a", "rfs-built": "steps:a" };
const findArtifact = (artifact_id: string) =>
  ({ artifact_id, build_key: BUILD_KEYS[artifact_id] ?? "0".repeat(64) }) as ArtifactRecord;

describe("the losses with a node", () => {
  /** @param holders the nodes that have a snapshot's replica, or an artifact */
  const removal = (
    templates: TemplateRecord[],
    holders: Record<string, string[]>,
    nodeId = "a",
  ) => ({
    of: "node" as const,
    nodeId,
    stays: (other: string) => other !== nodeId && other !== "gone",
    templates,
    findArtifact,
    listReplicas: (id: string): readonly ReplicaStatus[] =>
      ["a", "b"].map((node_id) =>
        aReplica({ node_id, status: holders[id]?.includes(node_id) === true ? "READY" : "FAILED" }),
      ),
    listHolders: (id: string) => holders[id] ?? [],
    isInBucket: (id: string) => id === "uploaded",
    imported: new Set(["old-import"]),
    items: new Map(),
    checkpoints: [],
  });

  test("include snapshots without another ready replica or a copy in the bucket", () => {
    const templates = [
      template("alone", { ...snapshot, display_name: "before" }),
      ...["twice", "elsewhere", "nowhere", "uploaded"].map((id) => template(id, snapshot)),
      template("going", { ...snapshot, status: "DELETING" }),
    ];
    const holders = {
      alone: ["a"],
      twice: ["a", "b"],
      elsewhere: ["b"],
      uploaded: ["a"],
      going: ["a"],
    };
    expect(findLosses(removal(templates, holders)).map(toLostItem)).toEqual([
      { kind: "snapshot", id: "alone", name: "before" },
    ]);
  });

  test("include a snapshot that its node cannot use now, which is no copy for other nodes", () => {
    const failed = { status: "FAILED", kept: true } as const;
    const ready = aReplica({ node_id: "a", status: "READY" });
    const idsAt = (nodeId: string, replicas: readonly ReplicaStatus[]) =>
      findLosses({
        ...removal([template("snap-1", snapshot)], {}, nodeId),
        listReplicas: () => replicas,
      }).map(({ id }) => id);
    expect(idsAt("a", [aReplica({ node_id: "a", ...failed })])).toEqual(["snap-1"]);
    expect(idsAt("a", [ready, aReplica({ node_id: "b", ...failed })])).toEqual(["snap-1"]);
    expect(idsAt("b", [ready, aReplica({ node_id: "b", ...failed })])).toEqual([]);
  });

  test("have a source only for a template that consists of an image alone", () => {
    const ids = ["built", "committed", "converted", "old-import"];
    const templates = [...ids.map((id) => template(id)), template("new", { imported_at: "now" })];
    const held = Object.fromEntries([...ids, "new"].map((id) => [`rfs-${id}`, ["a", "gone"]]));
    const listSources = (holders: Record<string, string[]>) =>
      findLosses(removal(templates, holders)).map(({ id, source }) => [id, source?.artifact_id]);
    expect(listSources(held)).toEqual([
      ["built", undefined],
      ["committed", undefined],
      ["converted", "rfs-converted"],
      ["new", undefined],
      ["old-import", undefined],
    ]);
    expect(listSources({ "rfs-new": ["a", "b"] })).toEqual([]);
  });

  test("include a commit whose memory has no other copy", () => {
    const frozen = { files: [{ artifact_id: "memory" }] } as TemplateRecord["frozen"];
    const holders = { "rfs-committed": ["a", "b"], memory: ["a"] };
    expect(findLosses(removal([template("committed", { frozen })], holders))).toHaveLength(1);
  });

  test("are listed in the error, with what to do", () => {
    expect(() => assertNoOnlyCopies("a", [])).not.toThrow();
    const copies = Array.from({ length: 21 }, (_, index) => ({
      kind: "snapshot" as const,
      id: `snap-${index}`,
      name: index === 0 ? "before" : undefined,
    }));
    const rejection = () => assertNoOnlyCopies("a", copies);
    expect(rejection).toThrow("only a has snap-0 (before), snap-1, ");
    expect(rejection).toThrow("snap-19 and 1 more");
    expect(rejection).toThrow("--accept-data-loss");
    const only_copies = copies.map(({ kind, id, name = "" }) => ({
      kind,
      template_id: id,
      display_name: name,
    }));
    expect(rejection).toThrow(
      expect.objectContaining({ code: "data_would_be_lost", meta: { only_copies } }),
    );
  });
});

const tag = (name: string, target: string) =>
  promoteTag(undefined, target, { name, id: name, actor: "", at: "" }) as TagRecord;

test.each([
  [["t"], ["production", "staging"]],
  [["web"], ["production", "staging"]],
  [["staging"], ["web", "production"]],
  [["web", "production", "staging"], []],
])("a deletion that names %j loses the tags %j", (named, lost) => {
  const [, ...losses] = findLosses({
    of: "template",
    template: template("t", { display_name: "web" }),
    artifact: undefined,
    tags: ["web", "production", "staging"].map((name) => tag(name, "t")),
    named,
  });
  expect(losses.map(({ id }) => id)).toEqual(lost);
});

test.each([
  ["delete", ["running", "stopped", "sharing"]],
  ["forced_delete", ["running", "sharing"]],
  ["rollback", ["running"]],
] as const)("a volume's %s costs the sandboxes %j their files", (loss, lost) => {
  const need = { node_id: "a", status: "STOPPED", shared: false };
  const needs = [
    { ...need, sandbox_id: "stopped" },
    { ...need, sandbox_id: "sharing", shared: true },
    { ...need, sandbox_id: "running", status: "RUNNING" },
  ];
  expect(findLosses({ of: "volume", loss, needs }).map(({ id }) => id)).toEqual(lost);
});

test("a template takes its tags with it, except its own name and the name from a pull", () => {
  const pulled = tag("acme/pulled.web", "t");
  pulled.history[0]!.pulled_digest = "sha256:0";
  const losses = findLosses({
    of: "template",
    template: template("t", { display_name: "web", project: "acme" }),
    artifact: undefined,
    tags: [
      ...["acme/web", "acme/production", "web"].map((name) => tag(name, "t")),
      { ...tag("acme/image.app", "t"), image: "docker.io/library/app:1" },
      tag("acme/staging", "other"),
      pulled,
    ],
  });
  expect(losses.map(toLostItem)).toEqual([
    { kind: "template", id: "t", name: "web", project: "acme" },
    { kind: "tag", id: "production", project: "acme" },
    { kind: "tag", id: "web" },
    { kind: "tag", id: "image.app", name: "docker.io/library/app:1", project: "acme" },
  ]);
});
